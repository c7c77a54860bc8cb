package driver

import (
	"log/slog"
	"sync/atomic"
	"time"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/state"
)

// Observer is told what the host does and how long it takes. Its methods run
// concurrently, and must not block: the goroutine that does the work waits for them.
type Observer interface {
	// Applied: a run of committed entries was applied and published.
	Applied(took time.Duration)
	// Swept: a step of a compaction removed rows. No entries were applied meanwhile.
	Swept(pause time.Duration, rows uint64)
	// SweepEnded: a compaction has removed its last row.
	SweepEnded(took time.Duration)
	// Flushed: the state was made durable, which took sync, and then the log was
	// shortened.
	Flushed(sync, total time.Duration)
	// SnapshotStored: a received snapshot was stored. sync is the time between its last
	// row and when it was durable.
	SnapshotStored(sync, total time.Duration)
	// Promoted: this member, as leader, promoted a learner, or failed to.
	Promoted(err error)
	// Expiring: this member, as leader of a term, proposes to revoke expired leases of a
	// keyspace.
	Expiring(in state.KeyspaceID, term uint64, leases []lease.ID)
}

// Unobserved is an Observer that does nothing. Embed it to implement some methods only.
type Unobserved struct{}

func (Unobserved) Applied(time.Duration)                         {}
func (Unobserved) Swept(time.Duration, uint64)                   {}
func (Unobserved) SweepEnded(time.Duration)                      {}
func (Unobserved) Flushed(time.Duration, time.Duration)          {}
func (Unobserved) SnapshotStored(time.Duration, time.Duration)   {}
func (Unobserved) Promoted(error)                                {}
func (Unobserved) Expiring(state.KeyspaceID, uint64, []lease.ID) {}

// Counts counts what happened on this member since its start.
type Counts struct {
	// SlowApplies counts applies that took longer than WarnApplyAfter.
	SlowApplies uint64
	// LateHeartbeats counts heartbeats that this member, as leader, sent too late.
	LateHeartbeats uint64
	// SlowReads counts rounds of linearizable reads that were repeated because no answer
	// came. FailedReads counts reads that got no answer.
	SlowReads, FailedReads uint64
	// Installing: a received snapshot is replacing the state just now.
	Installing bool
}

// counters holds the values for Counts.
type counters struct {
	slowApplies, lateHeartbeats, failedReads atomic.Uint64
	installing                               atomic.Bool
}

// Counts returns the counts so far.
func (h *Host) Counts() Counts {
	return Counts{
		SlowApplies: h.counters.slowApplies.Load(), LateHeartbeats: h.counters.lateHeartbeats.Load(),
		FailedReads: h.counters.failedReads.Load(),
		SlowReads:   h.replica.Reads.Slow(), Installing: h.counters.installing.Load(),
	}
}

// heartbeatClock finds heartbeats that a leader sends too late, because a slow disk or
// too few cores held up its goroutine. It belongs to the raft goroutine.
type heartbeatClock struct {
	interval time.Duration
	last     time.Time
}

// late is called at each tick, which is when a leader sends heartbeats. Ticks of a
// follower do not count.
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

// sweepClock measures how long compactions take. It belongs to the apply goroutine.
type sweepClock struct {
	o      Observer
	logger *slog.Logger
	begun  time.Time
}

// step notes a step of a compaction: when it began, whether there are more, and the
// totals before and after it.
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

// timedFlush is an engine that measures its last Flush.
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
