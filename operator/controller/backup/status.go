package backup

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/plan/backup"
	"metastore.io/metastore/operator/resources"
)

// updateStatus writes the backup's status if it has changed. The patch uses optimistic locking, so that a
// reconcile with a stale cache cannot emit the completion event or increment the metrics a second time.
func (r *Reconciler) updateStatus(ctx context.Context, o *observedBackup, d backup.Decision, actErr error) error {
	updated := o.backup.DeepCopy()
	s := &updated.Status
	s.StartedAt = o.firstAttemptStartedAt()
	s.Image = cmp.Or(s.Image, jobContainerImage(o.backupJob))
	s.Artifact = cmp.Or(s.Artifact, resources.ArtifactPathFromJob(o.backupJob), resources.BackupArtifactPath(o.backup))
	if s.Artifact != "" {
		s.Location = resources.ArtifactURL(o.backup.Spec.Destination, s.Artifact)
	}
	if d.Outcome != "" {
		now := metav1.NewTime(o.plannerState.Now.Truncate(time.Second))
		s.CompletedAt = &now
		s.Manifest = d.Manifest
		if o.origin != nil { // a copy must not make the cluster's last backup look recent
			s.CompletedAt = cmp.Or(o.origin.CompletedAt, o.origin.CreatedAt, &now)
		}
	}
	if actErr == nil {
		s.ObservedGeneration = o.backup.Generation
	}
	if kube.IsStaleReadError(actErr) {
		actErr = nil
	}
	o.setConditions(s, d, actErr)
	if equality.Semantic.DeepEqual(o.backup.Status, *s) {
		return nil
	}
	patch := client.MergeFromWithOptions(o.backup, client.MergeFromWithOptimisticLock{})
	if err := r.Client.Status().Patch(ctx, updated, patch, client.FieldOwner(resources.FieldManager)); err != nil {
		return client.IgnoreNotFound(err)
	}
	r.reportStatusChange(o, updated, d)
	return nil
}

// setConditions sets the backup's status conditions. Following the kstatus conventions that GitOps tools
// read, Reconciling and Stalled are present only while true, and never both.
func (o *observedBackup) setConditions(s *v1alpha1.MetaStoreBackupStatus, d backup.Decision, actErr error) {
	set := func(conditionType string, c metav1.Condition) {
		kube.SetCondition(&s.Conditions, o.backup, o.plannerState.Now, conditionType, c)
	}
	reason, message := d.Reason, d.Message
	if actErr != nil {
		reason = v1alpha1.ReasonActionFailed
		message = fmt.Sprintf("%s; this step failed: %v", d.Message, actErr)
	}
	switch {
	case o.plannerState.Outcome != "":
		return // the conditions of a finished backup never change
	case d.Outcome == backup.OutcomeComplete:
		set(v1alpha1.ConditionComplete, kube.TrueCondition(reason, message))
		set(v1alpha1.ConditionReady, kube.TrueCondition(reason, message))
		meta.RemoveStatusCondition(&s.Conditions, v1alpha1.ConditionReconciling)
		meta.RemoveStatusCondition(&s.Conditions, v1alpha1.ConditionStalled)
		return
	case d.Outcome == backup.OutcomeFailed:
		set(v1alpha1.ConditionFailed, kube.TrueCondition(reason, message))
		set(v1alpha1.ConditionReady, kube.FalseCondition(reason, message))
		set(v1alpha1.ConditionStalled, kube.TrueCondition(reason, message))
		meta.RemoveStatusCondition(&s.Conditions, v1alpha1.ConditionReconciling)
		return
	}
	set(v1alpha1.ConditionReady, kube.FalseCondition(reason, message))
	present, absent := v1alpha1.ConditionReconciling, v1alpha1.ConditionStalled
	if h := o.plannerState.WaitReason; h != nil && h.NeedsUserAction && d.Reason == h.Reason {
		// Report Stalled instead of Reconciling, because the backup cannot start until the user fixes
		// something.
		present, absent = absent, present
	}
	set(present, kube.TrueCondition(reason, message))
	meta.RemoveStatusCondition(&s.Conditions, absent)
}

// reportStatusChange updates the metrics when a backup finishes, and emits an event when the reason of its
// Ready condition changes. The event is skipped if this reconcile executed an action, which emits its own
// event.
func (r *Reconciler) reportStatusChange(o *observedBackup, updated *v1alpha1.MetaStoreBackup, d backup.Decision) {
	before := meta.FindStatusCondition(o.backup.Status.Conditions, v1alpha1.ConditionReady)
	after := meta.FindStatusCondition(updated.Status.Conditions, v1alpha1.ConditionReady)
	if d.Action == backup.NoAction && kube.HasNewReason(before, after) && after.Reason != v1alpha1.ReasonBackupRunning {
		r.EventRecorder.Eventf(updated, nil, eventType(d.EmitWarningEvent), after.Reason, "Backup", "%s", after.Message)
	}
	if d.Outcome != "" && o.origin == nil {
		recordOutcomeMetrics(updated, d.Outcome)
	}
}
