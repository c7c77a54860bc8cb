package driver

import (
	"log/slog"
	"sync/atomic"
	"time"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/state"
)

// Observer receives the driver's events and their durations, for metrics. Its methods are called concurrently
// from the goroutines that do the work, and must not block.
type Observer interface {
	// Applied is called after a batch of committed entries was applied and published.
	Applied(took time.Duration)
	// CompactionStep is called after a compaction step removed rows. No entries were applied during pause.
	Swept(pause time.Duration, rows uint64)
	// CompactionFinished is called after a compaction removed its last row.
	SweepEnded(took time.Duration)
	// Flushed is called after an engine flush and the log truncation that follows it. sync is the duration of
	// the flush alone.
	Flushed(sync, total time.Duration)
	// SnapshotStored is called after a received snapshot was stored. sync is the time from its last row until
	// it was durable.
	SnapshotStored(sync, total time.Duration)
	// Promoted is called on the leader with the outcome of a learner promotion.
	Promoted(err error)
	// LeasesExpired is called when this member, as the leader of term, proposes the revocation of a
	// keyspace's expired leases.
	Expiring(in state.KeyspaceID, term uint64, leases []lease.ID)
}

// NopObserver is an Observer that does nothing. Embed it to implement only some of the methods.
type Unobserved struct{}

func (Unobserved) Applied(time.Duration)                         {}
func (Unobserved) Swept(time.Duration, uint64)                   {}
func (Unobserved) SweepEnded(time.Duration)                      {}
func (Unobserved) Flushed(time.Duration, time.Duration)          {}
func (Unobserved) SnapshotStored(time.Duration, time.Duration)   {}
func (Unobserved) Promoted(error)                                {}
func (Unobserved) Expiring(state.KeyspaceID, uint64, []lease.ID) {}

// Stats holds the driver's counters since the member started.
type Counts struct {
	// SlowApplies counts the applies that took longer than Config.SlowApplyThreshold.
	SlowApplies uint64
	// LateHeartbeats counts the heartbeats that this member sent late as the leader.
	LateHeartbeats uint64
	// SlowReads counts the ReadIndex requests that were retried for lack of a response. FailedReads counts
	// the linearizable reads that timed out or were canceled.
	SlowReads, FailedReads uint64
	// InstallingSnapshot is set while a received snapshot is being installed.
	Installing bool
}

// counters holds the live values behind Stats.
type counters struct {
	slowApplies, lateHeartbeats, failedReads atomic.Uint64
	installing                               atomic.Bool
}

// Stats returns the current counters.
func (h *Host) Counts() Counts {
	return Counts{
		SlowApplies: h.counters.slowApplies.Load(), LateHeartbeats: h.counters.lateHeartbeats.Load(),
		FailedReads: h.counters.failedReads.Load(),
		SlowReads:   h.replica.Reads.Slow(), Installing: h.counters.installing.Load(),
	}
}

// heartbeatMonitor detects heartbeats that a leader sends late because a slow disk or CPU starvation delayed
// the raft goroutine, which owns it.
type heartbeatClock struct {
	interval time.Duration
	last     time.Time
}

// check is called on every tick, which is when a leader sends heartbeats, and reports whether and by how much
// the tick is late. A follower's ticks are never late.
func (c *heartbeatClock) late(now time.Time, leads bool) (by time.Duration, late bool) {
	since := now.Sub(c.last)
	first := c.last.IsZero()
	c.last = now
	if !leads {
		c.last = time.Time{}
		return 0, false
	}
	return since - c.interval, !first && since > 2*c.interval
}

// compactionTimer measures the duration of compactions. It is owned by the apply goroutine.
type sweepClock struct {
	o      Observer
	logger *slog.Logger
	begun  time.Time
}

// step records a compaction step, given its start time, whether more steps follow, and the totals before and
// after it.
func (c *sweepClock) step(begin time.Time, more bool, before, after state.Swept) {
	if c.begun.IsZero() {
		c.begun = begin
	}
	if rows := after.Rows - before.Rows; rows > 0 {
		c.o.Swept(time.Since(begin), rows)
	}
	if after.Sweeps > before.Sweeps {
		took := time.Since(c.begun)
		c.o.SweepEnded(took)
		c.logger.Info("finished scheduled compaction", "took", took.String())
		c.begun = begin
	}
	if !more {
		c.begun = time.Time{}
	}
}

// flushTimingEngine wraps an engine and measures the duration of its last Flush.
type timedFlush struct {
	engine.Engine
	took time.Duration
}

func (t *timedFlush) Flush() error {
	begin := time.Now()
	err := t.Engine.Flush()
	t.took = time.Since(begin)
	return err
}
