package restore

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/plan/restore"
	"metastore.io/metastore/operator/resources"
)

// updateStatus writes the status if it has changed. The status of a finished restore never changes.
func (r *Reconciler) updateStatus(ctx context.Context, o *observedRestore, d restore.Decision, actErr error) error {
	if o.plannerState.Finished || d.StatusStep == "" {
		return nil
	}
	if kube.IsStaleReadError(actErr) || apierrors.IsAlreadyExists(actErr) {
		// Do not report an error that comes from a stale observation; the next reconcile retries the action.
		actErr = nil
	}
	updated := o.restore.DeepCopy()
	s := &updated.Status
	now := metav1.NewTime(o.plannerState.Now.Truncate(1e9))
	s.ObservedGeneration = o.restore.Generation
	if s.StartedAt == nil {
		s.StartedAt = &now
	}
	s.Steps = appendRestoreStatusStep(s.Steps, d.StatusStep, now)
	if o.manifest != nil {
		s.Manifest = o.manifest
	}
	s.RestoredUntil = o.recoveryPoint
	for _, filled := range []restore.JobKind{restore.RestoreVolumeJob, restore.LoadKeyspaceJob} {
		if job := o.plannerState.JobsByKind[filled]; job.DataRevision > 0 {
			s.Revision = job.DataRevision
		}
	}
	if d.Outcome != restore.OutcomeInProgress {
		s.CompletedAt = &now
		s.Steps[len(s.Steps)-1].CompletedAt = &now
	}
	o.setConditions(s, d, actErr)
	if equality.Semantic.DeepEqual(o.restore.Status, *s) {
		return nil
	}
	if err := r.Client.Status().Patch(ctx, updated, client.MergeFrom(o.restore), client.FieldOwner(resources.FieldManager)); err != nil {
		return client.IgnoreNotFound(err)
	}
	r.emitStatusEvents(o, updated)
	return nil
}

// appendRestoreStatusStep appends the named step to status.steps and marks the previous step as completed, unless
// the named step is already listed.
func appendRestoreStatusStep(steps []v1alpha1.RestoreStep, name v1alpha1.RestoreStepName, now metav1.Time) []v1alpha1.RestoreStep {
	for i := range steps {
		if steps[i].Name == name {
			return steps
		}
	}
	if n := len(steps); n > 0 && steps[n-1].CompletedAt == nil {
		steps[n-1].CompletedAt = &now
	}
	return append(steps, v1alpha1.RestoreStep{Name: name, StartedAt: now})
}

// setConditions sets the restore's status conditions. Following the kstatus conventions that GitOps tools
// read, Reconciling and Stalled are present only while true.
func (o *observedRestore) setConditions(s *v1alpha1.MetaStoreRestoreStatus, d restore.Decision, actErr error) {
	set := func(conditionType string, c metav1.Condition) {
		kube.SetCondition(&s.Conditions, o.restore, o.plannerState.Now, conditionType, c)
	}
	reason, message := d.Reason, d.Message
	if actErr != nil {
		reason = v1alpha1.ReasonActionFailed
		message = fmt.Sprintf("%s; this step failed: %v", d.Message, actErr)
	}
	failed := d.Outcome == restore.OutcomeFailed && !d.IsSkipped()
	rejected := apierrors.IsInvalid(actErr) || apierrors.IsForbidden(actErr)
	stalled := failed || d.IsWaitOverdue(o.plannerState.Now) || rejected
	ready := kube.FalseCondition(reason, message)
	if d.Outcome == restore.OutcomeComplete || d.IsSkipped() {
		ready = kube.TrueCondition(reason, message)
	}
	set(v1alpha1.ConditionReady, ready)
	if d.Outcome != restore.OutcomeInProgress {
		set(string(d.Outcome), kube.TrueCondition(reason, message))
	}
	if d.Outcome == restore.OutcomeInProgress && !stalled {
		set(v1alpha1.ConditionReconciling, kube.TrueCondition(reason, message))
	} else { // remove Reconciling, because kstatus would treat an object that is both Stalled and Reconciling as in progress
		meta.RemoveStatusCondition(&s.Conditions, v1alpha1.ConditionReconciling)
	}
	if stalled {
		set(v1alpha1.ConditionStalled, kube.TrueCondition(reason, message))
	} else {
		meta.RemoveStatusCondition(&s.Conditions, v1alpha1.ConditionStalled)
	}
}

// emitStatusEvents emits an event when a restore completes, and a Warning event when it becomes stalled.
func (r *Reconciler) emitStatusEvents(o *observedRestore, updated *v1alpha1.MetaStoreRestore) {
	ready := meta.FindStatusCondition(updated.Status.Conditions, v1alpha1.ConditionReady)
	before := meta.FindStatusCondition(o.restore.Status.Conditions, v1alpha1.ConditionStalled)
	after := meta.FindStatusCondition(updated.Status.Conditions, v1alpha1.ConditionStalled)
	switch {
	case kube.HasNewReason(before, after):
		r.EventRecorder.Eventf(o.restore, nil, corev1.EventTypeWarning, after.Reason, "Stalled", "%s", after.Message)
	case ready.Status == metav1.ConditionTrue:
		r.EventRecorder.Eventf(o.restore, nil, corev1.EventTypeNormal, ready.Reason, "Complete", "%s", ready.Message)
	}
}
