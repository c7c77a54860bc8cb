package driver

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"time"

	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// A heartbeat is late if more than two intervals have passed since the previous one, and this member was the
// leader throughout.
func TestLateHeartbeats(t *testing.T) {
	const interval = 100 * time.Millisecond
	l := heartbeatClock{interval: interval}
	now := time.Unix(1000, 0)
	for i, c := range []struct {
		after time.Duration
		leads bool
		by    time.Duration
		late  bool
	}{
		{interval, true, 0, false}, // the first has no predecessor
		{interval, true, 0, false},
		{2 * interval, true, interval, false},
		{3 * interval, true, 2 * interval, true},
		{9 * interval, false, 0, false},
		{9 * interval, true, 0, false}, // the first after regaining leadership
		{5 * interval, true, 4 * interval, true},
	} {
		now = now.Add(c.after)
		by, late := l.late(now, c.leads)
		if late != c.late || (late && by != c.by) {
			t.Errorf("tick %d: got late %v by %s, want %v by %s", i, late, by, c.late, c.by)
		}
	}
}

// compactionRecorder records the steps of compactions.
type sweepDiary struct {
	Unobserved
	rows  []uint64
	ended int
}

func (d *sweepDiary) Swept(_ time.Duration, rows uint64) { d.rows = append(d.rows, rows) }
func (d *sweepDiary) SweepEnded(took time.Duration) {
	if took >= 0 {
		d.ended++
	}
}

// Steps that remove no rows are not reported as pauses, and a compaction finishes exactly once.
func TestSweepClock(t *testing.T) {
	d := &sweepDiary{}
	c := sweepClock{o: d, logger: slog.New(slog.DiscardHandler)}
	var before state.Swept
	for _, step := range []struct {
		more         bool
		sweeps, rows uint64
	}{{true, 0, 0}, {true, 0, 3}, {true, 0, 0}, {false, 1, 2}, {false, 0, 0}, {false, 1, 0}} {
		after := state.Swept{Sweeps: before.Sweeps + step.sweeps, Rows: before.Rows + step.rows}
		c.step(time.Now(), step.more, before, after)
		before = after
	}
	if !slices.Equal(d.rows, []uint64{3, 2}) || d.ended != 2 || !c.begun.IsZero() {
		t.Errorf("got rows %v, %d compactions, begun at %v; want [3 2], 2 and none under way", d.rows, d.ended, c.begun)
	}
}

// A canceled read counts as failed.
func TestFailedReads(t *testing.T) {
	h := newHost(t, memdisk.New(1), 1, 1, 2) // no leader without the second member
	h.Start(&nobody{}, nil)
	t.Cleanup(h.Close)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := h.ReadBarrier(ctx); err == nil {
		t.Fatal("it was read")
	}
	if n := h.Counts().FailedReads; n != 1 {
		t.Errorf("%d reads failed, want 1", n)
	}
}
