package backup

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"
)

// ScheduleWorld holds all facts for a decision about a MetaStoreBackupSchedule.
type ScheduleWorld struct {
	Name           string
	Now, CreatedAt time.Time
	Table          Timetable
	Suspended      bool
	// Replace deletes a running backup when another one is due. Otherwise the new one waits.
	Replace bool
	// StartingDeadline is how late a backup may begin; 0 for no limit.
	StartingDeadline time.Duration
	// Deadline is how long a backup of the template may take.
	Deadline time.Duration
	// LastScheduled is when the last backup was due, as the status reports it.
	LastScheduled time.Time
	// BackupNow is the value of the annotation that requests an immediate backup.
	// HandledBackupNow is the last value that the operator has handled.
	BackupNow, HandledBackupNow string
	// LastGap is when the archive of changes last had a gap; zero if it never had. GapBackup is the last
	// backup that was made because of a gap.
	LastGap   time.Time
	GapBackup string
	// Retention is nil if every complete backup is kept.
	Retention *Retention
	// Backups are the existing ones that the schedule has made.
	Backups []ScheduledBackup
}

// ScheduledBackup is a backup that a schedule has made.
type ScheduledBackup struct {
	Name, UID string
	CreatedAt time.Time
	// ScheduledAt is when the backup was due; zero if it was requested at once.
	ScheduledAt time.Time
	Outcome     Outcome
	// Reason is why it failed.
	Reason   string
	Deleting bool
	// ClusterID identifies the cluster that a complete backup was taken from. A cluster that is made
	// again under the same name has another ID.
	ClusterID string
	// InUse says that a restore still has to read it.
	InUse bool
}

// at is the time by which retention sorts a backup.
func (m ScheduledBackup) at() time.Time {
	if m.ScheduledAt.IsZero() {
		return m.CreatedAt
	}
	return m.ScheduledAt
}

func (m ScheduledBackup) running() bool { return m.Outcome == "" && !m.Deleting }

// Retention says which complete backups are kept; see v1alpha1.BackupRetention.
type Retention struct {
	KeepLast, Daily, Weekly, Monthly, MinKeep int
}

// keepFailed is how many failed backups a schedule keeps.
const keepFailed = 3

// ScheduleAction is the kind of a schedule's step.
type ScheduleAction string

const (
	// MakeBackup makes the backup called Name.
	MakeBackup ScheduleAction = "MakeBackup"
	// RemoveBackup deletes the backup called Name.
	RemoveBackup ScheduleAction = "RemoveBackup"
)

// ScheduleDecision is the outcome of NextOfSchedule.
type ScheduleDecision struct {
	// Action is empty when there is nothing to do before Wake.
	Action ScheduleAction
	// Name is the backup to make or to remove. UID identifies the one to remove, since its name may be reused.
	Name, UID string
	// Due is when the backup to make was due; zero if it was requested at once.
	Due             time.Time
	Reason, Message string
	// LastScheduled, HandledBackupNow and GapBackup have to be stored once the step is taken.
	LastScheduled               time.Time
	HandledBackupNow, GapBackup string
	// Wake is when to look again at the latest; zero for when something changes.
	Wake time.Time
}

// NextOfSchedule decides what a schedule does next.
func NextOfSchedule(w ScheduleWorld) ScheduleDecision {
	d := ScheduleDecision{LastScheduled: w.lastScheduled(), HandledBackupNow: w.HandledBackupNow, GapBackup: w.GapBackup}
	if !w.Suspended {
		d.Wake = w.Table.Next(w.Now)
	}
	if w.BackupNow != "" && w.BackupNow != w.HandledBackupNow {
		name := fmt.Sprintf("%s-now-%s", w.Name, hashed(w.BackupNow))
		if !w.has(name) {
			if d = w.start(d, name, "BackupNow", "a backup was requested at once"); d.Action == MakeBackup {
				d.HandledBackupNow = w.BackupNow
			}
			return d
		}
		d.HandledBackupNow = w.BackupNow
	}
	if due := w.due(); !due.IsZero() {
		if name := w.nameAt(due); !w.has(name) {
			if d = w.start(d, name, "Scheduled", fmt.Sprintf("a backup has been due since %s", due.Format(time.RFC3339))); d.Action == MakeBackup {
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

// afterGap makes the backup for the last gap. Gaps can come faster than backups end. So this step is
// the last one, and never replaces a running backup.
func (w ScheduleWorld) afterGap(d ScheduleDecision) ScheduleDecision {
	name := w.nameAfterGap()
	if name == "" || name == w.GapBackup {
		return d
	}
	if !w.has(name) {
		w.Replace = false
		if d = w.start(d, name, "Gap", "the archive of changes has a gap, so a backup is due at once"); d.Action != MakeBackup {
			return d
		}
	}
	d.GapBackup = name
	return d
}

// lastScheduled is when the newest backup was due, judging by the status and by the
// backups themselves. Times in the future come from a clock that was wrong. They do
// not count, since they would stop the schedule until then.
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

// due returns the time of the last scheduled backup that was not made yet; zero if there is
// none. If several were missed, only the last one counts.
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

// nameAt is the name of the backup that is due at a time. It is always the same, so
// that a repeated attempt makes no second backup.
func (w *ScheduleWorld) nameAt(due time.Time) string {
	return w.Name + "-" + due.UTC().Format("200601021504")
}

// gapMark follows the schedule's name in the name of a backup for a gap.
const gapMark = "-gap-"

// nameAfterGap is the name of the backup for the last gap; empty if there was none.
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

// start makes a backup, once no other one of the schedule is running.
func (w *ScheduleWorld) start(d ScheduleDecision, name, reason, why string) ScheduleDecision {
	for _, m := range w.Backups {
		switch {
		case !m.running():
		case w.Replace:
			d.Action, d.Name, d.UID, d.Reason, d.Message = RemoveBackup, m.Name, m.UID, "Replaced", fmt.Sprintf("%s, and replaces backup %s, which is still running", why, m.Name)
			return d
		default:
			d.Reason, d.Message = "Forbidden", fmt.Sprintf("%s, and waits for backup %s to end", why, m.Name)
			return d
		}
	}
	d.Action, d.Name, d.Reason, d.Message = MakeBackup, name, reason, why
	return d
}

// superfluous returns the oldest backup that need not be kept; nil if there is none.
func (w *ScheduleWorld) superfluous() (*ScheduledBackup, string) {
	complete, broken := w.past(Complete), w.past(Failed)
	if len(broken) > keepFailed {
		return &broken[len(broken)-1], fmt.Sprintf("only the last %d failed backups are kept", keepFailed)
	}
	if w.Retention == nil {
		return nil, ""
	}
	kept := w.kept(complete)
	for _, m := range slices.Backward(complete) {
		if !kept[m.Name] && !m.InUse {
			return &m, "no rule of the retention keeps it"
		}
	}
	return nil, ""
}

// past returns the backups with an outcome, newest first, but none whose time is in the future. For
// those, a clock was wrong when they were made, or is wrong now. They are kept until their time has
// come, but do not count: otherwise each new backup would be older than they are, and superfluous.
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

// keptClusters limits how many clusters of the same name, one after the other, always keep their
// newest backup.
const keptClusters = 4

// kept returns the names of the complete backups that a rule keeps. complete is sorted, newest
// first. Invariant: the newest backup of the present cluster, and of each of the last ones before
// it, is always kept. After a cluster was lost and made again, its data are left nowhere else.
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

// lastOfEach returns the newest backup of each cluster. complete is sorted, newest first.
func lastOfEach(complete []ScheduledBackup) []ScheduledBackup {
	var out []ScheduledBackup
	for _, m := range complete {
		if !slices.ContainsFunc(out, func(o ScheduledBackup) bool { return o.ClusterID == m.ClusterID }) {
			out = append(out, m)
		}
	}
	return out
}

// Currency says whether the newest complete backup is as recent as the schedule
// promises. A backup that is due may be running for as long as its deadline allows.
type Currency struct {
	// Judged is false if nothing is promised: the schedule is suspended, or no backup
	// was due yet.
	Judged, Current bool
	Reason, Message string
}

// ClusterChanged is the reason while the retention keeps a backup of an earlier cluster of the same
// name.
const ClusterChanged = "ClusterChanged"

// CurrencyOf judges the backups of a schedule.
func CurrencyOf(w ScheduleWorld) Currency {
	if w.Suspended {
		return Currency{Reason: "Suspended", Message: fmt.Sprintf("schedule %s is suspended", w.Name)}
	}
	complete := w.past(Complete)
	due := w.Table.Latest(w.CreatedAt, w.Now)
	if !due.IsZero() && w.Now.Before(due.Add(w.Deadline)) && (len(complete) == 0 || complete[0].at().Before(due)) {
		due = w.Table.Latest(w.CreatedAt, due.Add(-time.Second)) // the backup that is due now has time left
	}
	last := lastOfEach(complete)
	switch {
	case len(last) > 1 && !last[0].at().Before(due) && w.Retention != nil:
		return Currency{Judged: true, Current: true, Reason: ClusterChanged, Message: fmt.Sprintf(
			"backup %s of schedule %s is complete; backup %s is the last one from before the cluster was made anew or restored, and stays until you delete it",
			last[0].Name, w.Name, last[1].Name)}
	case len(complete) > 0 && !complete[0].at().Before(due):
		return Currency{Judged: true, Current: true, Reason: "Current", Message: fmt.Sprintf("backup %s of schedule %s is complete", complete[0].Name, w.Name)}
	case due.IsZero():
		return Currency{Reason: "NotDueYet", Message: fmt.Sprintf("no backup of schedule %s was due yet", w.Name)}
	}
	c := Currency{Judged: true, Reason: "BackupMissing", Message: fmt.Sprintf("schedule %s has not completed the backup that was due at %s", w.Name, due.UTC().Format(time.RFC3339))}
	if broken := w.past(Failed); len(broken) > 0 && !broken[0].at().Before(due) {
		c.Reason = "BackupFailed"
		c.Message += fmt.Sprintf("; backup %s failed: %s", broken[0].Name, broken[0].Reason)
	}
	return c
}
