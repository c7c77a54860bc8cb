package restore

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/completed"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/controller/memberpvc"
	plan "metastore.io/metastore/operator/plan/cluster"
	"metastore.io/metastore/operator/plan/restore"
	"metastore.io/metastore/operator/resources"
)

// observedRestore holds a restore and everything that it depends on, as read at the start of a reconcile.
type observedRestore struct {
	restore *v1alpha1.MetaStoreRestore
	// cluster is the target cluster, or nil if it does not exist.
	cluster *v1alpha1.MetaStoreCluster
	// firstMemberPVC is the PVC of pod ordinal 0, to which the backup is restored, or nil if it does not
	// exist.
	firstMemberPVC *corev1.PersistentVolumeClaim
	// memberConfigMap is the members' ConfigMap, or nil if it does not exist.
	memberConfigMap *corev1.ConfigMap
	// memberPVCs are the PVCs of all members.
	memberPVCs   []*corev1.PersistentVolumeClaim
	backupSource resources.RestoreSource
	jobsByKind   map[restore.JobKind]*batchv1.Job
	manifest     *v1alpha1.BackupManifest
	// recoveryPoint is the time and revision that a point-in-time recovery restores to. It is nil until the
	// verification Job has reported them, and for a restore from a plain backup.
	recoveryPoint *v1alpha1.Moment
	// recoveryWindowEnd is the latest restorable time according to the status of the source backup schedule.
	// It is nil unless the restore targets the latest point in that schedule's change archive.
	recoveryWindowEnd *metav1.Time
	// imageSupportingTimeAndRevision is a container image that is known to support restoring to a target time and a
	// target revision together. It is the verification Job's image if that Job reported such support, and
	// otherwise empty.
	imageSupportingTimeAndRevision string
	// keyspace is the MetaStoreKeyspace to restore. It is nil if it does not exist, or if a whole cluster is
	// restored.
	keyspace *v1alpha1.MetaStoreKeyspace
	// keyspaceSecret holds the credentials with which the Job connects to keyspace, or is nil.
	keyspaceSecret *corev1.Secret
	plannerState   restore.State
}

// jobKindsForMode returns the kinds of Jobs that a restore mode can run.
func jobKindsForMode(mode v1alpha1.RestoreMode) []restore.JobKind {
	if mode == v1alpha1.RestoreKeyspace {
		return []restore.JobKind{restore.LoadKeyspaceJob}
	}
	return []restore.JobKind{restore.VerifyBackupJob, restore.RestoreVolumeJob, restore.RollbackJob, restore.DeleteOldDataJob}
}

func hasFinalizer(r *v1alpha1.MetaStoreRestore) bool {
	return slices.Contains(r.Finalizers, v1alpha1.FinalizerRestore)
}

func (r *Reconciler) observe(ctx context.Context, object *v1alpha1.MetaStoreRestore) (*observedRestore, error) {
	o := &observedRestore{restore: object, recoveryPoint: object.Status.RestoredUntil, jobsByKind: map[restore.JobKind]*batchv1.Job{}}
	s := &object.Spec
	o.plannerState = restore.State{
		Now: r.Now(), Timeouts: r.Timeouts, Name: object.Name, Mode: s.Mode,
		DeleteOldDataCommand: resources.ManualFinishRestoreCommand(object),
		Deleting:             object.DeletionTimestamp != nil, HasFinalizer: hasFinalizer(object), Finished: kube.RestoreFinished(object),
		RevisionBump: ptr.Deref(s.RevisionBump, v1alpha1.DefaultRevisionBump), PreRestoreBackupRequested: s.PreRestoreBackup != nil,
		JobsByKind: map[restore.JobKind]restore.JobState{}, Original: observeOriginal(object),
	}
	if n := len(object.Status.Steps); n > 0 {
		last := object.Status.Steps[n-1]
		o.plannerState.CurrentStep = last.Name
		o.plannerState.StepStartedAt = last.StartedAt.Time
	}
	observers := []func(context.Context, *observedRestore) error{
		r.observePVCs, r.observeCluster, r.observeFirstMemberPVC, r.observeBackupSource, r.observeJobs,
		r.observePreRestoreBackup, r.observeKeyspaceRevisions,
	}
	if s.Mode == v1alpha1.RestoreKeyspace {
		observers = []func(context.Context, *observedRestore) error{
			r.observeKeyspace, r.observeBackupSource, r.observeJobs, r.observeKeyspaceRestoreRecord,
		}
	}
	for _, observer := range observers {
		if err := observer(ctx, o); err != nil {
			return nil, err
		}
	}
	return o, nil
}

func (r *Reconciler) observeCluster(ctx context.Context, o *observedRestore) (err error) {
	if o.cluster, err = kube.GetOrNil(ctx, r.APIReader, o.restore, o.restore.Spec.ClusterName,
		&v1alpha1.MetaStoreCluster{}); err != nil || o.cluster == nil {
		return err
	}
	c := o.cluster
	requests := completed.RequestIDs(o.memberPVCs...)
	f := &restore.ClusterState{
		HasServedClients: c.Status.ClusterID != "", Paused: c.Spec.Paused, Hibernated: c.Spec.Hibernated,
		Deleting:  c.DeletionTimestamp != nil,
		Available: meta.IsStatusConditionTrue(c.Status.Conditions, v1alpha1.ConditionAvailable), Revision: c.Status.Revision,
		QuorumRecoveryApproved:    completed.IsQuorumRecoveryApproved(c, requests),
		NextRecoveryApprovalValue: completed.UnusedQuorumRecoveryApproval(c, requests), ReadyMessage: "it has not reported a status yet",
	}
	if b := c.Spec.Bootstrap; b != nil {
		f.BootstrapRestoreName = b.Restore
	}
	if ready := meta.FindStatusCondition(c.Status.Conditions, v1alpha1.ConditionReady); ready != nil {
		f.ReadyMessage = ready.Message
	}
	if users := meta.FindStatusCondition(c.Status.Conditions, v1alpha1.ConditionAuthReady); users != nil {
		f.PasswordRejected = users.Reason == v1alpha1.ReasonCredentialsRefused
	}
	if valid := meta.FindStatusCondition(c.Status.Conditions, v1alpha1.ConditionConfigValid); valid != nil &&
		valid.Status == metav1.ConditionFalse && valid.Reason != v1alpha1.ReasonServerConfigRejected {
		f.SpecError = valid.Message
	}
	if available := meta.FindStatusCondition(c.Status.Conditions, v1alpha1.ConditionAvailable); available != nil {
		f.DataLost = available.Reason == v1alpha1.ReasonDataLost
	}
	replicating := meta.FindStatusCondition(c.Status.Conditions, v1alpha1.ConditionReplicating)
	reportsReplication := replicating != nil && replicating.Status != metav1.ConditionUnknown &&
		replicating.Reason != v1alpha1.ReasonReplicaPromoted
	f.IsReplicating = c.Spec.ReplicaOf != nil || reportsReplication
	o.plannerState.Cluster = f
	f.RecreatedOnExistingPVCs = !f.HasServedClients && o.clusterIDFromPVCs() != ""
	f.PVCsTerminating = slices.ContainsFunc(o.memberPVCs, func(pvc *corev1.PersistentVolumeClaim) bool {
		return pvc.DeletionTimestamp != nil || kube.IsOwnedByDeletedCluster(pvc, c)
	})
	if o.restore.Spec.Mode != v1alpha1.RestoreForceNewCluster {
		o.memberConfigMap, err = kube.GetOrNil(ctx, r.APIReader, o.restore, resources.ConfigMapName(c.Name), &corev1.ConfigMap{})
		return err
	}
	if at := c.Status.Recovery; at != nil {
		f.QuorumRecovered = !at.StartedAt.Before(&o.restore.CreationTimestamp)
	}
	f.QuorumRecoveryInProgress = slices.ContainsFunc(o.memberPVCs, memberpvc.IsRecoveringQuorum)
	return nil
}

func (r *Reconciler) observePVCs(ctx context.Context, o *observedRestore) error {
	clusterKey := client.ObjectKey{Namespace: o.restore.Namespace, Name: o.restore.Spec.ClusterName}
	var err error
	if o.memberPVCs, err = r.listMemberPVCs(ctx, clusterKey); err != nil {
		return err
	}
	requests := completed.RequestIDs(o.memberPVCs...)
	o.plannerState.AlreadyExecuted = completed.ContainsRestore(requests, o.restore)
	if o.restore.Spec.Mode == v1alpha1.RestoreForceNewCluster {
		approval := completed.QuorumRecoveryApprovalID(completed.QuorumRecoveryApprovalForRestore(o.restore))
		o.plannerState.AlreadyExecuted = slices.Contains(requests, approval)
	}
	return nil
}

func (r *Reconciler) listMemberPVCs(ctx context.Context, clusterKey client.ObjectKey) (all []*corev1.PersistentVolumeClaim, err error) {
	pvcs, err := memberpvc.List(ctx, r.APIReader, r.APIReader, clusterKey, memberpvc.MaxMembers, nil)
	for _, ordinal := range slices.Sorted(maps.Keys(pvcs)) {
		all = append(all, pvcs[ordinal])
	}
	return all, err
}

// clusterIDFromPVCs returns the ID of the cluster whose data the PVCs hold, or "" if none records one.
func (o *observedRestore) clusterIDFromPVCs() string {
	for _, pvc := range o.memberPVCs {
		if id := memberpvc.ClusterID(pvc); id != "" {
			return id
		}
	}
	return ""
}

func (r *Reconciler) observeFirstMemberPVC(ctx context.Context, o *observedRestore) (err error) {
	if o.restore.Spec.Mode == v1alpha1.RestoreForceNewCluster {
		return nil
	}
	if o.firstMemberPVC, err = kube.GetOrNil(ctx, r.APIReader, o.restore,
		resources.PVCName(o.restore.Spec.ClusterName, memberpvc.FirstMemberOrdinal), &corev1.PersistentVolumeClaim{}); err != nil {
		return err
	}
	o.plannerState.FirstMemberPVCExists = o.firstMemberPVC != nil
	o.plannerState.FirstMemberPVCTerminating = o.firstMemberPVC != nil && o.firstMemberPVC.DeletionTimestamp != nil
	switch m := memberpvc.ParseRestoreProgressAnnotation(o.firstMemberPVC); {
	case m == nil:
	case m.RestoreUID == string(o.restore.UID):
		o.plannerState.ProgressMarker = m
		return r.observeFirstMemberPod(ctx, o)
	default: // the PVC is annotated by another restore, which blocks this one only if its MetaStoreRestore still exists
		other, err := kube.GetOrNil(ctx, r.APIReader, o.restore, m.RestoreName, &v1alpha1.MetaStoreRestore{})
		if err != nil {
			return err
		}
		switch {
		case other != nil && string(other.UID) == m.RestoreUID:
			o.plannerState.ConflictingRestoreName = m.RestoreName
		// The other restore was deleted before it finished. The cluster cannot start until it is restored
		// again, so this restore must not wait for it to start.
		case o.cluster != nil:
			o.plannerState.Cluster.RecreatedOnExistingPVCs = false
		}
	}
	return nil
}

// observeFirstMemberPod records when the sandbox of the restored member's pod became ready, and whether the
// pod has ever been ready.
func (r *Reconciler) observeFirstMemberPod(ctx context.Context, o *observedRestore) error {
	if o.cluster == nil || o.plannerState.ProgressMarker.Phase != plan.RestoreStarting {
		return nil
	}
	pod, err := kube.GetOrNil(ctx, r.APIReader, o.restore, resources.PodName(o.cluster.Name, memberpvc.FirstMemberOrdinal), &corev1.Pod{})
	if pod == nil || err != nil {
		return err
	}
	o.plannerState.Cluster.FirstMemberStartedAt = sandboxReadyTime(pod)
	o.plannerState.Cluster.FirstMemberHasServedClients = podWasEverReady(pod)
	return nil
}

// sandboxReadyTime returns when a pod got its volumes and network, or the zero time if it has not. Kubernetes
// before 1.29 does not report the PodReadyToStartContainers condition, so the pod's start time is used there
// instead.
func sandboxReadyTime(pod *corev1.Pod) time.Time {
	c := kube.PodCondition(pod, corev1.PodReadyToStartContainers)
	switch {
	case pod.Status.StartTime == nil, c != nil && c.Status != corev1.ConditionTrue:
		return time.Time{}
	case c != nil:
		return c.LastTransitionTime.Time
	}
	return pod.Status.StartTime.Time
}

// podWasEverReady reports whether a pod is or was ready. A pod starts as unready, so a later transition to
// unready implies that it was ready in between.
func podWasEverReady(pod *corev1.Pod) bool {
	c := kube.PodCondition(pod, corev1.PodReady)
	if c == nil || pod.Status.StartTime == nil {
		return false
	}
	return c.Status == corev1.ConditionTrue || c.LastTransitionTime.After(pod.Status.StartTime.Add(kubeletInitialStatusDelay))
}

// kubeletInitialStatusDelay is the time within which the kubelet reports a new pod's first conditions.
const kubeletInitialStatusDelay = 5 * time.Second

func (r *Reconciler) observePreRestoreBackup(ctx context.Context, o *observedRestore) error {
	if !o.plannerState.PreRestoreBackupRequested {
		return nil
	}
	b, err := kube.GetOrNil(ctx, r.APIReader, o.restore, preRestoreBackupName(o.restore), &v1alpha1.MetaStoreBackup{})
	if err != nil || b == nil {
		return err
	}
	o.plannerState.PreRestoreBackup = &restore.PreRestoreBackupState{
		Complete: meta.IsStatusConditionTrue(b.Status.Conditions, v1alpha1.ConditionComplete),
	}
	if c := meta.FindStatusCondition(b.Status.Conditions, v1alpha1.ConditionFailed); c != nil && c.Status == "True" {
		o.plannerState.PreRestoreBackup.Failure = &restore.Failure{Reason: c.Reason, Message: c.Message}
	}
	if !o.plannerState.PreRestoreBackup.Complete {
		return nil
	}
	why, err := kube.ExplainMissingBackupData(ctx, r.APIReader, b)
	if why != "" {
		o.plannerState.PreRestoreBackup.Failure = &restore.Failure{Reason: v1alpha1.ReasonRestoreMemberPVCDeleted, Message: why}
	}
	return err
}

func (r *Reconciler) observeJobs(ctx context.Context, o *observedRestore) error {
	for _, task := range jobKindsForMode(o.restore.Spec.Mode) {
		job, err := kube.GetOrNil(ctx, r.APIReader, o.restore, resources.RestoreJobName(o.restore.Name, string(task)), &batchv1.Job{})
		if err != nil {
			return err
		}
		if job == nil || !metav1.IsControlledBy(job, o.restore) {
			// A Job with another owner belongs to a deleted restore with the same name, and is about to be
			// garbage-collected.
			continue
		}
		if task == restore.LoadKeyspaceJob && o.keyspace != nil {
			o.plannerState.Keyspace.RecreatedSinceJobStart = job.Annotations[annotationKeyspaceUID] != string(o.keyspace.UID)
		}
		o.jobsByKind[task] = job
		if o.plannerState.JobsByKind[task], err = r.observeJobState(ctx, o, task, job); err != nil {
			return err
		}
	}
	return nil
}

// observeJobState returns the state of a restore Job. The Job is done only when its pods have terminated,
// because a pod may still be writing, or keep a volume attached that a member needs.
func (r *Reconciler) observeJobState(
	ctx context.Context, o *observedRestore, task restore.JobKind, job *batchv1.Job,
) (restore.JobState, error) {
	f := restore.JobState{Terminating: job.DeletionTimestamp != nil}
	observed, err := r.jobs().Sync(ctx, job)
	if err != nil {
		return f, err
	}
	f.WaitingForPodStart = !observed.Started
	f.PodProblem = observed.PodProblem
	f.ImageOutdated = o.cluster != nil && job.Annotations[annotationImage] != r.jobImage(o, task)
	if _, light := job.Annotations[resources.AnnotationReducedRequests]; light && f.PodProblem != "" {
		if f.ResourceRequestsTooSmall, err = r.podRejectedForLowResources(ctx, o, job.Name); err != nil {
			return f, err
		}
	}
	if !observed.Stopped {
		return f, nil
	}
	f.Done = true
	result := observed.Result
	switch {
	case result == nil && task == restore.LoadKeyspaceJob && observed.Complete:
		return f, nil // the Job's pod and its result are gone, but the Job completed, so the keyspace was restored
	case result == nil:
		f.Failure = &restore.Failure{
			Reason:  cmp.Or(observed.FailedReason, v1alpha1.ReasonCommandFailed),
			Message: fmt.Sprintf("Job %s finished without a result: %s %s", job.Name, observed.FailedMessage, observed.PodProblem),
		}
		return f, nil
	case !result.Succeeded:
		f.Failure = &restore.Failure{Reason: result.Reason, Message: result.Message}
	case observed.Failed:
		f.Failure = &restore.Failure{Reason: observed.FailedReason, Message: observed.FailedMessage}
	}
	if f.Failure == nil && result.RecoveryPoint != nil {
		f.Failure = checkLatestRecoveryPoint(job, result.RecoveryPoint)
	}
	f.DataRevision = result.RestoredRevision
	if f.Failure == nil {
		f.SuccessMessage = result.Message
	}
	// Both the verification Job and the restore Job can report a recovery point. The restore Job is observed
	// last, so its value takes precedence.
	if f.Failure == nil && result.RecoveryPoint != nil {
		o.recoveryPoint = result.RecoveryPoint
	}
	if task == restore.VerifyBackupJob && result.SupportsTimeAndRevisionTarget {
		o.imageSupportingTimeAndRevision = job.Annotations[annotationImage]
	}
	if task == restore.LoadKeyspaceJob && !o.backupSource.IsEtcdSnapshot {
		o.manifest = result.Manifest
	}
	if task == restore.VerifyBackupJob && result.Manifest != nil {
		f.DataRevision = result.Manifest.Revision
		if !o.backupSource.IsEtcdSnapshot { // an etcd snapshot file has no manifest
			o.manifest = result.Manifest
		}
		if result.Manifest.Encryption != "" && o.backupSource.Encryption == nil && f.Failure == nil {
			f.Failure = &restore.Failure{
				Reason:  v1alpha1.ReasonCommandWrongKey,
				Message: "The backup is encrypted; set spec.encryption to the Secret with its age identity",
			}
		}
	}
	return f, nil
}
