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

// archiveStatusReport is the result of reconciling the archiver, the pod that continuously stores changes for
// point-in-time recovery. The zero value means that the schedule has no change archive.
type archiveStatusReport struct {
	status *v1alpha1.ChangesStatus
	health backup.ArchiveHealth
	// requeueAfter is the time until the archiver's progress should be polled again, or 0 if no poll is
	// needed.
	requeueAfter time.Duration
}

// newArchiveStatusReport computes status.changes from the archiver's health and progress. progress is nil if
// the archiver has not responded. The status then keeps its previous values, unless the archive's location
// has changed.
func newArchiveStatusReport(
	s *v1alpha1.MetaStoreBackupSchedule, v backup.ArchiveHealth, progress *backup.ArchiverProgress,
) archiveStatusReport {
	if v.State == backup.ArchiveOff {
		return archiveStatusReport{}
	}
	status := v1alpha1.ChangesStatus{Artifact: resources.ArchivePath(s), Location: resources.ArchiveURL(s)}
	old := s.Status.Changes
	relocated := old != nil && old.Location != status.Location && s.Spec.Changes != nil
	if old != nil && !relocated {
		status = *old.DeepCopy()
	}
	if progress != nil {
		status = progress.ApplyToStatus(status, v.State)
	}
	return archiveStatusReport{status: &status, health: v}
}

// writeToScheduleStatus sets status.changes and the ChangesCurrent condition.
func (c archiveStatusReport) writeToScheduleStatus(s *v1alpha1.MetaStoreBackupSchedule, now time.Time) {
	s.Status.Changes = c.status.DeepCopy()
	condition := kube.FalseCondition(c.health.Reason, c.health.Message)
	switch c.health.State {
	case backup.ArchiveOff:
		meta.RemoveStatusCondition(&s.Status.Conditions, v1alpha1.ConditionChangesCurrent)
		return
	case backup.ArchiveCurrent:
		condition = kube.TrueCondition(c.health.Reason, c.health.Message)
	}
	kube.SetCondition(&s.Status.Conditions, s, now, v1alpha1.ConditionChangesCurrent, condition)
}

// emitArchiveEvents emits an event if archiving has become degraded, if the archive has a new gap, or if an
// archive is no longer in use.
func (r *Reconciler) emitArchiveEvents(s, updated *v1alpha1.MetaStoreBackupSchedule, v backup.ArchiveHealth) {
	condition := meta.FindStatusCondition(s.Status.Conditions, v1alpha1.ConditionChangesCurrent)
	alreadyReported := condition != nil && condition.Reason == v.Reason
	if v.State == backup.ArchiveDegraded && !alreadyReported {
		r.EventRecorder.Eventf(s, nil, corev1.EventTypeWarning, v.Reason, v1alpha1.ConditionChangesCurrent, "%s", v.Message)
	}
	before, after := s.Status.Changes, updated.Status.Changes
	hasGap := after != nil && after.LastGap != nil
	sameGap := hasGap && before != nil && after.LastGap.Equal(before.LastGap)
	if hasGap && !sameGap {
		r.EventRecorder.Eventf(s, nil, corev1.EventTypeWarning, "ChangesGap", v1alpha1.ConditionChangesCurrent,
			"The change archive has a gap before %s, and points in the gap cannot be restored; taking an immediate backup",
			after.LastGap.UTC().Format(time.RFC3339))
	}
	if before == nil {
		return
	}
	if after == nil || after.Location != before.Location {
		r.emitArchiveRetainedEvent(s)
	}
}

// onScheduleDeleted emits an event that tells the user where a deleted schedule's change archive remains. The
// event is best effort: a finalizer would guarantee it, but then schedules could not be deleted while the
// operator is down.
func (r *Reconciler) onScheduleDeleted(_ context.Context, e event.DeleteEvent, _ workqueue.TypedRateLimitingInterface[reconcile.Request]) {
	if s, ok := e.Object.(*v1alpha1.MetaStoreBackupSchedule); ok && s.Status.Changes != nil {
		r.emitArchiveRetainedEvent(s)
	}
}

func (r *Reconciler) emitArchiveRetainedEvent(s *v1alpha1.MetaStoreBackupSchedule) {
	r.EventRecorder.Eventf(s, nil, corev1.EventTypeNormal, "ArchiveLeft", string(backup.StopArchiver),
		"The change archive remains in %s; restore from it with source.artifact, or delete it with metastore backup delete",
		s.Status.Changes.Location)
}
