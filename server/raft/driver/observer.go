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
	CompactionStep(pause time.Duration, rows uint64)
	// CompactionFinished is called after a compaction removed its last row.
	CompactionFinished(took time.Duration)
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
	LeasesExpired(keyspace state.KeyspaceID, term uint64, leases []lease.ID)
}

// NopObserver is an Observer that does nothing. Embed it to implement only some of the methods.
type NopObserver struct{}

func (NopObserver) Applied(time.Duration)                              {}
func (NopObserver) CompactionStep(time.Duration, uint64)               {}
func (NopObserver) CompactionFinished(time.Duration)                   {}
func (NopObserver) Flushed(time.Duration, time.Duration)               {}
func (NopObserver) SnapshotStored(time.Duration, time.Duration)        {}
func (NopObserver) Promoted(error)                                     {}
func (NopObserver) LeasesExpired(state.KeyspaceID, uint64, []lease.ID) {}

// Stats holds the driver's counters since the member started.
type Stats struct {
	// SlowApplies counts the applies that took longer than Config.SlowApplyThreshold.
	SlowApplies uint64
	// LateHeartbeats counts the heartbeats that this member sent late as the leader.
	LateHeartbeats uint64
	// SlowReadIndexCount counts the ReadIndex requests that were retried for lack of a response.
	// FailedReadIndexCount counts the linearizable reads that timed out or were canceled.
	SlowReads, FailedReads uint64
	// InstallingSnapshot is set while a received snapshot is being installed.
	InstallingSnapshot bool
}

// counters holds the live values behind Stats.
type counters struct {
	slowApplies, lateHeartbeats, failedReads atomic.Uint64
	installing                               atomic.Bool
}

// Stats returns the current counters.
func (d *Driver) Stats() Stats {
	return Stats{
		SlowApplies: d.counters.slowApplies.Load(), LateHeartbeats: d.counters.lateHeartbeats.Load(),
		FailedReads: d.counters.failedReads.Load(),
		SlowReads:   d.replica.Reads.Retries(), InstallingSnapshot: d.counters.installing.Load(),
	}
}

// heartbeatMonitor detects heartbeats that a leader sends late because a slow disk or CPU starvation delayed
// the raft goroutine, which owns it.
type heartbeatMonitor struct {
	interval time.Duration
	last     time.Time
}

// check is called on every tick, which is when a leader sends heartbeats, and reports whether and by how much
// the tick is late. A follower's ticks are never late.
func (c *heartbeatMonitor) check(now time.Time, isLeader bool) (delay time.Duration, late bool) {
	since := now.Sub(c.last)
	first := c.last.IsZero()
	c.last = now
	if !isLeader {
		c.last = time.Time{}
		return 0, false
	}
	return since - c.interval, !first && since > 2*c.interval
}

// compactionTimer measures the duration of compactions. It is owned by the apply goroutine.
type compactionTimer struct {
	observer  Observer
	logger    *slog.Logger
	startedAt time.Time
}

// step records a compaction step, given its start time, whether more steps follow, and the totals before and
// after it.
func (c *compactionTimer) step(begin time.Time, more bool, before, after state.SweepStats) {
	if c.startedAt.IsZero() {
		c.startedAt = begin
	}
	if rows := after.Rows - before.Rows; rows > 0 {
		c.observer.CompactionStep(time.Since(begin), rows)
	}
	if after.Sweeps > before.Sweeps {
		took := time.Since(c.startedAt)
		c.observer.CompactionFinished(took)
		c.logger.Info("finished scheduled compaction", "took", took.String())
		c.startedAt = begin
	}
	if !more {
		c.startedAt = time.Time{}
	}
}

// flushTimingEngine wraps an engine and measures the duration of its last Flush.
type flushTimingEngine struct {
	engine.Engine
	took time.Duration
}

func (t *flushTimingEngine) Flush() error {
	begin := time.Now()
	err := t.Engine.Flush()
	t.took = time.Since(begin)
	return err
}
