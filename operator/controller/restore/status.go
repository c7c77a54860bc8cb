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
func (r *Reconciler) updateStatus(ctx context.Context, o *observation, d restore.Decision, actErr error) error {
	if o.state.Finished || d.Step == "" {
		return nil
	}
	if kube.IsStale(actErr) || apierrors.IsAlreadyExists(actErr) {
		actErr = nil // the next reconcile retries
	}
	updated := o.restore.DeepCopy()
	s := &updated.Status
	now := metav1.NewTime(o.state.Now.Truncate(1e9))
	s.ObservedGeneration = o.restore.Generation
	if s.StartedAt == nil {
		s.StartedAt = &now
	}
	s.Steps = advanceSteps(s.Steps, d.Step, now)
	if o.manifest != nil {
		s.Manifest = o.manifest
	}
	s.RestoredUntil = o.recoveryPoint
	for _, filled := range []restore.Task{restore.RestoreVolume, restore.Load} {
		if job := o.state.Jobs[filled]; job.Revision > 0 {
			s.Revision = job.Revision
		}
	}
	if d.Outcome != restore.InProgress {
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
	r.notify(o, updated)
	return nil
}

// advanceStatusSteps appends the named step and completes the previous one, unless the step is already
// listed.
func advanceSteps(steps []v1alpha1.RestoreStep, name v1alpha1.RestoreStepName, now metav1.Time) []v1alpha1.RestoreStep {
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

// setConditions follows the kstatus conventions: Reconciling and Stalled are present only while true.
func (o *observation) setConditions(s *v1alpha1.MetaStoreRestoreStatus, d restore.Decision, actErr error) {
	set := func(conditionType string, c metav1.Condition) {
		kube.SetCondition(&s.Conditions, o.restore, o.state.Now, conditionType, c)
	}
	reason, message := d.Reason, d.Message
	if actErr != nil {
		reason, message = "ActionFailed", fmt.Sprintf("%s; this step failed: %v", d.Message, actErr)
	}
	stalled := d.Outcome == restore.Failed || d.Overdue(o.state.Now) || apierrors.IsInvalid(actErr) || apierrors.IsForbidden(actErr)
	ready := kube.False(reason, message)
	if d.Outcome == restore.Complete {
		ready = kube.True(reason, message)
	}
	set(v1alpha1.ConditionReady, ready)
	if d.Outcome != restore.InProgress {
		set(string(d.Outcome), kube.True(reason, message))
	}
	if d.Outcome == restore.InProgress && !stalled {
		set(v1alpha1.ConditionReconciling, kube.True(reason, message))
	} else { // kstatus treats an object with both conditions as in progress
		meta.RemoveStatusCondition(&s.Conditions, v1alpha1.ConditionReconciling)
	}
	if stalled {
		set(v1alpha1.ConditionStalled, kube.True(reason, message))
	} else {
		meta.RemoveStatusCondition(&s.Conditions, v1alpha1.ConditionStalled)
	}
}

// emitStatusEvents emits an event when a restore completes, and a Warning event when it becomes stalled.
func (r *Reconciler) notify(o *observation, updated *v1alpha1.MetaStoreRestore) {
	ready := meta.FindStatusCondition(updated.Status.Conditions, v1alpha1.ConditionReady)
	before, after := meta.FindStatusCondition(o.restore.Status.Conditions, v1alpha1.ConditionStalled), meta.FindStatusCondition(updated.Status.Conditions, v1alpha1.ConditionStalled)
	switch {
	case after != nil && (before == nil || before.Reason != after.Reason):
		r.Events.Eventf(o.restore, nil, corev1.EventTypeWarning, after.Reason, "Stalled", "%s", after.Message)
	case ready.Status == metav1.ConditionTrue:
		r.Events.Eventf(o.restore, nil, corev1.EventTypeNormal, ready.Reason, "Complete", "%s", ready.Message)
	}
}
