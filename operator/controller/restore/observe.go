package restore

import (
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
	"metastore.io/metastore/operator/controller/cluster"
	"metastore.io/metastore/operator/controller/kube"
	plan "metastore.io/metastore/operator/plan/cluster"
	"metastore.io/metastore/operator/plan/restore"
	"metastore.io/metastore/operator/resources"
)

// observedRestore holds a restore and everything that it depends on, as read at the start of a reconcile.
type observation struct {
	restore *v1alpha1.MetaStoreRestore
	// cluster and firstMemberPVC are nil if they do not exist.
	cluster *v1alpha1.MetaStoreCluster
	seedPVC *corev1.PersistentVolumeClaim
	// memberConfigMap is the members' ConfigMap, or nil if it does not exist.
	memberConfig *corev1.ConfigMap
	// memberPVCs are the PVCs of all members.
	pvcs     []*corev1.PersistentVolumeClaim
	source   resources.Source
	jobs     map[restore.Task]*batchv1.Job
	manifest *v1alpha1.BackupManifest
	// recoveryPoint is the point that was selected from a change archive. It is nil before the verification,
	// and for other sources.
	recoveryPoint *v1alpha1.Moment
	// recoveryWindowEnd is the end of the recovery window according to the source schedule. It is nil unless
	// the latest point is restored.
	archivedUntil *metav1.Time
	// timeWithRevisionImage is the value for Marker.PinnableImage.
	pinnableImage string
	// keyspace and keyspaceSecret are set in mode Keyspace, if they exist.
	keyspace *v1alpha1.MetaStoreKeyspace
	secret   *corev1.Secret
	state    restore.State
}

// jobKindsForMode returns the kinds of Jobs that a restore mode can run.
func tasksForMode(mode v1alpha1.RestoreMode) []restore.Task {
	if mode == v1alpha1.RestoreKeyspace {
		return []restore.Task{restore.Load}
	}
	return []restore.Task{restore.Verify, restore.RestoreVolume, restore.Undo, restore.Finish}
}

func hasFinalizer(r *v1alpha1.MetaStoreRestore) bool {
	return slices.Contains(r.Finalizers, v1alpha1.FinalizerRestore)
}

func (r *Reconciler) observe(ctx context.Context, object *v1alpha1.MetaStoreRestore) (*observation, error) {
	o := &observation{restore: object, recoveryPoint: object.Status.RestoredUntil, jobs: map[restore.Task]*batchv1.Job{}}
	s := &object.Spec
	o.state = restore.State{
		Now: r.Now(), Limits: r.Limits, Name: object.Name, Mode: s.Mode, FinishCommand: resources.FinishCommand(object),
		Deleting: object.DeletionTimestamp != nil, HasFinalizer: hasFinalizer(object), Finished: kube.RestoreFinished(object),
		Bump: ptr.Deref(s.RevisionBump, v1alpha1.DefaultRevisionBump), BackupFirst: s.PreRestoreBackup != nil,
		Jobs: map[restore.Task]restore.Job{},
	}
	if n := len(object.Status.Steps); n > 0 {
		last := object.Status.Steps[n-1]
		o.state.Step, o.state.StepStartedAt = last.Name, last.StartedAt.Time
	}
	observers := []func(context.Context, *observation) error{r.observePVCs, r.observeCluster, r.observeSeedPVC, r.observeSource, r.observeJobs, r.observeBackup, r.observeKeyspaceRevisions}
	if s.Mode == v1alpha1.RestoreKeyspace {
		observers = []func(context.Context, *observation) error{r.observeKeyspace, r.observeSource, r.observeJobs, r.observeKeyspaceRecord}
	}
	for _, observer := range observers {
		if err := observer(ctx, o); err != nil {
			return nil, err
		}
	}
	return o, nil
}

func (r *Reconciler) observeCluster(ctx context.Context, o *observation) (err error) {
	if o.cluster, err = kube.Fetch(ctx, r.Live, o.restore, o.restore.Spec.ClusterName, &v1alpha1.MetaStoreCluster{}); err != nil || o.cluster == nil {
		return err
	}
	c := o.cluster
	requests := cluster.CompletedRequests(o.pvcs...)
	f := &restore.Cluster{
		HasServed: c.Status.ClusterID != "", Paused: c.Spec.Paused, Hibernated: c.Spec.Hibernated, Deleting: c.DeletionTimestamp != nil,
		Available: meta.IsStatusConditionTrue(c.Status.Conditions, v1alpha1.ConditionAvailable), Revision: c.Status.Revision,
		RecoveryAllowed: cluster.RecoveryApproved(c, requests), NextPermission: cluster.NextApproval(c, requests), Message: "it has not reported a status yet",
	}
	if b := c.Spec.Bootstrap; b != nil {
		f.BootstrapRestore = b.Restore
	}
	if ready := meta.FindStatusCondition(c.Status.Conditions, v1alpha1.ConditionReady); ready != nil {
		f.Message = ready.Message
	}
	if users := meta.FindStatusCondition(c.Status.Conditions, v1alpha1.ConditionAuthReady); users != nil {
		f.PasswordRejected = users.Reason == plan.ReasonCredentialsRefused
	}
	if valid := meta.FindStatusCondition(c.Status.Conditions, v1alpha1.ConditionConfigValid); valid != nil && valid.Status == metav1.ConditionFalse {
		f.SpecError = valid.Message
	}
	if available := meta.FindStatusCondition(c.Status.Conditions, v1alpha1.ConditionAvailable); available != nil {
		f.DataLost = available.Reason == plan.ReasonDataLost
	}
	o.state.Cluster = f
	f.HasUnadoptedData = !f.HasServed && o.recordedClusterID() != ""
	f.PVCsTerminating = slices.ContainsFunc(o.pvcs, func(pvc *corev1.PersistentVolumeClaim) bool {
		return pvc.DeletionTimestamp != nil || cluster.OwnedByPreviousCluster(pvc, c)
	})
	if o.restore.Spec.Mode != v1alpha1.RestoreForceNewCluster {
		o.memberConfig, err = kube.Fetch(ctx, r.Live, o.restore, resources.ConfigMapName(c.Name), &corev1.ConfigMap{})
		return err
	}
	if at := c.Status.Recovery; at != nil {
		f.Recovered = !at.StartedAt.Before(&o.restore.CreationTimestamp)
	}
	f.Recovering = slices.ContainsFunc(o.pvcs, cluster.IsRecovering)
	return nil
}

func (r *Reconciler) observePVCs(ctx context.Context, o *observation) error {
	clusterKey := client.ObjectKey{Namespace: o.restore.Namespace, Name: o.restore.Spec.ClusterName}
	var err error
	if o.pvcs, err = r.memberPVCs(ctx, clusterKey); err != nil {
		return err
	}
	request := cluster.RestoreRequest(o.restore)
	if o.restore.Spec.Mode == v1alpha1.RestoreForceNewCluster {
		request = cluster.ApprovalRequest(cluster.ApprovalForRestore(o.restore))
	}
	o.state.AlreadyApplied = slices.Contains(cluster.CompletedRequests(o.pvcs...), request)
	return nil
}

func (r *Reconciler) memberPVCs(ctx context.Context, clusterKey client.ObjectKey) (all []*corev1.PersistentVolumeClaim, err error) {
	pvcs, err := cluster.MemberPVCs(ctx, r.Live, r.Live, clusterKey, cluster.MaxMembers, nil)
	for _, ordinal := range slices.Sorted(maps.Keys(pvcs)) {
		all = append(all, pvcs[ordinal])
	}
	return all, err
}

// recordedClusterID returns the ID of the cluster whose data the PVCs hold, or "" if none records one.
func (o *observation) recordedClusterID() string {
	for _, pvc := range o.pvcs {
		if id := cluster.RecordedCluster(pvc); id != "" {
			return id
		}
	}
	return ""
}

func (r *Reconciler) observeSeedPVC(ctx context.Context, o *observation) (err error) {
	if o.restore.Spec.Mode == v1alpha1.RestoreForceNewCluster {
		return nil
	}
	if o.seedPVC, err = kube.Fetch(ctx, r.Live, o.restore, resources.PVCName(o.restore.Spec.ClusterName, cluster.SeedOrdinal), &corev1.PersistentVolumeClaim{}); err != nil {
		return err
	}
	o.state.PVCExists, o.state.PVCTerminating = o.seedPVC != nil, o.seedPVC != nil && o.seedPVC.DeletionTimestamp != nil
	switch m := cluster.RestoreMark(o.seedPVC); {
	case m == nil:
	case m.UID == string(o.restore.UID):
		o.state.Marker = m
		return r.observeSeed(ctx, o)
	default: // a marker is valid only while its restore exists
		other, err := kube.Fetch(ctx, r.Live, o.restore, m.Restore, &v1alpha1.MetaStoreRestore{})
		if err != nil {
			return err
		}
		switch {
		case other != nil && string(other.UID) == m.UID:
			o.state.OtherRestore = m.Restore
		case o.cluster != nil: // a partially restored cluster cannot start without another restore
			o.state.Cluster.HasUnadoptedData = false
		}
	}
	return nil
}

// observeFirstMemberPod determines when the restored member could start, and whether it has served.
func (r *Reconciler) observeSeed(ctx context.Context, o *observation) error {
	if o.cluster == nil || o.state.Marker.Phase != plan.RestoreStarting {
		return nil
	}
	pod, err := kube.Fetch(ctx, r.Live, o.restore, resources.PodName(o.cluster.Name, cluster.SeedOrdinal), &corev1.Pod{})
	if pod == nil || err != nil {
		return err
	}
	o.state.Cluster.SeedStartedAt, o.state.Cluster.SeedServed = sandboxReadyTime(pod), hasServed(pod)
	return nil
}

// sandboxReadyTime returns when a pod got its volumes and network, or zero if it has not. Kubernetes before
// 1.29 does not report that condition, so the pod's start time is used instead.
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
func hasServed(pod *corev1.Pod) bool {
	c := kube.PodCondition(pod, corev1.PodReady)
	if c == nil || pod.Status.StartTime == nil {
		return false
	}
	return c.Status == corev1.ConditionTrue || c.LastTransitionTime.After(pod.Status.StartTime.Add(initialStatusDelay))
}

// kubeletInitialStatusDelay is the time within which the kubelet reports a new pod's first conditions.
const initialStatusDelay = 5 * time.Second

func (r *Reconciler) observeBackup(ctx context.Context, o *observation) error {
	if !o.state.BackupFirst {
		return nil
	}
	b, err := kube.Fetch(ctx, r.Live, o.restore, preRestoreBackupName(o.restore), &v1alpha1.MetaStoreBackup{})
	if err != nil || b == nil {
		return err
	}
	o.state.Backup = &restore.Backup{Complete: meta.IsStatusConditionTrue(b.Status.Conditions, v1alpha1.ConditionComplete)}
	if c := meta.FindStatusCondition(b.Status.Conditions, v1alpha1.ConditionFailed); c != nil && c.Status == "True" {
		o.state.Backup.Failure = &restore.Failure{Reason: c.Reason, Message: c.Message}
	}
	if !o.state.Backup.Complete {
		return nil
	}
	why, err := kube.LostArtifact(ctx, r.Live, b)
	if why != "" {
		o.state.Backup.Failure = &restore.Failure{Reason: "ClaimDeleted", Message: why}
	}
	return err
}

func (r *Reconciler) observeJobs(ctx context.Context, o *observation) error {
	for _, task := range tasksForMode(o.restore.Spec.Mode) {
		job, err := kube.Fetch(ctx, r.Live, o.restore, resources.RestoreJobName(o.restore.Name, string(task)), &batchv1.Job{})
		if err != nil {
			return err
		}
		if job == nil || !metav1.IsControlledBy(job, o.restore) {
			continue // a Job of a previous restore with this name is about to be garbage-collected
		}
		if task == restore.Load && o.keyspace != nil {
			o.state.Keyspace.Recreated = job.Annotations[annotationKeyspaceUID] != string(o.keyspace.UID)
		}
		o.jobs[task] = job
		if o.state.Jobs[task], err = r.jobState(ctx, o, task, job); err != nil {
			return err
		}
	}
	return nil
}

// observeJobState returns the state of a restore Job. The Job is done only when its pods have terminated,
// because a failing Job may have a pod that is still writing.
func (r *Reconciler) jobState(ctx context.Context, o *observation, task restore.Task, job *batchv1.Job) (restore.Job, error) {
	f := restore.Job{Terminating: job.DeletionTimestamp != nil}
	observed, err := kube.JobState(ctx, r.Live, r.Live, job)
	if err != nil {
		return f, err
	}
	s := job.Status
	f.Waiting, f.PodProblem = !observed.Running && s.Succeeded == 0 && s.Failed == 0, observed.PodProblem
	f.ImageOutdated = o.cluster != nil && job.Annotations[annotationImage] != r.jobImage(o, task)
	if _, light := job.Annotations[resources.AnnotationReducedRequests]; light && f.PodProblem != "" {
		if f.RequestsTooSmall, err = r.rejectedForSmallRequests(ctx, o, job.Name); err != nil {
			return f, err
		}
	}
	terminal := terminalCondition(job)
	if terminal == nil {
		return f, nil
	}
	f.Done = true
	result := observed.Result
	switch {
	case result == nil && task == restore.Load && terminal.Type == batchv1.JobComplete:
		return f, nil // the pod was deleted, but the keyspace has its new contents
	case result == nil:
		f.Failure = &restore.Failure{Reason: terminal.Reason, Message: fmt.Sprintf("Job %s finished without a result: %s %s", job.Name, terminal.Message, observed.PodProblem)}
		return f, nil
	case !result.OK:
		f.Failure = &restore.Failure{Reason: result.Reason, Message: result.Message}
	case terminal.Type != batchv1.JobComplete:
		f.Failure = &restore.Failure{Reason: terminal.Reason, Message: terminal.Message}
	}
	if f.Failure == nil && result.Until != nil {
		f.Failure = checkLatest(job, result.Until)
	}
	f.Revision = result.Revision
	if f.Failure == nil {
		f.Message = result.Message
	}
	if f.Failure == nil && result.Until != nil { // RestoreVolumeJob is observed after VerifyBackupJob, so its result wins
		o.recoveryPoint = result.Until
	}
	if task == restore.Verify && result.Pinnable {
		o.pinnableImage = job.Annotations[annotationImage]
	}
	if task == restore.Load && !o.source.EtcdSnapshot {
		o.manifest = result.Manifest
	}
	if task == restore.Verify && result.Manifest != nil {
		f.Revision = result.Manifest.Revision
		if !o.source.EtcdSnapshot { // an etcd snapshot file has no manifest
			o.manifest = result.Manifest
		}
		if result.Manifest.Encryption != "" && o.source.Encryption == nil && f.Failure == nil {
			f.Failure = &restore.Failure{Reason: "WrongKey", Message: "The backup is encrypted; set spec.encryption to the Secret with its age identity"}
		}
	}
	return f, nil
}

func terminalCondition(job *batchv1.Job) *batchv1.JobCondition {
	for i, c := range job.Status.Conditions {
		if (c.Type == batchv1.JobComplete || c.Type == batchv1.JobFailed) && c.Status == corev1.ConditionTrue {
			return &job.Status.Conditions[i]
		}
	}
	return nil
}
