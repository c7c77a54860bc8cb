package backup

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"
)

// ScheduleState is the observed state from which NextForSchedule decides.
type ScheduleWorld struct {
	Name           string
	Now, CreatedAt time.Time
	Table          Timetable
	Suspended      bool
	// Replace is true if a running backup is deleted when the next one is due. Otherwise the next one waits.
	Replace bool
	// StartingDeadline is how late a backup may start, or 0 for no limit.
	StartingDeadline time.Duration
	// Deadline is how long each backup may take.
	Deadline time.Duration
	// LastScheduled is the scheduled time of the last backup, according to the status.
	LastScheduled time.Time
	// BackupNow is the value of the annotation that requests an immediate backup.
	// HandledBackupNow is the last value that the operator has handled.
	BackupNow, HandledBackupNow string
	// LastGap is the time of the last gap in the change archive, or zero if there was none. GapBackup names
	// the last backup that was created because of a gap.
	LastGap   time.Time
	GapBackup string
	// Retention is nil if every complete backup is kept.
	Retention *Retention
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
	// Reason is the failure reason of a failed backup.
	Reason   string
	Deleting bool
	// ClusterID identifies the cluster that a complete backup was taken from. A cluster that is recreated
	// under the same name has a different ID.
	ClusterID string
	// InUse is true if an unfinished restore still needs the backup.
	InUse bool
}

// effectiveTime returns the time by which retention orders the backup.
func (m ScheduledBackup) at() time.Time {
	if m.ScheduledAt.IsZero() {
		return m.CreatedAt
	}
	return m.ScheduledAt
}

func (m ScheduledBackup) running() bool { return m.Outcome == "" && !m.Deleting }

// Retention selects the complete backups to keep; see v1alpha1.BackupRetention.
type Retention struct {
	KeepLast, Daily, Weekly, Monthly, MinKeep int
}

// maxFailedBackups is how many failed backups a schedule keeps.
const keepFailed = 3

// ScheduleAction is a step that the controller takes for a schedule.
type ScheduleAction string

const (
	// CreateBackup creates the backup named by ScheduleDecision.Name.
	MakeBackup ScheduleAction = "MakeBackup"
	// RemoveBackup deletes the backup named by ScheduleDecision.Name.
	RemoveBackup ScheduleAction = "RemoveBackup"
)

// ScheduleDecision is the result of NextForSchedule.
type ScheduleDecision struct {
	// Action is empty if there is nothing to do before RequeueAt.
	Action ScheduleAction
	// Name is the backup to create or delete. UID identifies the backup to delete, because names can be
	// reused.
	Name, UID string
	// ScheduledAt is the scheduled time of the backup to create, or zero for an on-demand backup.
	Due             time.Time
	Reason, Message string
	// LastScheduled, HandledBackupNow and GapBackup must be written to the status once the step has
	// succeeded.
	LastScheduled               time.Time
	HandledBackupNow, GapBackup string
	// RequeueAt is the latest time for the next reconcile. If it is zero, only a change triggers one.
	Wake time.Time
}

// NextForSchedule returns the next step for a MetaStoreBackupSchedule.
func NextOfSchedule(w ScheduleWorld) ScheduleDecision {
	d := ScheduleDecision{LastScheduled: w.lastScheduled(), HandledBackupNow: w.HandledBackupNow, GapBackup: w.GapBackup}
	if !w.Suspended {
		d.Wake = w.Table.Next(w.Now)
	}
	if w.BackupNow != "" && w.BackupNow != w.HandledBackupNow {
		name := fmt.Sprintf("%s-now-%s", w.Name, hashed(w.BackupNow))
		if !w.has(name) {
			if d = w.start(d, name, "BackupNow", "An on-demand backup was requested"); d.Action == MakeBackup {
				d.HandledBackupNow = w.BackupNow
			}
			return d
		}
		d.HandledBackupNow = w.BackupNow
	}
	if due := w.due(); !due.IsZero() {
		if name := w.nameAt(due); !w.has(name) {
			if d = w.start(d, name, "Scheduled", fmt.Sprintf("A backup was scheduled for %s", due.Format(time.RFC3339))); d.Action == MakeBackup {
				d.Due, d.LastScheduled = due, due
			}
			return d
		}
		d.LastScheduled = due
	}
	if m, why := w.superfluous(); m != nil {
		d.Action, d.Name, d.UID, d.Reason, d.Message = RemoveBackup, m.Name, m.UID, "Retention", why
		return d
	}
	return w.afterGap(d)
}

// planGapBackup creates a backup for the last gap in the change archive. Gaps can occur faster than backups
// finish, so this step has the lowest priority and never replaces a running backup.
func (w ScheduleWorld) afterGap(d ScheduleDecision) ScheduleDecision {
	name := w.nameAfterGap()
	if name == "" || name == w.GapBackup {
		return d
	}
	if !w.has(name) {
		w.Replace = false
		if d = w.start(d, name, "Gap", "The change archive has a gap, so an immediate backup is needed"); d.Action != MakeBackup {
			return d
		}
	}
	d.GapBackup = name
	return d
}

// lastScheduled returns the scheduled time of the newest backup, according to the status and the backups
// themselves. Times in the future come from a wrong clock, and are ignored because they would stall the
// schedule.
func (w *ScheduleWorld) lastScheduled() time.Time {
	var last time.Time
	note := func(t time.Time) {
		if t.After(last) && !t.After(w.Now) {
			last = t
		}
	}
	note(w.LastScheduled)
	for _, m := range w.Backups {
		note(m.ScheduledAt)
	}
	return last
}

// pendingTime returns the latest scheduled time for which no backup has been created, or zero if there is
// none. Earlier missed times are skipped.
func (w *ScheduleWorld) due() time.Time {
	if w.Suspended {
		return time.Time{}
	}
	after := w.CreatedAt
	if last := w.lastScheduled(); last.After(after) {
		after = last
	}
	if w.StartingDeadline > 0 && w.Now.Add(-w.StartingDeadline).After(after) {
		after = w.Now.Add(-w.StartingDeadline)
	}
	return w.Table.Latest(after, w.Now)
}

// nameAt returns the name of the backup for a scheduled time. The name is deterministic, so that a retry does
// not create a second backup.
func (w *ScheduleWorld) nameAt(due time.Time) string {
	return w.Name + "-" + due.UTC().Format("200601021504")
}

// gapInfix follows the schedule's name in the name of a backup that was created because of a gap.
const gapMark = "-gap-"

// gapBackupName returns the name of the backup for the last gap, or "" if there was no gap.
func (w *ScheduleWorld) nameAfterGap() string {
	if w.LastGap.IsZero() {
		return ""
	}
	return w.Name + gapMark + w.LastGap.UTC().Format("20060102150405")
}

func hashed(word string) string {
	sum := sha256.Sum256([]byte(word))
	return hex.EncodeToString(sum[:4])
}

func (w *ScheduleWorld) has(name string) bool {
	return slices.ContainsFunc(w.Backups, func(m ScheduledBackup) bool { return m.Name == name })
}

// start creates a backup once no other backup of the schedule is running.
func (w *ScheduleWorld) start(d ScheduleDecision, name, reason, why string) ScheduleDecision {
	for _, m := range w.Backups {
		switch {
		case !m.running():
		case w.Replace:
			d.Action, d.Name, d.UID, d.Reason, d.Message = RemoveBackup, m.Name, m.UID, "Replaced", fmt.Sprintf("%s; replacing backup %s, which is still running", why, m.Name)
			return d
		default:
			d.Reason, d.Message = "Forbidden", fmt.Sprintf("%s; waiting for backup %s to finish", why, m.Name)
			return d
		}
	}
	d.Action, d.Name, d.Reason, d.Message = MakeBackup, name, reason, why
	return d
}

// nextToPrune returns the oldest backup that retention does not keep, and the reason. It returns nil if there
// is none.
func (w *ScheduleWorld) superfluous() (*ScheduledBackup, string) {
	complete, broken := w.past(Complete), w.past(Failed)
	if len(broken) > keepFailed {
		return &broken[len(broken)-1], fmt.Sprintf("Deleting the backup, because only the last %d failed backups are kept", keepFailed)
	}
	if w.Retention == nil {
		return nil, ""
	}
	kept := w.kept(complete)
	for _, m := range slices.Backward(complete) {
		if !kept[m.Name] && !m.InUse {
			return &m, "Deleting the backup, because no retention rule keeps it"
		}
	}
	return nil, ""
}

// pastBackups returns the backups with the given outcome, newest first, except those dated in the future by a
// wrong clock. Those are kept until their time has passed, but retention ignores them: otherwise every new
// backup would look older than they are, and be pruned.
func (w *ScheduleWorld) past(o Outcome) []ScheduledBackup {
	return slices.DeleteFunc(w.newestFirst(o), func(m ScheduledBackup) bool { return m.at().After(w.Now) })
}

func (w *ScheduleWorld) newestFirst(o Outcome) []ScheduledBackup {
	var out []ScheduledBackup
	for _, m := range w.Backups {
		if m.Outcome == o && !m.Deleting {
			out = append(out, m)
		}
	}
	slices.SortFunc(out, func(a, b ScheduledBackup) int {
		if c := b.at().Compare(a.at()); c != 0 {
			return c
		}
		return strings.Compare(b.Name, a.Name)
	})
	return out
}

// maxRetainedClusters limits how many successive clusters with the same name always keep their newest backup.
const keptClusters = 4

// retained returns the names of the complete backups that a retention rule keeps. complete must be sorted
// newest first.
//
// Invariant: the newest backup of the current cluster, and of each of its recent predecessors, is always
// kept. After a cluster was lost and recreated, that backup is the only copy of its data.
func (w *ScheduleWorld) kept(complete []ScheduledBackup) map[string]bool {
	r, kept := w.Retention, map[string]bool{}
	last := lastOfEach(complete)
	for _, m := range last[:min(len(last), keptClusters)] {
		kept[m.Name] = true
	}
	// Many gaps within an hour must not crowd out the backups of earlier days.
	planned := slices.DeleteFunc(slices.Clone(complete), func(m ScheduledBackup) bool { return strings.HasPrefix(m.Name, w.Name+gapMark) })
	for _, newest := range [][]ScheduledBackup{complete, planned} {
		for _, m := range newest[:min(len(newest), max(1, r.KeepLast, r.MinKeep))] {
			kept[m.Name] = true
		}
	}
	for _, rule := range []struct {
		count  int
		period func(time.Time) string
	}{{r.Daily, w.Table.day}, {r.Weekly, w.Table.week}, {r.Monthly, w.Table.month}} {
		seen := map[string]bool{}
		for _, m := range complete {
			period := rule.period(m.at())
			if !seen[period] && len(seen) < rule.count {
				seen[period] = true
				kept[m.Name] = true
			}
		}
	}
	return kept
}

// newestPerCluster returns the newest backup for each cluster ID. complete must be sorted newest first.
func lastOfEach(complete []ScheduledBackup) []ScheduledBackup {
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
type Currency struct {
	// Applicable is false if no backup is expected, because the schedule is suspended or its first scheduled
	// time has not come.
	Judged, Current bool
	Reason, Message string
}

// ClusterChanged is the condition reason while retention keeps a backup of a previous cluster with the same
// name.
const ClusterChanged = "ClusterChanged"

// CheckFreshness evaluates whether the backups of a schedule are up to date.
func CurrencyOf(w ScheduleWorld) Currency {
	if w.Suspended {
		return Currency{Reason: "Suspended", Message: fmt.Sprintf("Schedule %s is suspended", w.Name)}
	}
	complete := w.past(Complete)
	due := w.Table.Latest(w.CreatedAt, w.Now)
	if !due.IsZero() && w.Now.Before(due.Add(w.Deadline)) && (len(complete) == 0 || complete[0].at().Before(due)) {
		due = w.Table.Latest(w.CreatedAt, due.Add(-time.Second)) // the latest scheduled backup is still within its deadline
	}
	last := lastOfEach(complete)
	switch {
	case len(last) > 1 && !last[0].at().Before(due) && w.Retention != nil:
		return Currency{Judged: true, Current: true, Reason: ClusterChanged, Message: fmt.Sprintf(
			"Backup %s of schedule %s is complete; backup %s is the last one from before the cluster was recreated or restored, and is "+
				"kept until you delete it",
			last[0].Name, w.Name, last[1].Name)}
	case len(complete) > 0 && !complete[0].at().Before(due):
		return Currency{Judged: true, Current: true, Reason: "Current", Message: fmt.Sprintf("Backup %s of schedule %s is complete", complete[0].Name, w.Name)}
	case due.IsZero():
		return Currency{Reason: "NotDueYet", Message: fmt.Sprintf("No backup of schedule %s is due yet", w.Name)}
	}
	c := Currency{Judged: true, Reason: "BackupMissing", Message: fmt.Sprintf("Schedule %s has not completed the backup that was due at %s", w.Name, due.UTC().Format(time.RFC3339))}
	if broken := w.past(Failed); len(broken) > 0 && !broken[0].at().Before(due) {
		c.Reason = "BackupFailed"
		c.Message += fmt.Sprintf("; backup %s failed: %s", broken[0].Name, broken[0].Reason)
	}
	return c
}
