package schedule

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/plan/backup"
	"metastore.io/metastore/operator/resources"
)

// ComputeBackupCurrentCondition computes the BackupCurrent condition, which says whether a schedule's backups
// are up to date, from the schedule and the backups in its namespace. applicable is false if the schedule
// does not expect a backup yet. It returns an error if the schedule is invalid.
func ComputeBackupCurrentCondition(
	s *v1alpha1.MetaStoreBackupSchedule, backups []v1alpha1.MetaStoreBackup, now time.Time,
) (c metav1.Condition, applicable bool, err error) {
	w, err := newScheduleState(s, now)
	if err != nil {
		return metav1.Condition{}, false, err
	}
	w.Backups = backupsCreatedBy(s, backups)
	c, applicable = backupCurrentCondition(w)
	return c, applicable, nil
}

func backupCurrentCondition(w backup.ScheduleState) (c metav1.Condition, applicable bool) {
	switch freshness := backup.CheckFreshness(w); {
	case !freshness.BackupExpected:
		return metav1.Condition{}, false
	case freshness.UpToDate:
		return kube.TrueCondition(freshness.Reason, freshness.Message), true
	default:
		return kube.FalseCondition(freshness.Reason, freshness.Message), true
	}
}

// newScheduleState builds the planner's input from a schedule, without its backups. It returns an error if
// the schedule is invalid.
func newScheduleState(s *v1alpha1.MetaStoreBackupSchedule, now time.Time) (backup.ScheduleState, error) {
	table, err := backup.ParseCronSchedule(s.Spec.Schedule, s.Spec.TimeZone)
	w := backup.ScheduleState{
		Name: s.Name, UID: string(s.UID), Now: now, CreatedAt: s.CreationTimestamp.Time, Cron: table,
		Suspended: s.Spec.Suspend, ReplaceRunningBackup: s.Spec.ConcurrencyPolicy == v1alpha1.BackupReplace,
		// The seconds are capped so that the Duration cannot overflow.
		StartingDeadline:    time.Duration(min(ptr.Deref(s.Spec.StartingDeadlineSeconds, 0), math.MaxInt32)) * time.Second,
		BackupTimeout:       time.Duration(resources.BackupDeadlineSeconds(&s.Spec.Template.Spec.BackupSettings)) * time.Second,
		BackupNowAnnotation: s.Annotations[v1alpha1.AnnotationBackupNow], LastHandledBackupNow: handledBackupNow(s),
	}
	if last := s.Status.LastScheduleTime; last != nil {
		w.LastScheduledAt = last.Time
	}
	if k := s.Spec.Retention; k != nil {
		w.Retention = &backup.RetentionPolicy{
			KeepLast: int(ptr.Deref(k.KeepLast, 0)), KeepDaily: int(ptr.Deref(k.Daily, 0)), KeepWeekly: int(ptr.Deref(k.Weekly, 0)),
			KeepMonthly: int(ptr.Deref(k.Monthly, 0)), MinKeep: int(ptr.Deref(k.MinKeep, 1)),
		}
	}
	return w, err
}

// backupsCreatedBy returns the backups that a schedule has created.
func backupsCreatedBy(s *v1alpha1.MetaStoreBackupSchedule, all []v1alpha1.MetaStoreBackup) []backup.ScheduledBackup {
	var out []backup.ScheduledBackup
	for i := range all {
		b := &all[i]
		if b.Labels[v1alpha1.LabelSchedule] != s.Name || !resources.SameBackupSource(&b.Spec, &s.Spec.Template.Spec) {
			continue
		}
		m := backup.ScheduledBackup{
			Name: b.Name, UID: string(b.UID), CreatedAt: resources.BackupRequestedAt(b).Time, Outcome: kube.BackupOutcome(b),
			Deleting: b.DeletionTimestamp != nil, IsCopy: resources.OriginOfBackupCopy(b) != nil,
			IsArtifactShared: b.Spec.DeletionPolicy == v1alpha1.ArtifactDelete && !resources.OwnsArtifact(b),
		}
		if at, err := time.Parse(time.RFC3339, b.Annotations[v1alpha1.AnnotationScheduledAt]); err == nil {
			m.ScheduledAt = at
		}
		if failed := meta.FindStatusCondition(b.Status.Conditions, v1alpha1.ConditionFailed); failed != nil {
			m.FailureReason = failed.Reason
		}
		if b.Status.Manifest != nil {
			m.ClusterID = b.Status.Manifest.ClusterID
		}
		out = append(out, m)
	}
	return out
}

// reportInvalidSpec writes the status of a schedule whose spec is invalid.
func (r *Reconciler) reportInvalidSpec(
	ctx context.Context, s *v1alpha1.MetaStoreBackupSchedule, changes archiveStatusReport, invalid error,
) error {
	updated := s.DeepCopy()
	changes.writeToScheduleStatus(updated, r.Now())
	updated.Status.ObservedGeneration = s.Generation
	updated.Status.NextScheduleTime = nil
	now := r.Now()
	kube.SetCondition(&updated.Status.Conditions, s, now, v1alpha1.ConditionReady,
		kube.FalseCondition(v1alpha1.ReasonScheduleInvalid, invalid.Error()))
	kube.SetCondition(&updated.Status.Conditions, s, now, v1alpha1.ConditionStalled,
		kube.TrueCondition(v1alpha1.ReasonScheduleInvalid, invalid.Error()))
	return r.patchStatus(ctx, s, updated, changes)
}

// updateStatus computes the status, and writes it if it has changed.
func (r *Reconciler) updateStatus(
	ctx context.Context, s *v1alpha1.MetaStoreBackupSchedule, changes archiveStatusReport, w backup.ScheduleState,
	d backup.ScheduleDecision, actErr error,
) error {
	updated := s.DeepCopy()
	changes.writeToScheduleStatus(updated, w.Now)
	status := &updated.Status
	if actErr == nil {
		status.ObservedGeneration = s.Generation
		status.BackupNow = d.LastHandledBackupNow
		status.LastScheduleTime = timeOrNil(d.LastScheduledAt)
		if status.Changes != nil && d.LastGapBackupName != "" {
			status.Changes.GapBackup = d.LastGapBackupName
		}
	}
	status.NextScheduleTime = timeOrNil(d.RequeueAt)
	status.Active = nil
	for _, m := range w.Backups {
		if m.Outcome == "" && !m.Deleting {
			status.Active = append(status.Active, m.Name)
		}
	}
	slices.Sort(status.Active)
	if err := r.recordLastSuccessfulBackup(ctx, s, status, w.Now); err != nil {
		return err
	}
	set := func(conditionType string, c metav1.Condition) {
		kube.SetCondition(&status.Conditions, s, w.Now, conditionType, c)
	}
	c, applicable := backupCurrentCondition(w)
	switch {
	case actErr != nil:
		set(v1alpha1.ConditionReady,
			kube.FalseCondition(v1alpha1.ReasonActionFailed, fmt.Sprintf("%s; this step failed: %v", d.Message, actErr)))
	case w.Suspended:
		set(v1alpha1.ConditionReady, kube.TrueCondition(v1alpha1.ReasonScheduleSuspended, "Scheduled backups are suspended"))
	// Copy the warning about overdue backups to the Ready condition, whose message kubectl get displays.
	case applicable && c.Status == metav1.ConditionFalse:
		set(v1alpha1.ConditionReady,
			kube.TrueCondition(v1alpha1.ReasonScheduled, c.Message+"; for details, run: kubectl get metastorebackups -n "+s.Namespace))
	case changes.health.State == backup.ArchiveDegraded:
		set(v1alpha1.ConditionReady, kube.TrueCondition(v1alpha1.ReasonScheduled,
			"Backups are running on schedule, but the change archive needs attention: "+changes.health.Message))
	case applicable && c.Reason == v1alpha1.ReasonClusterChanged:
		set(v1alpha1.ConditionReady, kube.TrueCondition(v1alpha1.ReasonScheduled, c.Message))
	default:
		set(v1alpha1.ConditionReady, kube.TrueCondition(v1alpha1.ReasonScheduled, "Backups are running on schedule"))
	}
	meta.RemoveStatusCondition(&status.Conditions, v1alpha1.ConditionStalled)
	if applicable {
		set(v1alpha1.ConditionBackupCurrent, c)
	} else {
		meta.RemoveStatusCondition(&status.Conditions, v1alpha1.ConditionBackupCurrent)
	}
	return r.patchStatus(ctx, s, updated, changes)
}

// recordLastSuccessfulBackup records the newest complete backup in the status, where it remains after the
// backup is deleted. A time in the future comes from a wrong clock, and is discarded because it would hide
// all later backups.
func (r *Reconciler) recordLastSuccessfulBackup(
	ctx context.Context, s *v1alpha1.MetaStoreBackupSchedule, status *v1alpha1.MetaStoreBackupScheduleStatus, now time.Time,
) error {
	list := &v1alpha1.MetaStoreBackupList{}
	if err := r.Client.List(ctx, list, client.InNamespace(s.Namespace), client.MatchingLabels{v1alpha1.LabelSchedule: s.Name}); err != nil {
		return fmt.Errorf("list backups: %w", err)
	}
	if last := status.LastSuccessfulTime; last != nil && last.After(now) {
		status.LastSuccessfulTime = nil
		status.LastSuccessfulBackup = ""
	}
	for i := range list.Items {
		b := &list.Items[i]
		at := b.Status.CompletedAt
		complete := kube.BackupOutcome(b) == backup.OutcomeComplete
		if !complete || !resources.SameBackupSource(&b.Spec, &s.Spec.Template.Spec) || at == nil || at.After(now) {
			continue
		}
		if status.LastSuccessfulTime != nil && !status.LastSuccessfulTime.Before(at) {
			continue
		}
		status.LastSuccessfulTime = at.DeepCopy()
		status.LastSuccessfulBackup = b.Name
	}
	return nil
}

func timeOrNil(t time.Time) *metav1.Time {
	if t.IsZero() {
		return nil
	}
	out := metav1.NewTime(t.Truncate(time.Second))
	return &out
}

// patchStatus writes the status if it has changed, and emits a Warning event for each new problem.
func (r *Reconciler) patchStatus(ctx context.Context, s, updated *v1alpha1.MetaStoreBackupSchedule, changes archiveStatusReport) error {
	setMetrics(updated, changes.health)
	if equality.Semantic.DeepEqual(s.Status, updated.Status) {
		return nil
	}
	r.emitArchiveEvents(s, updated, changes.health)
	for _, t := range []string{v1alpha1.ConditionStalled, v1alpha1.ConditionBackupCurrent} {
		before := meta.FindStatusCondition(s.Status.Conditions, t)
		after := meta.FindStatusCondition(updated.Status.Conditions, t)
		if after == nil {
			continue
		}
		abnormal := (after.Status == metav1.ConditionTrue) == (t == v1alpha1.ConditionStalled)
		isProblem := abnormal || after.Reason == v1alpha1.ReasonClusterChanged
		changed := before == nil || before.Status != after.Status || before.Reason != after.Reason
		if isProblem && changed {
			r.EventRecorder.Eventf(s, nil, corev1.EventTypeWarning, after.Reason, t, "%s", after.Message)
		}
	}
	err := r.Client.Status().Patch(ctx, updated, client.MergeFrom(s), client.FieldOwner(resources.FieldManager))
	return client.IgnoreNotFound(err)
}
