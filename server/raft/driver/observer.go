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
	// ObserveApply is called after a batch of committed entries was applied and its watch events were
	// published.
	ObserveApply(took time.Duration)
	// ObserveCompactionStep is called after a compaction has removed a batch of rows. pause is how long that
	// step kept entries from being applied.
	ObserveCompactionStep(pause time.Duration, rows uint64)
	// ObserveCompactionFinished is called after a compaction removed its last row.
	ObserveCompactionFinished(took time.Duration)
	// ObserveFlush is called after an engine flush and the log truncation that follows it. sync is the duration of
	// the flush alone.
	ObserveFlush(sync, total time.Duration)
	// ObserveSnapshotStored is called after a received snapshot was stored. sync is the time from receiving
	// its last row until it was durable, and total also includes the transfer.
	ObserveSnapshotStored(sync, total time.Duration)
	// ObserveLearnerPromotion is called on the leader with the outcome of a learner promotion.
	ObserveLearnerPromotion(err error)
	// ObserveExpiredLeases is called when this member, as the leader of term, proposes the revocation of a
	// keyspace's expired leases.
	ObserveExpiredLeases(keyspace state.KeyspaceID, term uint64, leases []lease.ID)
}

// NopObserver is an Observer that does nothing. Embed it to implement only some of the methods.
type NopObserver struct{}

func (NopObserver) ObserveApply(time.Duration)                                {}
func (NopObserver) ObserveCompactionStep(time.Duration, uint64)               {}
func (NopObserver) ObserveCompactionFinished(time.Duration)                   {}
func (NopObserver) ObserveFlush(time.Duration, time.Duration)                 {}
func (NopObserver) ObserveSnapshotStored(time.Duration, time.Duration)        {}
func (NopObserver) ObserveLearnerPromotion(error)                             {}
func (NopObserver) ObserveExpiredLeases(state.KeyspaceID, uint64, []lease.ID) {}

// Stats holds the driver's counters since the member started.
type Stats struct {
	// SlowApplyCount counts the applies that took longer than Config.SlowApplyThreshold.
	SlowApplyCount uint64
	// LateHeartbeatCount counts the heartbeats that this member sent late as the leader.
	LateHeartbeatCount uint64
	// SlowLeaderTransferCount counts the transfers that Groups.HandOver has started.
	SlowLeaderTransferCount uint64
	// SlowReadIndexCount counts the ReadIndex requests that were retried for lack of a response.
	// FailedReadIndexCount counts the linearizable reads that timed out or were canceled.
	SlowReadIndexCount, FailedReadIndexCount uint64
	// InstallingSnapshot is set while a received snapshot is being installed.
	InstallingSnapshot bool
}

// statsCounters holds the atomic counters from which Driver.Stats builds its result.
type statsCounters struct {
	slowApplyCount, lateHeartbeatCount, failedReadCount atomic.Uint64
	slowLeaderTransferCount                             atomic.Uint64
	installingSnapshot                                  atomic.Bool
}

// Stats returns the current counters.
func (d *Driver) Stats() Stats {
	return Stats{
		SlowApplyCount: d.counters.slowApplyCount.Load(), LateHeartbeatCount: d.counters.lateHeartbeatCount.Load(),
		SlowLeaderTransferCount: d.counters.slowLeaderTransferCount.Load(),
		FailedReadIndexCount:    d.counters.failedReadCount.Load(),
		SlowReadIndexCount:      d.raftGroup.Reads.RetryCount(), InstallingSnapshot: d.counters.installingSnapshot.Load(),
	}
}

// heartbeatMonitor detects when a leader sends heartbeats late because a slow disk or CPU starvation has
// delayed the raft goroutine. Only that goroutine uses it.
type heartbeatMonitor struct {
	interval   time.Duration
	lastTickAt time.Time
}

// checkTickDelay is called on every tick, which is when a leader sends heartbeats, and reports whether and by how much
// the tick is late. A follower's ticks are never late.
func (c *heartbeatMonitor) checkTickDelay(now time.Time, isLeader bool) (delay time.Duration, late bool) {
	since := now.Sub(c.lastTickAt)
	first := c.lastTickAt.IsZero()
	c.lastTickAt = now
	if !isLeader {
		c.lastTickAt = time.Time{}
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

// recordStep updates the compaction metrics after one step of a compaction. begin is when the step started,
// more is true if further steps follow, and before and after are the compaction counters around the step.
func (c *compactionTimer) recordStep(begin time.Time, more bool, before, after state.CompactionStats) {
	if c.startedAt.IsZero() {
		c.startedAt = begin
	}
	if rows := after.RemovedRowCount - before.RemovedRowCount; rows > 0 {
		c.observer.ObserveCompactionStep(time.Since(begin), rows)
	}
	if after.FinishedCount > before.FinishedCount {
		took := time.Since(c.startedAt)
		c.observer.ObserveCompactionFinished(took)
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
	lastFlushDuration time.Duration
}

func (t *flushTimingEngine) Flush() error {
	begin := time.Now()
	err := t.Engine.Flush()
	t.lastFlushDuration = time.Since(begin)
	return err
}
