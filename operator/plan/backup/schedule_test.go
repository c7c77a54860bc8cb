package backup

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/hack/test/testseed"
)

// scheduleSim simulates a schedule under a clock that the test advances.
type scheduleSim struct {
	t *testing.T
	w ScheduleState
	// duration is how long each simulated backup takes.
	duration time.Duration
	// finishAt holds the time at which each created backup finishes.
	finishAt map[string]time.Time
	fails    bool
	created  []string
	// cluster is the ID of the backed-up cluster.
	cluster string
}

func newScheduleSim(t *testing.T, line, zone, start string) *scheduleSim {
	t.Helper()
	table, err := ParseCronSchedule(line, zone)
	if err != nil {
		t.Fatal(err)
	}
	now := at(t, start)
	return &scheduleSim{
		t: t, finishAt: map[string]time.Time{},
		w: ScheduleState{Name: "s", Now: now, CreatedAt: now, Cron: table, BackupTimeout: time.Hour},
	}
}

func at(t *testing.T, text string) time.Time {
	t.Helper()
	out, err := time.Parse(time.RFC3339, text)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// settle executes the schedule's steps until there is nothing left to do, and returns the last decision.
func (c *scheduleSim) settle() ScheduleDecision {
	for range 1000 {
		for i := range c.w.Backups {
			if m := &c.w.Backups[i]; m.Outcome == "" && !c.w.Now.Before(c.finishAt[m.Name]) {
				m.Outcome, m.ClusterID = OutcomeComplete, c.cluster
				if c.fails {
					m.Outcome, m.FailureReason, m.ClusterID = OutcomeFailed, "DestinationFull", ""
				}
			}
		}
		d := NextForSchedule(c.w)
		c.w.LastScheduledAt, c.w.LastHandledBackupNow, c.w.LastGapBackupName =
			d.LastScheduledAt, d.LastHandledBackupNow, d.LastGapBackupName
		switch d.Action {
		case CreateBackup:
			c.created = append(c.created, strings.TrimPrefix(d.BackupName, "s-"))
			c.finishAt[d.BackupName] = c.w.Now.Add(c.duration)
			c.w.Backups = append(c.w.Backups, ScheduledBackup{Name: d.BackupName, CreatedAt: c.w.Now, ScheduledAt: d.ScheduledAt})
		case RemoveBackup:
			c.created = append(c.created, "-"+strings.TrimPrefix(d.BackupName, "s-"))
			c.w.Backups = slices.DeleteFunc(c.w.Backups, func(m ScheduledBackup) bool { return m.Name == d.BackupName })
		default:
			return d
		}
	}
	c.t.Fatal("there is always something to do")
	return ScheduleDecision{}
}

// until advances the clock to end, and reconciles at each requeue time and whenever a backup finishes.
func (c *scheduleSim) until(end string) {
	c.t.Helper()
	last := at(c.t, end)
	for {
		next := c.settle().RequeueAt
		for _, m := range c.w.Backups {
			if e := c.finishAt[m.Name]; m.Outcome == "" && (next.IsZero() || e.Before(next)) {
				next = e
			}
		}
		if next.IsZero() || next.After(last) {
			c.w.Now = last
			c.settle()
			return
		}
		c.w.Now = next
	}
}

func (c *scheduleSim) expect(want ...string) {
	c.t.Helper()
	if !slices.Equal(c.created, want) {
		c.t.Errorf("by %s made %q, want %q", c.w.Now.Format(time.RFC3339), c.created, want)
	}
	c.created = nil
}

func TestScheduleCreatesBackupsOnTime(t *testing.T) {
	c := newScheduleSim(t, "30 2 * * *", "", "2026-02-27T10:00:00Z")
	c.until("2026-03-02T02:29:59Z")
	c.expect("202602280230", "202603010230")
	c.until("2026-03-02T02:30:00Z")
	c.expect("202603020230")
}

func TestScheduleAtMonthEnds(t *testing.T) {
	c := newScheduleSim(t, "0 0 31 * *", "", "2026-01-01T00:00:00Z")
	c.until("2026-06-30T00:00:00Z")
	c.expect("202601310000", "202603310000", "202605310000")
	c = newScheduleSim(t, "0 12 29 2 *", "", "2026-01-01T00:00:00Z")
	c.until("2029-01-01T00:00:00Z")
	c.expect("202802291200")
}

// TestScheduleAcrossDSTChanges pins the documented behavior: a local time that does not exist on a day is
// skipped, and one that occurs twice fires twice.
func TestScheduleAcrossDSTChanges(t *testing.T) {
	c := newScheduleSim(t, "30 2 * * *", "Europe/Berlin", "2026-03-27T12:00:00Z")
	c.until("2026-03-30T12:00:00Z")
	c.expect("202603280130", "202603300030") // on March 29, clocks skip from 02:00 to 03:00
	c = newScheduleSim(t, "30 2 * * *", "Europe/Berlin", "2026-10-24T12:00:00Z")
	c.until("2026-10-26T12:00:00Z")
	c.expect("202610250030", "202610250130", "202610260130") // on October 25, clocks go back from 03:00 to 02:00
	c = newScheduleSim(t, "0 * * * *", "Europe/Berlin", "2026-03-28T23:30:00Z")
	c.until("2026-03-29T03:00:00Z")
	c.expect("202603290000", "202603290100", "202603290200", "202603290300") // an hourly schedule is not affected by DST
}

func TestScheduleCatchesUpOnce(t *testing.T) {
	c := newScheduleSim(t, "* * * * *", "", "2026-01-01T00:00:00Z")
	c.until("2026-01-01T00:02:00Z")
	c.expect("202601010001", "202601010002")
	c.w.Now = at(t, "2027-01-01T00:00:30Z") // the operator was down for a year
	c.settle()
	c.expect("202701010000")
}

func TestScheduleStartingDeadline(t *testing.T) {
	c := newScheduleSim(t, "0 3 * * *", "", "2026-01-01T00:00:00Z")
	c.w.StartingDeadline = 10 * time.Minute
	c.w.Now = at(t, "2026-01-02T03:10:01Z")
	c.settle()
	c.expect()
	c.w.Now = at(t, "2026-01-03T03:09:59Z")
	c.settle()
	c.expect("202601030300")
}

func TestScheduleWhenTheClockJumps(t *testing.T) {
	c := newScheduleSim(t, "0 * * * *", "", "2026-01-01T00:30:00Z")
	c.until("2026-01-01T03:00:00Z")
	c.expect("202601010100", "202601010200", "202601010300")
	c.w.Now = at(t, "2026-01-01T01:10:00Z") // the clock goes back, and no backup is created twice
	c.until("2026-01-01T03:30:00Z")
	c.expect()
	c.w.Now = at(t, "2036-01-01T00:00:00Z") // the clock jumps ten years ahead, and later back
	c.settle()
	c.expect("203601010000")
	c.w.Now = at(t, "2026-01-01T03:40:00Z")
	c.until("2026-01-01T05:00:00Z")
	c.expect("202601010400", "202601010500")
}

func TestScheduleSuspended(t *testing.T) {
	c := newScheduleSim(t, "0 * * * *", "", "2026-01-01T00:30:00Z")
	c.w.Suspended = true
	c.until("2026-01-01T09:10:00Z")
	c.expect()
	c.w.BackupNowAnnotation = "please"
	c.settle()
	c.expect("now-" + shortHash("please"))
	c.w.Suspended = false
	c.settle()
	c.expect("202601010900")
}

func TestScheduleBackupNow(t *testing.T) {
	c := newScheduleSim(t, "0 3 * * *", "", "2026-01-01T00:00:00Z")
	for _, word := range []string{"a", "a", "b"} {
		c.w.BackupNowAnnotation = word
		c.settle()
	}
	c.expect("now-"+shortHash("a"), "now-"+shortHash("b"))
	c.w.LastHandledBackupNow = "" // the status is lost
	c.settle()
	c.expect()
	if c.w.LastHandledBackupNow != "b" {
		t.Errorf("remembers %q", c.w.LastHandledBackupNow)
	}
}

func TestScheduleConcurrency(t *testing.T) {
	c := newScheduleSim(t, "*/10 * * * *", "", "2026-01-01T00:05:00Z")
	c.duration = 25 * time.Minute
	c.until("2026-01-01T01:00:00Z")
	c.expect("202601010010", "202601010030", "202601010100") // the second backup starts late, at 00:35
	c = newScheduleSim(t, "*/10 * * * *", "", "2026-01-01T00:05:00Z")
	c.w.ReplaceRunningBackup, c.duration = true, 25*time.Minute
	c.until("2026-01-01T00:30:00Z")
	c.expect("202601010010", "-202601010010", "202601010020", "-202601010020", "202601010030")
}

func TestScheduleSurvivesALostStatus(t *testing.T) {
	c := newScheduleSim(t, "0 * * * *", "", "2026-01-01T00:30:00Z")
	c.until("2026-01-01T02:10:00Z")
	c.expect("202601010100", "202601010200")
	c.w.LastScheduledAt = time.Time{}
	c.settle()
	c.expect()
}

// remaining returns the names of the complete backups that still exist.
func (c *scheduleSim) remaining() []string {
	var out []string
	for _, m := range c.w.backupsNewestFirst(OutcomeComplete) {
		out = append(out, strings.TrimPrefix(m.Name, "s-"))
	}
	slices.Reverse(out)
	return out
}

func TestRetention(t *testing.T) {
	for _, tc := range []struct {
		name string
		r    RetentionPolicy
		want []string
	}{
		{"the last", RetentionPolicy{KeepLast: 2}, []string{"202603312000", "202604010800"}},
		{"one of each day", RetentionPolicy{KeepDaily: 3}, []string{"202603302000", "202603312000", "202604010800"}},
		{"one of each week", RetentionPolicy{KeepWeekly: 2}, []string{"202603292000", "202604010800"}},
		{"one of each month", RetentionPolicy{KeepMonthly: 4}, []string{"202601312000", "202602282000", "202603312000", "202604010800"}},
		{"several rules", RetentionPolicy{KeepLast: 1, KeepDaily: 2, KeepMonthly: 2}, []string{"202603312000", "202604010800"}},
		{"at least so many", RetentionPolicy{KeepDaily: 1, MinKeep: 3}, []string{"202603310800", "202603312000", "202604010800"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := newScheduleSim(t, "0 8,20 * * *", "", "2026-01-20T00:00:00Z")
			c.w.Retention = &tc.r
			c.until("2026-04-01T12:00:00Z")
			if got := c.remaining(); !slices.Equal(got, tc.want) {
				t.Errorf("left are %q, want %q", got, tc.want)
			}
		})
	}
}

func TestRetentionKeepsBackupsInUse(t *testing.T) {
	c := newScheduleSim(t, "0 8 * * *", "", "2026-01-01T09:00:00Z")
	c.w.Retention = &RetentionPolicy{KeepLast: 1}
	c.until("2026-01-02T09:00:00Z")
	c.w.Backups[0].NeededByRestore = true
	c.until("2026-01-04T09:00:00Z")
	if got := strings.Join(c.remaining(), " "); got != "202601020800 202601040800" {
		t.Errorf("left are %s", got)
	}
	c.w.Backups[0].NeededByRestore = false
	c.settle()
	if got := strings.Join(c.remaining(), " "); got != "202601040800" {
		t.Errorf("after the restore, left are %s", got)
	}
}

// TestRetentionDaysAreLocal checks that daily retention uses the schedule's time zone: 22:30 UTC is already
// the next day in Tokyo.
func TestRetentionDaysAreLocal(t *testing.T) {
	c := newScheduleSim(t, "30 7,23 * * *", "Asia/Tokyo", "2026-01-01T00:00:00Z")
	c.w.Retention = &RetentionPolicy{KeepDaily: 2}
	c.until("2026-01-03T22:30:00Z") // 07:30 on January 4 in Tokyo
	if got := c.remaining(); !slices.Equal(got, []string{"202601031430", "202601032230"}) {
		t.Errorf("left are %q", got)
	}
}

// TestRetentionAfterAClockJump checks that backups dated in the future neither displace new ones nor are
// pruned, and do not make the schedule count as current.
func TestRetentionAfterAClockJump(t *testing.T) {
	c := newScheduleSim(t, "0 * * * *", "", "2026-01-01T00:30:00Z")
	c.w.Retention = &RetentionPolicy{KeepLast: 2}
	c.until("2026-01-01T03:00:00Z")
	c.w.Now = at(t, "2036-01-01T00:00:00Z")
	c.until("2036-01-01T02:00:00Z")
	c.w.Now = at(t, "2026-01-01T03:30:00Z")
	c.until("2026-01-01T06:00:00Z")
	if got := c.remaining(); !slices.Equal(got, []string{"202601010500", "202601010600", "203601010100", "203601010200"}) {
		t.Errorf("left are %q", got)
	}
	c.w.Now = at(t, "2026-01-01T09:00:00Z")
	if got := CheckFreshness(c.w); got.Reason != "BackupMissing" {
		t.Errorf("three hours later, with backups from the future: %+v", got)
	}
}

// If a lost cluster is recreated empty and its schedule continues, the last backup of the lost cluster must
// be kept until the user deletes it, and the schedule must report this.
func TestRetentionAfterALostCluster(t *testing.T) {
	c := newScheduleSim(t, "0 3 * * *", "", "2026-01-01T00:00:00Z")
	c.w.Retention, c.cluster = &RetentionPolicy{KeepLast: 3}, "lost"
	c.until("2026-01-05T04:00:00Z")
	c.cluster = "empty"
	c.until("2026-01-20T04:00:00Z")
	if got := c.remaining(); !slices.Equal(got, []string{"202601050300", "202601180300", "202601190300", "202601200300"}) {
		t.Errorf("left are %q", got)
	}
	got := CheckFreshness(c.w)
	if !got.UpToDate || got.Reason != v1alpha1.ReasonClusterChanged ||
		!strings.Contains(got.Message, "backup s-202601050300 is the last one from before the cluster was recreated") {
		t.Errorf("says %+v", got)
	}
}

func TestFailedBackupsAreBounded(t *testing.T) {
	c := newScheduleSim(t, "0 * * * *", "", "2026-01-01T00:30:00Z")
	c.w.Retention = &RetentionPolicy{KeepLast: 1}
	c.until("2026-01-01T01:30:00Z")
	c.fails = true
	c.until("2026-01-01T23:30:00Z")
	if got := c.remaining(); !slices.Equal(got, []string{"202601010100"}) {
		t.Errorf("the last good backup is gone: left are %q", got)
	}
	if n := len(c.w.backupsNewestFirst(OutcomeFailed)); n != maxFailedBackups {
		t.Errorf("%d failed backups are left, want %d", n, maxFailedBackups)
	}
}

// TestLastGoodBackupIsKept runs schedules with random retention, failures and clock jumps. Once a backup has
// completed, a complete backup must always exist.
func TestLastGoodBackupIsKept(t *testing.T) {
	random := testseed.Rand(t)
	for range 200 {
		c := newScheduleSim(t, fmt.Sprintf("%d */%d * * *", random.IntN(60), 1+random.IntN(12)), "America/New_York", "2026-10-01T00:00:00Z")
		c.w.Retention = &RetentionPolicy{
			KeepLast: random.IntN(3), KeepDaily: random.IntN(3), KeepWeekly: random.IntN(2),
			KeepMonthly: random.IntN(2), MinKeep: random.IntN(3),
		}
		c.w.ReplaceRunningBackup, c.duration = random.IntN(2) == 0, time.Duration(random.IntN(300))*time.Minute
		good := false
		for range 60 {
			c.fails = random.IntN(3) == 0
			c.w.Now = c.w.Now.Add(time.Duration(random.IntN(72*60)-12*60) * time.Minute)
			c.settle()
			left := len(c.remaining())
			if good && left == 0 {
				t.Fatalf("retention %+v has left nothing", *c.w.Retention)
			}
			good = good || left > 0
		}
	}
}

func TestInvalidCronSchedules(t *testing.T) {
	for _, tc := range []struct{ line, zone, says string }{
		{"61 * * * *", "", "spec.schedule is 61 * * * *, which is not a valid cron expression"},
		{"0 0 * * MOON", "", "spec.schedule is 0 0 * * MOON"},
		{"* * * *", "", "spec.schedule is * * * *"},
		{"0 0 30 2 *", "", "spec.schedule is 0 0 30 2 *, which never matches any date"},
		{"@daily", "Europe/Atlantis", "spec.timeZone is Europe/Atlantis, which is not an IANA time zone"},
	} {
		if _, err := ParseCronSchedule(tc.line, tc.zone); err == nil || !strings.HasPrefix(err.Error(), tc.says) {
			t.Errorf("%q in %q: got %v, want %q", tc.line, tc.zone, err, tc.says)
		}
	}
}

func TestCheckFreshness(t *testing.T) {
	c := newScheduleSim(t, "0 3 * * *", "", "2026-01-01T00:00:00Z")
	expect := func(now, reason string, judged, current bool) {
		t.Helper()
		c.w.Now = at(t, now)
		if got := CheckFreshness(c.w); got.Reason != reason || got.BackupExpected != judged || got.UpToDate != current {
			t.Errorf("at %s: %+v, want %s judged %t current %t", now, got, reason, judged, current)
		}
	}
	expect("2026-01-01T02:00:00Z", "NotDueYet", false, false)
	expect("2026-01-01T03:30:00Z", "NotDueYet", false, false) // the backup may still be running
	expect("2026-01-01T04:00:00Z", "BackupMissing", true, false)
	c.until("2026-01-01T05:00:00Z")
	expect("2026-01-01T05:00:00Z", "Current", true, true)
	expect("2026-01-02T03:59:59Z", "Current", true, true)
	expect("2026-01-02T04:00:00Z", "BackupMissing", true, false)
	c.fails = true
	c.until("2026-01-02T05:00:00Z")
	expect("2026-01-02T05:00:00Z", "BackupFailed", true, false)
	if m := CheckFreshness(c.w).Message; !strings.HasSuffix(m, "backup s-202601020300 failed: DestinationFull") {
		t.Errorf("says %q", m)
	}
	c.w.Suspended = true
	expect("2026-01-02T05:00:00Z", "Suspended", false, false)
}

// Retention keeps the newest backup of each previous cluster ID, but only for a few IDs. Otherwise a cluster
// that is restored daily, and so gets a new ID each day, would fill the destination.
func TestBackupsOfPreviousClustersAreBounded(t *testing.T) {
	c := newScheduleSim(t, "0 0 * * *", "", "2026-01-01T12:00:00Z")
	c.w.Retention = &RetentionPolicy{KeepLast: 1}
	for day := 2; day < 12; day++ {
		c.cluster = fmt.Sprint("cluster-", day)
		c.until(fmt.Sprintf("2026-01-%02dT12:00:00Z", day))
	}
	if n := len(c.w.Backups); n != maxClusterIDsInRetention {
		t.Errorf("%d backups are kept, want %d", n, maxClusterIDsInRetention)
	}
}
