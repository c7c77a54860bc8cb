package restore

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/completed"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/controller/memberpvc"
	plan "metastore.io/metastore/operator/plan/cluster"
	"metastore.io/metastore/operator/plan/restore"
	"metastore.io/metastore/operator/resources"
)

// executeAndRecordStep executes the action that the planner chose for the restore, logs it, and emits a
// Kubernetes event.
func (r *Reconciler) executeAndRecordStep(ctx context.Context, o *observedRestore, d restore.Decision) error {
	if d.Action == restore.NoAction {
		return nil
	}
	if err := r.executeAction(ctx, o, d); err != nil {
		if !kube.IsStaleReadError(err) && !apierrors.IsAlreadyExists(err) {
			r.EventRecorder.Eventf(o.restore, nil, corev1.EventTypeWarning, v1alpha1.ReasonActionFailed,
				string(d.Action), "%s: %v", d.Message, err)
		}
		return fmt.Errorf("%s: %w", d.Action, err)
	}
	ctrl.LoggerFrom(ctx).Info("executed step", "action", d.Action, "task", d.JobKind, "reason", d.Reason, "message", d.Message)
	r.EventRecorder.Eventf(o.restore, nil, corev1.EventTypeNormal, d.Reason, string(d.Action), "%s", d.Message)
	return nil
}

func (r *Reconciler) executeAction(ctx context.Context, o *observedRestore, d restore.Decision) error {
	switch d.Action {
	case restore.AddFinalizer, restore.RemoveFinalizer:
		return r.setFinalizer(ctx, o, d.Action == restore.AddFinalizer)
	case restore.StartJob:
		return r.startJob(ctx, o, d.JobKind)
	case restore.StopJob:
		return r.jobs().Delete(ctx, o.jobsByKind[d.JobKind])
	case restore.StartPreRestoreBackup:
		b := newPreRestoreBackup(o)
		return kube.CreateForBackup(ctx, r.Client, r.APIReader, b, &b.Spec)
	case restore.CreatePVC:
		return r.createFirstMemberPVC(ctx, o, d)
	case restore.WriteProgressMarker:
		return r.writeProgressAnnotation(ctx, o, d)
	case restore.MarkMemberServedClients:
		return r.recordRestoredMemberHasServed(ctx, o)
	case restore.RemoveProgressMarker:
		return r.removeProgressAnnotation(ctx, o)
	case restore.DeletePVC:
		return kube.DeleteIfUIDMatches(ctx, r.Client, o.firstMemberPVC)
	case restore.ApproveQuorumRecovery:
		return r.patchIfUIDMatches(ctx, o.cluster,
			kube.AnnotationPatch(v1alpha1.AnnotationRecoverQuorum, completed.QuorumRecoveryApprovalForRestore(o.restore)))
	case restore.RevokeRecoveryApproval:
		return r.patchIfUIDMatches(ctx, o.cluster, kube.AnnotationPatch(v1alpha1.AnnotationRecoverQuorum, nil))
	case restore.RecordKeyspaceRestore:
		return r.recordKeyspaceRestore(ctx, o)
	}
	return fmt.Errorf("unknown action: %q", d.Action)
}

// setFinalizer adds or removes the restore's finalizer.
func (r *Reconciler) setFinalizer(ctx context.Context, o *observedRestore, on bool) error {
	changed := o.restore.DeepCopy()
	if on {
		controllerutil.AddFinalizer(changed, v1alpha1.FinalizerRestore)
	} else {
		controllerutil.RemoveFinalizer(changed, v1alpha1.FinalizerRestore)
	}
	// A merge patch replaces the whole finalizer list, so use optimistic locking to avoid undoing a
	// concurrent change.
	patch := map[string]any{"metadata": map[string]any{"finalizers": changed.Finalizers, "resourceVersion": o.restore.ResourceVersion}}
	return client.IgnoreNotFound(r.patchIfUIDMatches(ctx, o.restore, patch))
}

// annotationImage records the image with which the operator created a Job.
const annotationImage = "metastore.io/image"

// newJobBuilder returns the builder for a restore's Jobs.
func (r *Reconciler) newJobBuilder(o *observedRestore) resources.RestoreJobBuilder {
	return resources.RestoreJobBuilder{
		Builder: r.newResourceBuilder(o), Restore: o.restore, DeadlineSeconds: int64(r.Timeouts.JobTimeout.Seconds()),
	}
}

func (r *Reconciler) newResourceBuilder(o *observedRestore) resources.Builder {
	return resources.NewBuilder(o.cluster, r.memberImage(o.cluster), v1alpha1.EffectiveTuning{}).WithUIDPolicy(r.UIDPolicy).
		WithArchitectures(resources.JobNodeArchitectures(o.cluster, r.ImageArchitectures))
}

// memberImage returns the image of the cluster's members, which Jobs use too.
func (r *Reconciler) memberImage(c *v1alpha1.MetaStoreCluster) string {
	return resources.ClusterImage(c, r.DefaultServerImage)
}

// jobImage returns the container image for a restore Job of the given kind. That is the members' image, with
// these exceptions:
//
//   - The rollback Job of a restore into a new cluster uses the operator's default image. It must keep any
//     client writes, which the command in the first release's image would delete.
//   - The Job that loads a keyspace uses the default image, because its namespace may be unable to pull the
//     cluster's image, or that image may lack the command. If the cluster is in the same namespace and newer
//     than the default image, the cluster's image is used after all, because the default image may be unable
//     to read its backups.
func (r *Reconciler) jobImage(o *observedRestore, t restore.JobKind) string {
	if s := &o.cluster.Status; t == restore.LoadKeyspaceJob && s.Image != "" &&
		resources.ImageWithMinVersion(r.DefaultServerImage, s.Version) != r.DefaultServerImage {
		return s.Image
	}
	rollsBackNewCluster := t == restore.RollbackJob && o.restore.Spec.Mode == v1alpha1.RestoreNewCluster
	if t == restore.LoadKeyspaceJob || rollsBackNewCluster {
		return r.DefaultServerImage
	}
	return r.memberImage(o.cluster)
}

func (r *Reconciler) startJob(ctx context.Context, o *observedRestore, task restore.JobKind) error {
	jobs := r.newJobBuilder(o)
	name := resources.RestoreJobName(o.restore.Name, string(task))
	var err error
	if jobs.UseMemberResourceRequests, err = r.podRejectedForLowResources(ctx, o, name); err != nil {
		return err
	}
	var job *batchv1.Job
	switch task {
	case restore.VerifyBackupJob:
		job = jobs.VerifySourceJob(name, o.backupSource)
		if o.recoveryWindowEnd != nil {
			metav1.SetMetaDataAnnotation(&job.ObjectMeta, annotationRecoveryWindowEnd, o.recoveryWindowEnd.UTC().Format(time.RFC3339))
		}
	case restore.RestoreVolumeJob:
		job = jobs.RestoreVolumeJob(name, o.sourcePinnedToVerifiedTime(r.jobImage(o, task)), resources.RestoreVolumeOptions{
			ClusterToken: o.plannerState.ProgressMarker.ClusterToken, UsesPeerTLS: specEnablesPeerTLS(o.cluster),
			RevisionBump: max(o.plannerState.RevisionBump, o.plannerState.ProgressMarker.RevisionBump),
		})
	case restore.RollbackJob:
		job = jobs.UndoRestoreJob(name)
		job.Spec.Template.Spec.Containers[0].Image = r.jobImage(o, task)
	case restore.DeleteOldDataJob:
		pod, err := kube.GetOrNil(ctx, r.APIReader, o.restore,
			resources.PodName(o.cluster.Name, memberpvc.FirstMemberOrdinal), &corev1.Pod{})
		if err != nil {
			return err
		}
		if pod == nil {
			return kube.ErrStaleObservation
		}
		job = jobs.FinishRestoreJob(name, pod.Spec.SecurityContext)
	case restore.LoadKeyspaceJob:
		job = r.newKeyspaceRestoreJob(o, jobs, name)
	default:
		return fmt.Errorf("unknown task: %q", task)
	}
	if task == restore.RestoreVolumeJob || task == restore.RollbackJob {
		if err := r.checkNoMemberPodExists(ctx, o); err != nil {
			return err
		}
	}
	// Record the intended image in an annotation, because an admission webhook may change the image in the
	// Job's pod template.
	metav1.SetMetaDataAnnotation(&job.ObjectMeta, annotationImage, r.jobImage(o, task))
	if o.keyspace == nil {
		resources.Inherit(job, o.cluster.Spec.InheritedMetadata)
	} else if err := kube.InheritFromKeyspace(ctx, r.APIReader, job, o.keyspace); err != nil {
		return err
	}
	return r.jobs().Start(ctx, job)
}

func (r *Reconciler) jobs() kube.JobRunner {
	return kube.JobRunner{Client: r.Client, PodReader: r.APIReader, APIReader: r.APIReader}
}

// podRejectedForLowResources reports whether admission control has rejected the Job's pod, possibly because
// its resource requests are below a required minimum. The operator then retries the Job with the same
// requests as a member pod. It returns false for an exceeded ResourceQuota or an unreachable webhook, because
// larger requests would not help.
func (r *Reconciler) podRejectedForLowResources(ctx context.Context, o *observedRestore, job string) (bool, error) {
	why, err := kube.DiagnosePodRejection(ctx, r.APIReader, o.restore.Namespace, "Job", job, "its pod", func(string) bool { return true })
	refused := strings.Contains(why, "forbidden") || strings.Contains(why, "denied the request")
	return refused && !strings.Contains(why, "exceeded quota"), err
}

// checkNoMemberPodExists asks the API server for member pods, and returns kube.ErrStaleObservation if any
// exists. The cluster controller has already reported that the members have stopped, but it reads pods from a
// cache, which may be stale.
func (r *Reconciler) checkNoMemberPodExists(ctx context.Context, o *observedRestore) error {
	list := &corev1.PodList{}
	err := r.APIReader.List(ctx, list, client.InNamespace(o.restore.Namespace),
		client.MatchingLabels(resources.SelectorLabels(o.restore.Spec.ClusterName)))
	switch {
	case err != nil:
		return fmt.Errorf("list the members' pods: %w", err)
	case len(list.Items) > 0:
		return kube.ErrStaleObservation
	}
	return nil
}

func specEnablesPeerTLS(c *v1alpha1.MetaStoreCluster) bool {
	t := c.Spec.TLS
	return t != nil && t.Peer != nil && t.Peer.Mode != "" && t.Peer.Mode != v1alpha1.TLSDisabled
}

func preRestoreBackupName(r *v1alpha1.MetaStoreRestore) string {
	return fmt.Sprintf("%s-before-%.8s", r.Name, r.UID)
}

// newPreRestoreBackup builds the backup that is taken before the restore. It has no owner, because it must
// outlive the restore, and uses the same encryption as the backup that is restored.
func newPreRestoreBackup(o *observedRestore) *v1alpha1.MetaStoreBackup {
	r := o.restore
	return &v1alpha1.MetaStoreBackup{
		ObjectMeta: metav1.ObjectMeta{Name: preRestoreBackupName(r), Namespace: r.Namespace},
		Spec: v1alpha1.MetaStoreBackupSpec{
			ClusterRef: v1alpha1.ClusterRef{Name: r.Spec.ClusterName},
			BackupSettings: v1alpha1.BackupSettings{
				Destination: *r.Spec.PreRestoreBackup, Encryption: o.backupSource.Encryption, Resources: r.Spec.Resources,
				Scheduling: r.Spec.Scheduling,
			},
		},
	}
}

// initialProgressMarker returns the initial value of the annotation that tracks the restore's progress on the
// first member's PVC.
func (o *observedRestore) initialProgressMarker(d restore.Decision) restore.ProgressMarker {
	m := restore.ProgressMarker{
		RestoreName: o.restore.Name, RestoreUID: string(o.restore.UID), RevisionBump: d.RevisionBump,
		ImageSupportingTimeAndRevisionTarget: o.imageSupportingTimeAndRevision,
		ClusterToken:                         resources.RestoredClusterToken(o.cluster, o.restore),
	}
	if o.restore.Spec.Mode == v1alpha1.RestoreInPlace {
		m.PreRestoreRevision = o.cluster.Status.Revision
	}
	return m
}

func (r *Reconciler) createFirstMemberPVC(ctx context.Context, o *observedRestore, d restore.Decision) error {
	m := o.initialProgressMarker(d)
	m.Phase = d.MarkerPhase
	m.PhaseStartedAt = o.plannerState.Now
	text, err := json.Marshal(m)
	if err != nil {
		return fmt.Errorf("encode the restore marker: %w", err)
	}
	return r.Client.Create(ctx, r.newResourceBuilder(o).FirstMemberPVC(map[string]string{plan.AnnotationRestore: string(text)}),
		client.FieldOwner(resources.FieldManager))
}

func (r *Reconciler) writeProgressAnnotation(ctx context.Context, o *observedRestore, d restore.Decision) error {
	m := o.initialProgressMarker(d)
	if o.plannerState.ProgressMarker != nil {
		m = *o.plannerState.ProgressMarker
	}
	m.Phase = d.MarkerPhase
	m.PhaseStartedAt = o.plannerState.Now
	m.RollbackCause = d.RollbackCause
	m.NoClientWrites = d.NoClientWrites
	patch, err := memberpvc.RestoreProgressPatch(o.firstMemberPVC, m)
	if err != nil {
		return err
	}
	if o.plannerState.ProgressMarker == nil && o.firstMemberPVC.Annotations[resources.AnnotationClusterToken] == "" {
		// Save the current cluster token on the PVC. The restore is about to replace it in the members'
		// ConfigMap, and a rollback needs the old token.
		token := string(o.cluster.UID)
		if o.memberConfigMap != nil {
			token = resources.ClusterTokenInConfigMap(o.memberConfigMap)
		}
		patch["metadata"].(map[string]any)["annotations"].(map[string]any)[resources.AnnotationClusterToken] = token
	}
	return r.patchIfUIDMatches(ctx, o.firstMemberPVC, patch)
}

func (r *Reconciler) recordRestoredMemberHasServed(ctx context.Context, o *observedRestore) error {
	m := *o.plannerState.ProgressMarker
	m.MemberHasServedClients = true
	patch, err := memberpvc.RestoreProgressPatch(o.firstMemberPVC, m)
	if err != nil {
		return err
	}
	return r.patchIfUIDMatches(ctx, o.firstMemberPVC, patch)
}

// removeProgressAnnotation removes the restore's progress annotation from the first member's PVC. The cluster
// then resumes normal operation with the restored data, or with its previous data after a rollback.
func (r *Reconciler) removeProgressAnnotation(ctx context.Context, o *observedRestore) error {
	annotations := map[string]any{plan.AnnotationRestore: nil}
	if o.plannerState.ProgressMarker.RollbackCause == nil {
		annotations[resources.AnnotationClusterToken] = o.plannerState.ProgressMarker.ClusterToken
		completed.Annotate(annotations, completed.AppendRestore(completed.RequestIDs(o.memberPVCs...), o.restore))
	}
	return r.patchIfUIDMatches(ctx, o.firstMemberPVC, map[string]any{"metadata": map[string]any{
		"annotations": annotations, "resourceVersion": o.firstMemberPVC.ResourceVersion,
	}})
}

// patchIfUIDMatches patches the observed object, and never a newer object with the same name.
func (r *Reconciler) patchIfUIDMatches(ctx context.Context, object client.Object, patch map[string]any) error {
	if err := kube.PatchIfUIDMatches(ctx, r.Client, object, patch); err != nil {
		return fmt.Errorf("patch %s: %w", object.GetName(), err)
	}
	return nil
}
