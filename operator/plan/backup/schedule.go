package backup

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"

	"metastore.io/metastore/api/v1alpha1"
)

// ScheduleState is the observed state that NextForSchedule uses to plan the next step for a backup schedule.
type ScheduleState struct {
	Name, UID      string
	Now, CreatedAt time.Time
	Cron           CronSchedule
	Suspended      bool
	// ReplaceRunningBackup is true if a backup that is still running is deleted when the next one is due. If
	// it is false, the next backup waits for the running one to finish.
	ReplaceRunningBackup bool
	// StartingDeadline is how late a backup may start, or 0 for no limit.
	StartingDeadline time.Duration
	// BackupTimeout is how long each backup may take.
	BackupTimeout time.Duration
	// LastScheduledAt is the scheduled time of the last backup, according to the status.
	LastScheduledAt time.Time
	// BackupNowAnnotation is the value of the annotation that requests an immediate backup.
	// LastHandledBackupNow is the last value of that annotation for which a backup was created.
	BackupNowAnnotation, LastHandledBackupNow string
	// LastArchiveGapAt is when the change archive last missed changes (a gap), or zero if it never has.
	LastArchiveGapAt time.Time
	// LastGapBackupName is the name of the last extra backup that was created because of a gap in the change
	// archive.
	LastGapBackupName string
	// Retention selects the complete backups to keep. If it is nil, all of them are kept.
	Retention *RetentionPolicy
	// Backups are the existing backups that the schedule has created.
	Backups []ScheduledBackup
}

// ScheduledBackup is a backup that a schedule has created.
type ScheduledBackup struct {
	Name, UID string
	CreatedAt time.Time
	// ScheduledAt is the backup's scheduled time, or zero for an on-demand backup.
	ScheduledAt time.Time
	Outcome     Outcome
	// FailureReason is the condition reason that says why the backup failed.
	FailureReason string
	Deleting      bool
	// ClusterID identifies the cluster that a complete backup was taken from. A cluster that is recreated
	// under the same name has a different ID.
	ClusterID string
	// NeededByRestore is true if an unfinished restore still needs the backup.
	NeededByRestore bool
	// IsCopy is true if the backup was recreated from another one. CreatedAt is then that of the original.
	IsCopy bool
	// IsArtifactShared is true for a copy that may not delete its artifact although its deletionPolicy says so.
	// Retention keeps such a backup, because pruning it would orphan the artifact.
	IsArtifactShared bool
}

// timestampForRetention returns the timestamp that the retention rules use for the backup: its scheduled time, or its
// creation time for an on-demand backup.
func (m ScheduledBackup) timestampForRetention() time.Time {
	if m.ScheduledAt.IsZero() {
		return m.CreatedAt
	}
	return m.ScheduledAt
}

func (m ScheduledBackup) isRunning() bool { return m.Outcome == "" && !m.Deleting && !m.IsCopy }

// RetentionPolicy selects the complete backups to keep; see v1alpha1.BackupRetention.
type RetentionPolicy struct {
	KeepLast, KeepDaily, KeepWeekly, KeepMonthly, MinKeep int
}

// maxFailedBackups is how many failed backups a schedule keeps.
const maxFailedBackups = 3

// ScheduleAction is a step that the controller takes for a schedule.
type ScheduleAction string

const (
	// CreateBackup creates the backup named by ScheduleDecision.BackupName.
	CreateBackup ScheduleAction = "MakeBackup"
	// RemoveBackup deletes the backup named by ScheduleDecision.BackupName.
	RemoveBackup ScheduleAction = "RemoveBackup"
)

// ScheduleDecision is the next step for a backup schedule, as returned by NextForSchedule.
type ScheduleDecision struct {
	// Action is empty if there is nothing to do before RequeueAt.
	Action ScheduleAction
	// BackupName is the backup to create or delete. BackupUID identifies the backup to delete, because names
	// can be reused.
	BackupName, BackupUID string
	// ScheduledAt is the scheduled time of the backup to create, or zero for an on-demand backup.
	ScheduledAt     time.Time
	Reason, Message string
	// LastScheduledAt, LastHandledBackupNow and LastGapBackupName are the new values of the schedule's status
	// fields. The controller writes them once Action has succeeded.
	LastScheduledAt                         time.Time
	LastHandledBackupNow, LastGapBackupName string
	// RequeueAt is the latest time for the next reconcile. If it is zero, the next reconcile happens only
	// when a watched object changes.
	RequeueAt time.Time
}

// NextForSchedule returns the next step for a MetaStoreBackupSchedule.
func NextForSchedule(w ScheduleState) ScheduleDecision {
	d := ScheduleDecision{
		LastScheduledAt: w.lastScheduledTime(), LastHandledBackupNow: w.LastHandledBackupNow, LastGapBackupName: w.LastGapBackupName,
	}
	if !w.Suspended {
		d.RequeueAt = w.Cron.Next(w.Now)
	}
	if w.BackupNowAnnotation != "" && w.BackupNowAnnotation != w.LastHandledBackupNow {
		// The name depends on the UID, so that a recreated schedule does not take the name of a backup that is about
		// to be recreated too. Older operators omitted the UID.
		name := w.Name + "-now-" + shortHash(w.BackupNowAnnotation+w.UID)
		if !w.hasBackup(name) && !w.hasBackup(w.Name+"-now-"+shortHash(w.BackupNowAnnotation)) {
			if d = w.planBackupCreation(d, name, "BackupNow", "An on-demand backup was requested"); d.Action == CreateBackup {
				d.LastHandledBackupNow = w.BackupNowAnnotation
			}
			return d
		}
		d.LastHandledBackupNow = w.BackupNowAnnotation
	}
	if due := w.pendingScheduledTime(); !due.IsZero() {
		if name := w.backupNameAt(due); !w.hasBackup(name) {
			if d = w.planBackupCreation(d, name, v1alpha1.ReasonScheduled,
				fmt.Sprintf("A backup was scheduled for %s", due.Format(time.RFC3339))); d.Action == CreateBackup {
				d.ScheduledAt = due
				d.LastScheduledAt = due
			}
			return d
		}
		d.LastScheduledAt = due
	}
	if m, why := w.nextBackupToPrune(); m != nil {
		d.Action = RemoveBackup
		d.BackupName = m.Name
		d.BackupUID = m.UID
		d.Reason = "Retention"
		d.Message = why
		return d
	}
	return w.planBackupAfterArchiveGap(d)
}

// planBackupAfterArchiveGap creates an extra backup after the change archive has missed some changes. It
// never replaces a running backup, because gaps can occur faster than backups finish.
func (w ScheduleState) planBackupAfterArchiveGap(d ScheduleDecision) ScheduleDecision {
	name := w.archiveGapBackupName()
	if name == "" || name == w.LastGapBackupName {
		return d
	}
	if !w.hasBackup(name) {
		w.ReplaceRunningBackup = false
		if d = w.planBackupCreation(d, name, "Gap",
			"The change archive has a gap, so an immediate backup is needed"); d.Action != CreateBackup {
			return d
		}
	}
	d.LastGapBackupName = name
	return d
}

// lastScheduledTime returns the latest scheduled time for which a backup was created, taken from the
// schedule's status and the existing backups. Future times are ignored: they come from a wrong clock, and
// would stall the schedule.
func (w *ScheduleState) lastScheduledTime() time.Time {
	var last time.Time
	note := func(t time.Time) {
		if t.After(last) && !t.After(w.Now) {
			last = t
		}
	}
	note(w.LastScheduledAt)
	for _, m := range w.Backups {
		note(m.ScheduledAt)
	}
	return last
}

// pendingScheduledTime returns the latest scheduled time for which no backup has been created, or zero if
// there is none. Earlier missed times are skipped.
func (w *ScheduleState) pendingScheduledTime() time.Time {
	if w.Suspended {
		return time.Time{}
	}
	after := w.CreatedAt
	if last := w.lastScheduledTime(); last.After(after) {
		after = last
	}
	if w.StartingDeadline > 0 && w.Now.Add(-w.StartingDeadline).After(after) {
		after = w.Now.Add(-w.StartingDeadline)
	}
	return w.Cron.LatestTimeBetween(after, w.Now)
}

// backupNameAt returns the name of the backup for a scheduled time. The name is deterministic, so that a
// retry does not create a second backup.
func (w *ScheduleState) backupNameAt(due time.Time) string {
	return w.Name + "-" + due.UTC().Format("200601021504")
}

// archiveGapBackupNameInfix marks the name of a backup that was created because of a gap in the change archive:
// "<schedule>-gap-<time>".
const archiveGapBackupNameInfix = "-gap-"

// archiveGapBackupName returns the name of the backup to create after the last gap in the change archive, or "" if
// there was no gap.
func (w *ScheduleState) archiveGapBackupName() string {
	if w.LastArchiveGapAt.IsZero() {
		return ""
	}
	return w.Name + archiveGapBackupNameInfix + w.LastArchiveGapAt.UTC().Format("20060102150405")
}

func shortHash(value string) string {
	sum := sha256.Sum256([]byte(value))
	return hex.EncodeToString(sum[:4])
}

func (w *ScheduleState) hasBackup(name string) bool {
	return slices.ContainsFunc(w.Backups, func(m ScheduledBackup) bool { return m.Name == name })
}

// planBackupCreation returns the decision to create the named backup. If another backup of the schedule is
// still running, the decision is instead to wait for it or to delete it, depending on ReplaceRunningBackup.
func (w *ScheduleState) planBackupCreation(d ScheduleDecision, name, reason, why string) ScheduleDecision {
	for _, m := range w.Backups {
		switch {
		case !m.isRunning():
		case w.ReplaceRunningBackup:
			d.Action = RemoveBackup
			d.BackupName = m.Name
			d.BackupUID = m.UID
			d.Reason = "Replaced"
			d.Message = fmt.Sprintf("%s; replacing backup %s, which is still running", why, m.Name)
			return d
		default:
			d.Reason = "Forbidden"
			d.Message = fmt.Sprintf("%s; waiting for backup %s to finish", why, m.Name)
			return d
		}
	}
	d.Action = CreateBackup
	d.BackupName = name
	d.Reason = reason
	d.Message = why
	return d
}

// nextBackupToPrune returns the oldest backup that retention does not keep, and the reason. It returns nil if
// there is none.
func (w *ScheduleState) nextBackupToPrune() (*ScheduledBackup, string) {
	complete := w.backupsNotInFuture(OutcomeComplete)
	failedBackups := w.backupsNotInFuture(OutcomeFailed)
	if len(failedBackups) > maxFailedBackups {
		return &failedBackups[len(failedBackups)-1],
			fmt.Sprintf("Deleting the backup, because only the last %d failed backups are kept", maxFailedBackups)
	}
	if w.Retention == nil {
		return nil, ""
	}
	keep := w.retainedBackupNames(complete)
	for _, m := range slices.Backward(complete) {
		if !keep[m.Name] && !m.NeededByRestore && !m.IsArtifactShared {
			return &m, "Deleting the backup, because no retention rule keeps it"
		}
	}
	return nil, ""
}

// backupsNotInFuture returns the backups with the given outcome, newest first. It leaves out backups with a
// future timestamp, which come from a wrong clock. Otherwise retention would treat every new backup as older
// than those, and prune it.
func (w *ScheduleState) backupsNotInFuture(o Outcome) []ScheduledBackup {
	return slices.DeleteFunc(w.backupsNewestFirst(o), func(m ScheduledBackup) bool { return m.timestampForRetention().After(w.Now) })
}

func (w *ScheduleState) backupsNewestFirst(o Outcome) []ScheduledBackup {
	var out []ScheduledBackup
	for _, m := range w.Backups {
		if m.Outcome == o && !m.Deleting {
			out = append(out, m)
		}
	}
	slices.SortFunc(out, func(a, b ScheduledBackup) int {
		if c := b.timestampForRetention().Compare(a.timestampForRetention()); c != 0 {
			return c
		}
		return strings.Compare(b.Name, a.Name)
	})
	return out
}

// maxClusterIDsInRetention limits how many cluster IDs retention keeps a backup for. A cluster that is
// recreated under the same name gets a new ID, and retention keeps the newest backup for each of the most
// recent IDs.
const maxClusterIDsInRetention = 4

// retainedBackupNames returns the names of the backups that the retention policy keeps. The complete slice
// must be sorted newest first.
//
// The newest backup for each recent cluster ID is always kept. If a cluster was lost and recreated under the
// same name, that backup is the only copy of the lost cluster's data.
func (w *ScheduleState) retainedBackupNames(complete []ScheduledBackup) map[string]bool {
	r := w.Retention
	keep := map[string]bool{}
	last := newestPerCluster(complete)
	for _, m := range last[:min(len(last), maxClusterIDsInRetention)] {
		keep[m.Name] = true
	}
	// Ignore the extra backups taken after gaps in the change archive. They can be frequent, and must not
	// cause older backups to be pruned.
	planned := slices.DeleteFunc(slices.Clone(complete), func(m ScheduledBackup) bool {
		return strings.HasPrefix(m.Name, w.Name+archiveGapBackupNameInfix)
	})
	for _, newest := range [][]ScheduledBackup{complete, planned} {
		for _, m := range newest[:min(len(newest), max(1, r.KeepLast, r.MinKeep))] {
			keep[m.Name] = true
		}
	}
	for _, rule := range []struct {
		count  int
		period func(time.Time) string
	}{{r.KeepDaily, w.Cron.dayKey}, {r.KeepWeekly, w.Cron.weekKey}, {r.KeepMonthly, w.Cron.monthKey}} {
		seen := map[string]bool{}
		for _, m := range complete {
			period := rule.period(m.timestampForRetention())
			if !seen[period] && len(seen) < rule.count {
				seen[period] = true
				keep[m.Name] = true
			}
		}
	}
	return keep
}

// newestPerCluster returns the newest backup for each cluster ID. complete must be sorted newest first.
func newestPerCluster(complete []ScheduledBackup) []ScheduledBackup {
	var out []ScheduledBackup
	for _, m := range complete {
		if !slices.ContainsFunc(out, func(o ScheduledBackup) bool { return o.ClusterID == m.ClusterID }) {
			out = append(out, m)
		}
	}
	return out
}

// Freshness describes whether the newest complete backup is as recent as the schedule requires. A scheduled
// backup does not count as missing until its deadline has passed.
type Freshness struct {
	// BackupExpected is false if the schedule is suspended or its first scheduled time has not come yet.
	// UpToDate is true if the newest complete backup is as recent as the schedule requires.
	BackupExpected, UpToDate bool
	Reason, Message          string
}

// CheckFreshness evaluates whether the backups of a schedule are up to date.
func CheckFreshness(w ScheduleState) Freshness {
	if w.Suspended {
		return Freshness{Reason: v1alpha1.ReasonScheduleSuspended, Message: fmt.Sprintf("Schedule %s is suspended", w.Name)}
	}
	complete := w.backupsNotInFuture(OutcomeComplete)
	due := w.Cron.LatestTimeBetween(w.CreatedAt, w.Now)
	dueBackupMissing := len(complete) == 0 || complete[0].timestampForRetention().Before(due)
	if !due.IsZero() && w.Now.Before(due.Add(w.BackupTimeout)) && dueBackupMissing {
		// The latest scheduled backup still has time to finish, so check the previous one.
		due = w.Cron.LatestTimeBetween(w.CreatedAt, due.Add(-time.Second))
	}
	last := newestPerCluster(complete)
	switch {
	case len(last) > 1 && !last[0].timestampForRetention().Before(due) && w.Retention != nil:
		return Freshness{BackupExpected: true, UpToDate: true, Reason: v1alpha1.ReasonClusterChanged, Message: fmt.Sprintf(
			"Backup %s of schedule %s is complete; backup %s is the last one from before the cluster was recreated or restored, and is "+
				"kept until you delete it",
			last[0].Name, w.Name, last[1].Name)}
	case len(complete) > 0 && !complete[0].timestampForRetention().Before(due):
		return Freshness{
			BackupExpected: true, UpToDate: true, Reason: v1alpha1.ReasonBackupCurrent,
			Message: fmt.Sprintf("Backup %s of schedule %s is complete", complete[0].Name, w.Name),
		}
	case due.IsZero():
		return Freshness{Reason: "NotDueYet", Message: fmt.Sprintf("No backup of schedule %s is due yet", w.Name)}
	}
	c := Freshness{
		BackupExpected: true, Reason: v1alpha1.ReasonScheduledBackupMissing,
		Message: fmt.Sprintf("Schedule %s has not completed the backup that was due at %s", w.Name, due.UTC().Format(time.RFC3339)),
	}
	if failedBackups := w.backupsNotInFuture(OutcomeFailed); len(failedBackups) > 0 &&
		!failedBackups[0].timestampForRetention().Before(due) {
		c.Reason = v1alpha1.ReasonScheduledBackupFailed
		c.Message += fmt.Sprintf("; backup %s failed: %s", failedBackups[0].Name, failedBackups[0].FailureReason)
	}
	return c
}
