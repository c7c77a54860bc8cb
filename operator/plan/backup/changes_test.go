package backup

import (
	"slices"
	"testing"
	"time"

	"metastore.io/metastore/api/v1alpha1"
)

func TestNextOfChanges(t *testing.T) {
	now := at(t, "2026-03-01T12:00:00Z")
	missing, unavailable := &Hindrance{Reason: "SecretMissing", Input: true}, &Hindrance{Reason: "ClusterNotAvailable"}
	for name, c := range map[string]struct {
		change func(*ChangesWorld)
		action ChangesAction
		state  ChangesState
		reason string
	}{
		"all is well":                  {func(*ChangesWorld) {}, "", ChangesCurrent, "Current"},
		"the status comes first":       {func(w *ChangesWorld) { *w = ChangesWorld{Wanted: true, Differs: true, ClaimMissing: true} }, "", ChangesStarting, "Starting"},
		"then the claim":               {func(w *ChangesWorld) { w.ClaimMissing, w.Differs = true, true }, MakeClaim, ChangesStarting, "Starting"},
		"then the Deployment":          {func(w *ChangesWorld) { w.Differs = true }, ApplyArchiver, ChangesStarting, "Starting"},
		"its pod starts":               {func(w *ChangesWorld) { w.Progress = nil }, "", ChangesStarting, "Starting"},
		"its pod does not start":       {func(w *ChangesWorld) { w.Progress, w.Trouble = nil, &Hindrance{Reason: "Unschedulable"} }, "", ChangesHindered, "Unschedulable"},
		"it copies":                    {func(w *ChangesWorld) { w.Progress.Whole = false }, "", ChangesStarting, "Copying"},
		"it is 30 seconds behind":      {func(w *ChangesWorld) { w.Progress.Until = now.Add(-maxBehind) }, "", ChangesCurrent, "Current"},
		"it is further behind":         {func(w *ChangesWorld) { w.Now = now.Add(time.Minute) }, "", ChangesHindered, "Behind"},
		"one attempt has failed":       {func(w *ChangesWorld) { w.Progress.Reason = "DestinationFull" }, "", ChangesCurrent, "Current"},
		"it has failed for a minute":   {func(w *ChangesWorld) { w.Progress.Reason, w.Now = "DestinationFull", now.Add(time.Minute) }, "", ChangesHindered, "DestinationFull"},
		"it goes on without a Secret":  {func(w *ChangesWorld) { w.Hindrance = missing }, "", ChangesHindered, "SecretMissing"},
		"it outlasts a short outage":   {func(w *ChangesWorld) { w.Hindrance = unavailable }, "", ChangesCurrent, "Current"},
		"a stale one is updated":       {func(w *ChangesWorld) { w.Stale, w.Differs = true, true }, ApplyArchiver, ChangesStarting, "Starting"},
		"a stale one lacks its Secret": {func(w *ChangesWorld) { w.Stale, w.Hindrance = true, missing }, StopArchiver, ChangesHindered, "SecretMissing"},
		"a stale one in an outage":     {func(w *ChangesWorld) { w.Stale, w.Hindrance = true, unavailable }, StopArchiver, ChangesHindered, "ClusterNotAvailable"},
		"none starts without a Secret": {func(w *ChangesWorld) { *w = ChangesWorld{Wanted: true, ClaimMissing: true, Hindrance: missing} }, "", ChangesHindered, "SecretMissing"},
		"its cluster starts":           {func(w *ChangesWorld) { *w = ChangesWorld{Wanted: true, Hindrance: unavailable} }, "", ChangesWaiting, "ClusterNotAvailable"},
		"its keyspace starts": {func(w *ChangesWorld) {
			*w = ChangesWorld{Wanted: true, Hindrance: &Hindrance{Reason: "KeyspaceNotReady"}}
		}, "", ChangesWaiting, "KeyspaceNotReady"},
		"its name is taken":               {func(w *ChangesWorld) { *w = ChangesWorld{Wanted: true, Hindrance: &Hindrance{Reason: "NameTaken"}} }, "", ChangesHindered, "NameTaken"},
		"an outage lasts":                 {func(w *ChangesWorld) { w.Hindrance, w.Now = unavailable, now.Add(time.Minute) }, "", ChangesHindered, "ClusterNotAvailable"},
		"its claim is being deleted":      {func(w *ChangesWorld) { w.Hindrance, w.Useless = &Hindrance{Reason: "ClaimDeleting"}, true }, StopArchiver, ChangesHindered, "ClaimDeleting"},
		"the schedule is suspended":       {func(w *ChangesWorld) { w.Suspended = true }, StopArchiver, ChangesPaused, "Suspended"},
		"a finalizer holds its archiver":  {func(w *ChangesWorld) { w.Suspended, w.Ending, w.Progress = true, true, nil }, "", ChangesPaused, "Suspended"},
		"a held archiver still runs":      {func(w *ChangesWorld) { w.Ending = true }, "", ChangesHindered, "Terminating"},
		"the cluster goes to sleep":       {func(w *ChangesWorld) { w.Asleep = true }, StopArchiver, ChangesPaused, "Hibernated"},
		"the cluster sleeps":              {func(w *ChangesWorld) { w.Asleep, w.Exists, w.Differs = true, false, true }, "", ChangesPaused, "Hibernated"},
		"a restore needs the claim":       {func(w *ChangesWorld) { w.Filling = "back" }, StopArchiver, ChangesPaused, "Restoring"},
		"the status outlasts the pod":     {func(w *ChangesWorld) { w.Wanted = false }, StopArchiver, ChangesPaused, "Stopping"},
		"nobody wants changes any longer": {func(w *ChangesWorld) { w.Wanted, w.Exists = false, false }, "", ChangesOff, ""},
	} {
		w := ChangesWorld{Now: now, Wanted: true, Reported: true, Exists: true, Progress: &Progress{Until: now, Whole: true}}
		c.change(&w)
		if action, v := NextOfChanges(w); action != c.action || v.State != c.state || v.Reason != c.reason {
			t.Errorf("%s: got %q and %+v, want %q, %s and %s", name, action, v, c.action, c.state, c.reason)
		}
	}
}

func TestTheStatusFollowsAnArchiveOnceAMinute(t *testing.T) {
	p, err := ParseProgress([]byte(`{"from":"2026-03-01T11:00:00.250Z","until":"2026-03-01T12:00:00.750Z","revision":7,"gaps":0,"whole":true}`))
	if err != nil {
		t.Fatal(err)
	}
	s := p.Into(v1alpha1.ChangesStatus{}, ChangesCurrent)
	if !s.From.Time.Equal(at(t, "2026-03-01T11:00:01Z")) || !s.Until.Time.Equal(at(t, "2026-03-01T12:00:00Z")) || s.Revision != 7 {
		t.Errorf("got %+v, want times that a restore can reach", s)
	}
	writes := 0
	for range 600 {
		p.Until, p.Revision = p.Until.Add(time.Second), p.Revision+1
		if next := p.Into(s, ChangesCurrent); next != s {
			s, writes = next, writes+1
		}
	}
	if writes != 10 {
		t.Errorf("the status changed %d times in ten minutes", writes)
	}
	p.Until, p.Gaps, p.LastGap = p.Until.Add(time.Second), 1, p.Until
	if s = p.Into(s, ChangesStarting); s.Gaps != 1 || s.LastGap == nil {
		t.Errorf("a gap has to show at once: %+v", s)
	}
	if s = p.Into(s, ChangesHindered); !s.Until.Time.Equal(p.Until.Truncate(time.Second)) {
		t.Errorf("the end of an archive that is stuck has to be exact: %+v", s)
	}
	if got := (Progress{}).Into(s, ChangesStarting); got != s {
		t.Errorf("an archiver that knows nothing yet turns the status into %+v", got)
	}
}

func TestEachGapStartsOneBackup(t *testing.T) {
	c := newClock(t, "@yearly", "", "2026-03-01T12:00:00Z")
	c.takes = time.Minute
	c.w.LastGap = c.w.Now
	c.settle()
	c.w.LastGap = c.w.Now.Add(time.Second)
	if d := c.settle(); d.Reason != "Forbidden" {
		t.Errorf("the second backup does not wait for the first: %+v", d)
	}
	c.w.Now = c.w.Now.Add(time.Minute)
	c.settle()
	c.w.Backups = nil // the user deletes the backups
	c.settle()
	if want := []string{"gap-20260301120000", "gap-20260301120001"}; !slices.Equal(c.made, want) {
		t.Errorf("made %v, want %v", c.made, want)
	}
}

// gaps reports a new gap in the archive every minute.
func (c *clock) gaps(minutes int) {
	for range minutes {
		c.w.Now = c.w.Now.Add(time.Minute)
		c.w.LastGap = c.w.Now
		c.settle()
	}
}

func TestGapsDoNotCrowdOutEarlierBackups(t *testing.T) {
	c := newClock(t, "30 2 * * *", "", "2026-03-01T00:00:00Z")
	c.w.Retention = &Retention{KeepLast: 2}
	c.until("2026-03-03T12:00:00Z")
	c.gaps(5)
	if got, want := c.left(), []string{"202603020230", "202603030230", "gap-20260303120400", "gap-20260303120500"}; !slices.Equal(got, want) {
		t.Errorf("left are %q, want %q", got, want)
	}
	c.until("2026-03-05T12:00:00Z")
	if got, want := c.left(), []string{"202603040230", "202603050230"}; !slices.Equal(got, want) {
		t.Errorf("two days later, left are %q, want %q", got, want)
	}
}

func TestFrequentGapsHoldUpNothing(t *testing.T) {
	for _, replace := range []bool{false, true} {
		c := newClock(t, "30 2 * * *", "", "2026-03-01T02:00:00Z")
		c.takes, c.w.Replace, c.w.Retention = 3*time.Minute, replace, &Retention{KeepLast: 2}
		c.gaps(60)
		if left := c.left(); len(left) != 3 || left[0] != "202603010230" {
			t.Errorf("replace %t: left are %q, want the scheduled backup and the two newest", replace, left)
		}
	}
}

func TestAResultNamesItsMoment(t *testing.T) {
	r, err := ParseResult(`{"ok":true,"until":{"time":"2026-03-01T13:01:59.250+01:00","keyspace":"default","revision":7}}`)
	if err != nil || !r.Until.Time.Time.Equal(at(t, "2026-03-01T12:01:59.25Z")) || r.Until.Keyspace != "default" || r.Until.Revision != 7 {
		t.Errorf("got %+v, %v", r, err)
	}
}
