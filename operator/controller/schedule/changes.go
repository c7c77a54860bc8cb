package schedule

import (
	"context"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/plan/backup"
	"metastore.io/metastore/operator/resources"
)

// changesReport is what a pass has found out about the archive of changes. The zero value is for a
// schedule that has none.
type changesReport struct {
	status  *v1alpha1.ChangesStatus
	verdict backup.ChangesVerdict
	// again is the time until the next look; 0 if none is needed.
	again time.Duration
}

// newChangesReport makes the report. progress is nil if the archiver has not answered; then the status
// keeps what it knew, unless the archive has moved.
func newChangesReport(s *v1alpha1.MetaStoreBackupSchedule, v backup.ChangesVerdict, progress *backup.Progress) changesReport {
	if v.State == backup.ChangesOff {
		return changesReport{}
	}
	status := v1alpha1.ChangesStatus{Artifact: resources.ChangesArtifact(s), Location: resources.ChangesLocation(s)}
	if old := s.Status.Changes; old != nil && (old.Location == status.Location || s.Spec.Changes == nil) {
		status = *old.DeepCopy()
	}
	if progress != nil {
		status = progress.Into(status, v.State)
	}
	return changesReport{status: &status, verdict: v}
}

// writeTo sets status.changes and the condition ChangesCurrent.
func (c changesReport) writeTo(s *v1alpha1.MetaStoreBackupSchedule, now time.Time) {
	s.Status.Changes = c.status.DeepCopy()
	condition := kube.False(c.verdict.Reason, c.verdict.Message)
	switch c.verdict.State {
	case backup.ChangesOff:
		meta.RemoveStatusCondition(&s.Status.Conditions, v1alpha1.ConditionChangesCurrent)
		return
	case backup.ChangesCurrent:
		condition = kube.True(c.verdict.Reason, c.verdict.Message)
	}
	kube.SetCondition(&s.Status.Conditions, s, now, v1alpha1.ConditionChangesCurrent, condition)
}

// notifyOfChanges sends events about what is new in a status: changes are hindered, the archive has a
// gap, or an archive is left behind.
func (r *Reconciler) notifyOfChanges(s, updated *v1alpha1.MetaStoreBackupSchedule, v backup.ChangesVerdict) {
	condition := meta.FindStatusCondition(s.Status.Conditions, v1alpha1.ConditionChangesCurrent)
	if v.State == backup.ChangesHindered && (condition == nil || condition.Reason != v.Reason) {
		r.Events.Eventf(s, nil, corev1.EventTypeWarning, v.Reason, v1alpha1.ConditionChangesCurrent, "%s", v.Message)
	}
	was, is := s.Status.Changes, updated.Status.Changes
	if is != nil && is.LastGap != nil && (was == nil || !is.LastGap.Equal(was.LastGap)) {
		r.Events.Eventf(s, nil, corev1.EventTypeWarning, "ChangesGap", v1alpha1.ConditionChangesCurrent,
			"changes before %s were missed, so their moments cannot be restored; a backup is made at once", is.LastGap.UTC().Format(time.RFC3339))
	}
	if was != nil && (is == nil || is.Location != was.Location) {
		r.noteArchiveLeft(s)
	}
}

// noteDeletion says where the archive of a deleted schedule is. A finalizer would make this event
// certain, but then no schedule could be deleted without an operator.
func (r *Reconciler) noteDeletion(_ context.Context, e event.DeleteEvent, _ workqueue.TypedRateLimitingInterface[reconcile.Request]) {
	if s, ok := e.Object.(*v1alpha1.MetaStoreBackupSchedule); ok && s.Status.Changes != nil {
		r.noteArchiveLeft(s)
	}
}

func (r *Reconciler) noteArchiveLeft(s *v1alpha1.MetaStoreBackupSchedule) {
	r.Events.Eventf(s, nil, corev1.EventTypeNormal, "ArchiveLeft", string(backup.StopArchiver),
		"the archive of changes stays in %s; a restore can name it in source.artifact, and metastore backup delete deletes it", s.Status.Changes.Location)
}
