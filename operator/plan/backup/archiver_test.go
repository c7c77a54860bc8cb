package backup

import (
	"slices"
	"testing"
	"time"

	"metastore.io/metastore/api/v1alpha1"
)

func TestNextForArchiver(t *testing.T) {
	now := at(t, "2026-03-01T12:00:00Z")
	missing, unavailable := &WaitReason{Reason: "SecretMissing", NeedsUserAction: true}, &WaitReason{Reason: "ClusterNotAvailable"}
	for name, c := range map[string]struct {
		change func(*ArchiverState)
		action ArchiverAction
		state  ArchiveState
		reason string
	}{
		"all is well": {func(*ArchiverState) {}, "", ArchiveCurrent, "Current"},
		"the status comes first": {func(w *ArchiverState) {
			*w = ArchiverState{ArchivingEnabled: true, DeploymentNeedsApply: true, DestinationPVCMissing: true}
		}, "", ArchiveStarting, "Starting"},
		"then the claim": {func(w *ArchiverState) {
			w.DestinationPVCMissing, w.DeploymentNeedsApply = true, true
		}, CreateArchivePVC, ArchiveStarting, "Starting"},
		"then the Deployment": {func(w *ArchiverState) {
			w.DeploymentNeedsApply = true
		}, ApplyArchiver, ArchiveStarting, "Starting"},
		"its pod starts": {func(w *ArchiverState) { w.Progress = nil }, "", ArchiveStarting, "Starting"},
		"its pod does not start": {func(w *ArchiverState) {
			w.Progress, w.PodProblem = nil, &WaitReason{Reason: "Unschedulable"}
		}, "", ArchiveDegraded, "Unschedulable"},
		"it copies": {func(w *ArchiverState) { w.Progress.HasBaseSnapshot = false }, "", ArchiveStarting, "Copying"},
		"it is 30 seconds behind": {func(w *ArchiverState) {
			w.Progress.WindowEnd = now.Add(-maxArchiveLag)
		}, "", ArchiveCurrent, "Current"},
		"it is further behind": {func(w *ArchiverState) { w.Now = now.Add(time.Minute) }, "", ArchiveDegraded, "Behind"},
		"one attempt has failed": {func(w *ArchiverState) {
			w.Progress.FailureReason = "DestinationFull"
		}, "", ArchiveCurrent, "Current"},
		"it has failed for a minute": {func(w *ArchiverState) {
			w.Progress.FailureReason, w.Now = "DestinationFull", now.Add(time.Minute)
		}, "", ArchiveDegraded, "DestinationFull"},
		"it goes on without a Secret": {func(w *ArchiverState) { w.WaitReason = missing }, "", ArchiveDegraded, "SecretMissing"},
		"it outlasts a short outage":  {func(w *ArchiverState) { w.WaitReason = unavailable }, "", ArchiveCurrent, "Current"},
		"a stale one is updated": {func(w *ArchiverState) {
			w.OutputConfigOutdated, w.DeploymentNeedsApply = true, true
		}, ApplyArchiver, ArchiveStarting, "Starting"},
		"a stale one lacks its Secret": {func(w *ArchiverState) {
			w.OutputConfigOutdated, w.WaitReason = true, missing
		}, StopArchiver, ArchiveDegraded, "SecretMissing"},
		"a stale one in an outage": {func(w *ArchiverState) {
			w.OutputConfigOutdated, w.WaitReason = true, unavailable
		}, StopArchiver, ArchiveDegraded, "ClusterNotAvailable"},
		"none starts without a Secret": {func(w *ArchiverState) {
			*w = ArchiverState{ArchivingEnabled: true, DestinationPVCMissing: true, WaitReason: missing}
		}, "", ArchiveDegraded, "SecretMissing"},
		"its cluster starts": {func(w *ArchiverState) {
			*w = ArchiverState{ArchivingEnabled: true, WaitReason: unavailable}
		}, "", ArchiveWaiting, "ClusterNotAvailable"},
		"its keyspace starts": {func(w *ArchiverState) {
			*w = ArchiverState{ArchivingEnabled: true, WaitReason: &WaitReason{Reason: "KeyspaceNotReady"}}
		}, "", ArchiveWaiting, "KeyspaceNotReady"},
		"its name is taken": {func(w *ArchiverState) {
			*w = ArchiverState{ArchivingEnabled: true, WaitReason: &WaitReason{Reason: "NameTaken"}}
		}, "", ArchiveDegraded, "NameTaken"},
		"an outage lasts": {func(w *ArchiverState) {
			w.WaitReason, w.Now = unavailable, now.Add(time.Minute)
		}, "", ArchiveDegraded, "ClusterNotAvailable"},
		"its claim is being deleted": {func(w *ArchiverState) {
			w.WaitReason, w.MustStopArchiver = &WaitReason{Reason: "ClaimDeleting"}, true
		}, StopArchiver, ArchiveDegraded, "ClaimDeleting"},
		"the schedule is suspended": {func(w *ArchiverState) { w.ScheduleSuspended = true }, StopArchiver, ArchivePaused, "Suspended"},
		"a finalizer holds its archiver": {func(w *ArchiverState) {
			w.ScheduleSuspended, w.DeploymentTerminating, w.Progress = true, true, nil
		}, "", ArchivePaused, "Suspended"},
		"a held archiver still runs": {func(w *ArchiverState) { w.DeploymentTerminating = true }, "", ArchiveDegraded, "Terminating"},
		"the cluster goes to sleep": {
			func(w *ArchiverState) { w.ClusterHibernated = true }, StopArchiver, ArchivePaused, "Hibernated",
		},
		"the cluster sleeps": {func(w *ArchiverState) {
			w.ClusterHibernated, w.DeploymentExists, w.DeploymentNeedsApply = true, false, true
		}, "", ArchivePaused, "Hibernated"},
		"a restore needs the claim": {func(w *ArchiverState) {
			w.ActiveRestoreName = "back"
		}, StopArchiver, ArchivePaused, "Restoring"},
		"the status outlasts the pod": {func(w *ArchiverState) { w.ArchivingEnabled = false }, StopArchiver, ArchivePaused, "Stopping"},
		"nobody wants changes any longer": {func(w *ArchiverState) {
			w.ArchivingEnabled, w.DeploymentExists = false, false
		}, "", ArchiveOff, ""},
	} {
		w := ArchiverState{
			Now: now, ArchivingEnabled: true, ArchiveRecordedInStatus: true, DeploymentExists: true,
			Progress: &ArchiverProgress{WindowEnd: now, HasBaseSnapshot: true},
		}
		c.change(&w)
		if action, v := NextForArchiver(w); action != c.action || v.State != c.state || v.Reason != c.reason {
			t.Errorf("%s: got %q and %+v, want %q, %s and %s", name, action, v, c.action, c.state, c.reason)
		}
	}
}

func TestArchiveStatusIsUpdatedOnceAMinute(t *testing.T) {
	p, err := ParseArchiverProgress(
		[]byte(`{"from":"2026-03-01T11:00:00.250Z","until":"2026-03-01T12:00:00.750Z","revision":7,"gaps":0,"whole":true}`))
	if err != nil {
		t.Fatal(err)
	}
	s := p.ApplyToStatus(v1alpha1.ChangesStatus{}, ArchiveCurrent)
	if !s.From.Time.Equal(at(t, "2026-03-01T11:00:01Z")) || !s.Until.Time.Equal(at(t, "2026-03-01T12:00:00Z")) || s.Revision != 7 {
		t.Errorf("got %+v, want times that a restore can reach", s)
	}
	writes := 0
	for range 600 {
		p.WindowEnd, p.ArchivedRevision = p.WindowEnd.Add(time.Second), p.ArchivedRevision+1
		if next := p.ApplyToStatus(s, ArchiveCurrent); next != s {
			s, writes = next, writes+1
		}
	}
	if writes != 10 {
		t.Errorf("the status changed %d times in ten minutes", writes)
	}
	p.WindowEnd, p.GapCount, p.LastGapAt = p.WindowEnd.Add(time.Second), 1, p.WindowEnd
	if s = p.ApplyToStatus(s, ArchiveStarting); s.Gaps != 1 || s.LastGap == nil {
		t.Errorf("a gap has to show at once: %+v", s)
	}
	if s = p.ApplyToStatus(s, ArchiveDegraded); !s.Until.Time.Equal(p.WindowEnd.Truncate(time.Second)) {
		t.Errorf("the end of an archive that is stuck has to be exact: %+v", s)
	}
	if got := (ArchiverProgress{}).ApplyToStatus(s, ArchiveStarting); got != s {
		t.Errorf("an archiver that knows nothing yet turns the status into %+v", got)
	}
}

func TestRecoveryWindowNeverStartsAfterItsEnd(t *testing.T) {
	start := at(t, "2026-03-01T12:00:00Z").Add(250 * time.Millisecond)
	p := ArchiverProgress{WindowStart: start, WindowEnd: start.Add(100 * time.Millisecond)}
	s := p.ApplyToStatus(v1alpha1.ChangesStatus{}, ArchiveCurrent)
	if s.From != nil {
		t.Errorf("the window starts at %s and ends at %s", s.From, s.Until)
	}
	p.WindowEnd = start.Add(time.Second)
	if s = p.ApplyToStatus(s, ArchiveCurrent); s.From == nil || !s.From.Equal(s.Until) {
		t.Errorf("the first restorable second is not reported at once: %+v", s)
	}
}

func TestEachGapStartsOneBackup(t *testing.T) {
	c := newScheduleSim(t, "@yearly", "", "2026-03-01T12:00:00Z")
	c.duration = time.Minute
	c.w.LastArchiveGapAt = c.w.Now
	c.settle()
	c.w.LastArchiveGapAt = c.w.Now.Add(time.Second)
	if d := c.settle(); d.Reason != "Forbidden" {
		t.Errorf("the second backup does not wait for the first: %+v", d)
	}
	c.w.Now = c.w.Now.Add(time.Minute)
	c.settle()
	c.w.Backups = nil // the user deletes the backups
	c.settle()
	if want := []string{"gap-20260301120000", "gap-20260301120001"}; !slices.Equal(c.created, want) {
		t.Errorf("made %v, want %v", c.created, want)
	}
}

// gaps simulates a new gap in the change archive every minute, for the given number of minutes.
func (c *scheduleSim) gaps(minutes int) {
	for range minutes {
		c.w.Now = c.w.Now.Add(time.Minute)
		c.w.LastArchiveGapAt = c.w.Now
		c.settle()
	}
}

func TestGapsDoNotCrowdOutEarlierBackups(t *testing.T) {
	c := newScheduleSim(t, "30 2 * * *", "", "2026-03-01T00:00:00Z")
	c.w.Retention = &RetentionPolicy{KeepLast: 2}
	c.until("2026-03-03T12:00:00Z")
	c.gaps(5)
	if got, want := c.remaining(), []string{
		"202603020230", "202603030230", "gap-20260303120400", "gap-20260303120500",
	}; !slices.Equal(got, want) {
		t.Errorf("left are %q, want %q", got, want)
	}
	c.until("2026-03-05T12:00:00Z")
	if got, want := c.remaining(), []string{"202603040230", "202603050230"}; !slices.Equal(got, want) {
		t.Errorf("two days later, left are %q, want %q", got, want)
	}
}

func TestFrequentGapsDoNotBlockOtherSteps(t *testing.T) {
	for _, replace := range []bool{false, true} {
		c := newScheduleSim(t, "30 2 * * *", "", "2026-03-01T02:00:00Z")
		c.duration, c.w.ReplaceRunningBackup, c.w.Retention = 3*time.Minute, replace, &RetentionPolicy{KeepLast: 2}
		c.gaps(60)
		if left := c.remaining(); len(left) != 3 || left[0] != "202603010230" {
			t.Errorf("replace %t: left are %q, want the scheduled backup and the two newest", replace, left)
		}
	}
}

func TestResultContainsRecoveryPoint(t *testing.T) {
	r, err := ParseJobResult(`{"ok":true,"until":{"time":"2026-03-01T13:01:59.250+01:00","keyspace":"default","revision":7}}`)
	if err != nil || !r.RecoveryPoint.Time.Time.Equal(at(t, "2026-03-01T12:01:59.25Z")) ||
		r.RecoveryPoint.Keyspace != "default" || r.RecoveryPoint.Revision != 7 {
		t.Errorf("got %+v, %v", r, err)
	}
}
