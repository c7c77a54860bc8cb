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
	l := heartbeatMonitor{interval: interval}
	now := time.Unix(1000, 0)
	for i, c := range []struct {
		after time.Duration
		leads bool
		delay time.Duration
		late  bool
	}{
		{interval, true, 0, false}, // the first tick cannot be late
		{interval, true, 0, false},
		{2 * interval, true, interval, false},
		{3 * interval, true, 2 * interval, true},
		{9 * interval, false, 0, false},
		{9 * interval, true, 0, false}, // the first tick after regaining leadership cannot be late
		{5 * interval, true, 4 * interval, true},
	} {
		now = now.Add(c.after)
		delay, late := l.checkTickDelay(now, c.leads)
		if late != c.late || (late && delay != c.delay) {
			t.Errorf("tick %d: got late %v by %s, want %v by %s", i, late, delay, c.late, c.delay)
		}
	}
}

// compactionRecorder records the steps of compactions.
type compactionRecorder struct {
	NopObserver
	rows  []uint64
	ended int
}

func (d *compactionRecorder) ObserveCompactionStep(_ time.Duration, rows uint64) {
	d.rows = append(d.rows, rows)
}
func (d *compactionRecorder) ObserveCompactionFinished(took time.Duration) {
	if took >= 0 {
		d.ended++
	}
}

// Steps that remove no rows are not reported as pauses, and a compaction finishes exactly once.
func TestCompactionTimer(t *testing.T) {
	d := &compactionRecorder{}
	c := compactionTimer{observer: d, logger: slog.New(slog.DiscardHandler)}
	var before state.CompactionStats
	for _, step := range []struct {
		more         bool
		sweeps, rows uint64
	}{{true, 0, 0}, {true, 0, 3}, {true, 0, 0}, {false, 1, 2}, {false, 0, 0}, {false, 1, 0}} {
		after := state.CompactionStats{
			FinishedCount: before.FinishedCount + step.sweeps, RemovedRowCount: before.RemovedRowCount + step.rows,
		}
		c.recordStep(time.Now(), step.more, before, after)
		before = after
	}
	if !slices.Equal(d.rows, []uint64{3, 2}) || d.ended != 2 || !c.startedAt.IsZero() {
		t.Errorf("got rows %v, %d compactions, begun at %v; want [3 2], 2 and none under way", d.rows, d.ended, c.startedAt)
	}
}

// A canceled read counts as failed.
func TestFailedReads(t *testing.T) {
	d := newDriver(t, memdisk.New(1), 1, 1, 2) // no leader without the second member
	d.Start(&noPeers{}, nil)
	t.Cleanup(d.Close)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := d.ReadBarrier(ctx); err == nil {
		t.Fatal("it was read")
	}
	if n := d.Stats().FailedReadIndexCount; n != 1 {
		t.Errorf("%d reads failed, want 1", n)
	}
}
