package backup

import (
	"context"
	"fmt"
	"strconv"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	ctrl "sigs.k8s.io/controller-runtime"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/plan/backup"
	"metastore.io/metastore/operator/resources"
)

// executeAndRecordStep executes the action that the planner chose for the backup, logs it, and emits a
// Kubernetes event.
func (r *Reconciler) executeAndRecordStep(ctx context.Context, o *observedBackup, d backup.Decision) error {
	if d.Action == backup.NoAction {
		return nil
	}
	if d.Action == backup.RemoveBackupJob && o.backup.Status.StartedAt == nil {
		// Keep the Job until status.startedAt has been written, because until then the Job is the only
		// evidence that the backup has run.
		return nil
	}
	err := r.executeAction(ctx, o, d.Action)
	if d.Action == backup.StartArtifactDeleteJob && apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause) {
		d.EmitWarningEvent = true
		d.Reason = v1alpha1.ReasonBackupArtifactLeft
		d.Message = "Keeping the artifact, because the namespace is being deleted and no Job can be created in it"
		err = r.executeAction(ctx, o, backup.RemoveFinalizer)
	}
	if err != nil {
		if !kube.IsStaleReadError(err) {
			r.EventRecorder.Eventf(o.backup, nil, corev1.EventTypeWarning, v1alpha1.ReasonActionFailed,
				string(d.Action), "%s: %v", d.Message, err)
		}
		return fmt.Errorf("%s: %w", d.Action, err)
	}
	message := d.Message
	if d.Reason == v1alpha1.ReasonBackupArtifactLeft {
		message = fmt.Sprintf("%s (%s)", d.Message, o.backup.Status.Location)
	}
	ctrl.LoggerFrom(ctx).Info("executed step", "step", string(d.Action), "reason", d.Reason, "message", message)
	removesFinishedJob := d.Action == backup.RemoveBackupJob && o.plannerState.Outcome != ""
	bookkeeping := d.Action == backup.AddFinalizer || removesFinishedJob
	if !bookkeeping {
		r.EventRecorder.Eventf(o.backup, nil, eventType(d.EmitWarningEvent), d.Reason, string(d.Action), "%s", message)
	}
	return nil
}

func eventType(warning bool) string {
	if warning {
		return corev1.EventTypeWarning
	}
	return corev1.EventTypeNormal
}

func (r *Reconciler) executeAction(ctx context.Context, o *observedBackup, a backup.Action) error {
	b := o.backup
	switch a {
	case backup.AddFinalizer, backup.RemoveFinalizer:
		return kube.SetFinalizer(ctx, r.Client, b, v1alpha1.FinalizerArtifact, a == backup.AddFinalizer)
	case backup.CreateDestinationPVC:
		pvc := resources.NewDestinationPVC(b.Namespace, b.Spec.Destination.PVC)
		return staleIfAlreadyExists(kube.CreateForBackup(ctx, r.Client, r.APIReader, pvc, &b.Spec))
	case backup.StartBackupJob, backup.StartVerifyJob:
		remainingSeconds := int64(o.plannerState.CreatedAt.Add(o.plannerState.ActiveDeadline).Sub(o.plannerState.Now) / time.Second)
		job := r.newBackupJob(o, max(1, remainingSeconds))
		if err := r.createJob(ctx, b, job); err != nil {
			return err
		}
		o.backupJob = job
		return nil
	case backup.StartArtifactDeleteJob:
		return r.createJob(ctx, b, resources.NewBackupDeletionJob(b, o.cluster, o.jobImage, r.UIDPolicy,
			resources.JobNodeArchitectures(o.cluster, r.ImageArchitectures), o.plannerState.MayHavePartialOutput))
	case backup.RemoveBackupJob:
		return r.jobs().Delete(ctx, o.backupJob)
	case backup.DeleteBackup:
		return kube.DeleteIfUIDMatches(ctx, r.Client, b)
	}
	return fmt.Errorf("unknown action: %s", a)
}

// newBackupJob builds the Job that takes the backup, or that verifies the artifact if the backup is a copy.
func (r *Reconciler) newBackupJob(o *observedBackup, deadlineSeconds int64) *batchv1.Job {
	b := o.backup
	architectures := resources.JobNodeArchitectures(o.cluster, r.ImageArchitectures)
	if o.origin != nil {
		return resources.NewBackupVerificationJob(b, o.cluster, o.jobImage, r.UIDPolicy, architectures, deadlineSeconds)
	}
	job := resources.NewBackupJob(b, o.cluster, o.jobImage, r.UIDPolicy, architectures, o.memberConnection, deadlineSeconds)
	// Annotate only the backup's first Job with the members' applied index. A retry may reuse the data that the
	// first Job wrote, which a newer index would not describe.
	if b.Status.StartedAt == nil && o.cluster != nil {
		job.Annotations = map[string]string{annotationAppliedIndex: strconv.FormatInt(maxAppliedIndex(o.cluster), 10)}
	}
	return job
}

// checkCachedBackupIsCurrent returns kube.ErrStaleObservation if the cached MetaStoreBackup differs from the one in the
// API server. The cache may still show a backup as unfinished, or as being deleted, after its Job has succeeded
// and is gone. The Job would then run again.
func (r *Reconciler) checkCachedBackupIsCurrent(ctx context.Context, b *v1alpha1.MetaStoreBackup) error {
	latest, err := kube.GetOrNil(ctx, r.APIReader, b, b.Name, &v1alpha1.MetaStoreBackup{})
	if err != nil {
		return err
	}
	if latest == nil || latest.ResourceVersion != b.ResourceVersion {
		return kube.ErrStaleObservation
	}
	return nil
}

// annotationAppliedIndex is the annotation of a backup Job that records the highest Raft applied index of any
// member when the Job was created.
const annotationAppliedIndex = "metastore.io/applied-index"

// maxAppliedIndex returns the highest applied index of any member.
func maxAppliedIndex(c *v1alpha1.MetaStoreCluster) (index int64) {
	for _, m := range c.Status.Members {
		index = max(index, m.AppliedIndex)
	}
	return index
}

func (r *Reconciler) createJob(ctx context.Context, b *v1alpha1.MetaStoreBackup, job *batchv1.Job) error {
	if err := r.checkCachedBackupIsCurrent(ctx, b); err != nil {
		return err
	}
	if err := kube.InheritFromBackupSource(ctx, r.APIReader, job, &b.Spec); err != nil {
		return err
	}
	return staleIfAlreadyExists(r.jobs().Start(ctx, job))
}

// staleIfAlreadyExists returns kube.ErrStaleObservation if err says that an object already exists, which
// means that an earlier reconcile created it and the informer cache has not caught up.
func staleIfAlreadyExists(err error) error {
	if apierrors.IsAlreadyExists(err) && !apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause) {
		return kube.ErrStaleObservation
	}
	return err
}

// firstAttemptStartedAt returns when the backup's first Job was created, or nil if that is unknown. The time
// comes from the API server's clock, so that it can be compared with the creation time of the destination PVC
// to detect a recreated PVC.
func (o *observedBackup) firstAttemptStartedAt() *metav1.Time {
	switch {
	case o.backup.Status.StartedAt != nil:
		return o.backup.Status.StartedAt.DeepCopy()
	case o.backupJob != nil:
		return o.backupJob.CreationTimestamp.DeepCopy()
	case o.origin != nil && o.origin.Outcome != "":
		return o.origin.CreatedAt.DeepCopy()
	}
	return nil
}

// jobContainerImage returns the image of a Job's container, or "" if there is no Job.
func jobContainerImage(j *batchv1.Job) string {
	if j == nil || len(j.Spec.Template.Spec.Containers) == 0 {
		return ""
	}
	return j.Spec.Template.Spec.Containers[0].Image
}
