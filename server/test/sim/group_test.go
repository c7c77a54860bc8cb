package sim

import (
	"cmp"
	"time"

	"metastore.io/metastore/server/raft/driver"
	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"
)

// firstGroup is the group that every process has.
const firstGroup = state.FirstGroup

// loop identifies one of the driver's goroutines.
type loop int

const (
	raftLoop loop = iota
	logLoop
	applyLoop
	maintenanceLoop
	readLoop
	numLoops
)

// groupDriver is a process's driver for one Raft group, together with the group's engine and state machine.
type groupDriver struct {
	r  *process
	id state.GroupID
	// durable is what this member has persisted, and oracle is what all members have applied.
	durable *durable
	oracle  *groupOracle

	engines *raftgroup.Engines
	// opened is the state machine that was opened at startup. See machine for the current one.
	opened    *state.Machine
	hub       *watch.Hub
	driver    driver.ManualDriver
	raftGroup *raftgroup.Group

	// busy is set while a loop runs a step, and scheduled while a step is queued. rerun is set if the loop
	// was woken during its step and needs another one.
	busy, scheduled, rerun [numLoops]bool
	// ticked is set if the clock has ticked since the last Raft step.
	ticked bool
	// flushNow forces the next maintenance step to flush the engine.
	flushNow bool
	// applyStalledUntil is the earliest time for the next apply step.
	applyStalledUntil int64
	// stepScheduled is set while stepLater has a compaction step pending.
	stepScheduled bool

	// installs counts the snapshots that were installed.
	installs     int
	appliedIndex uint64
	// strayLeases are the leases that a former leader keeps expiring under bugFollowerExpires.
	strayLeases *lease.Registry
	leaderTerm  uint64
	// confAtOpen is the first group's membership when this group was opened.
	confAtOpen state.ConfState

	receiving *transfer
	queued    []*transfer
	transfers []*transfer
}

// String identifies the member and the group.
func (g *groupDriver) String() string { return memberLabel(g.r.m.id, g.id) }

// machine returns the current state.
func (g *groupDriver) machine() *state.Machine {
	if g.driver.Driver != nil {
		return g.driver.Machine()
	}
	return g.opened
}

// applied returns the applied index, or 0 if the member does not have the group yet.
func (g *groupDriver) applied() uint64 {
	if g == nil {
		return 0
	}
	index, _ := g.machine().AppliedIndexAndTerm()
	return index
}

func (g *groupDriver) log() *wal.Group { return raftgroup.GroupLog(g.r.log, g.id) }

// isLeader reports whether the member believes that it is the group's leader.
func (g *groupDriver) isLeader() bool { return g.raftGroup.Status().IsLeader() }

// wakeLoops schedules a step for each loop that the driver has woken.
func (g *groupDriver) wakeLoops() {
	raft, log, apply, upkeep, read := g.driver.PendingWakeups()
	for o, woken := range [numLoops]bool{raft, log, apply, upkeep, read} {
		if woken {
			g.wake(loop(o))
		}
	}
}

// wake schedules a step of a loop after a short random delay.
func (g *groupDriver) wake(o loop) {
	if g.scheduled[o] {
		return
	}
	g.scheduled[o] = true
	w := g.r.w
	delay := w.between(5, 100)
	if w.chance(0.05) {
		delay += w.jitter(5 * millisecond)
	}
	if o == applyLoop {
		delay = max(delay, g.applyStalledUntil-w.now)
	}
	g.r.after(delay, func() {
		g.scheduled[o] = false
		g.runStep(o)
	})
}

// runStep runs one step of a loop as a task. If the loop is already in a step, it runs another one
// afterwards.
func (g *groupDriver) runStep(o loop) {
	if g.busy[o] {
		g.rerun[o] = true
		return
	}
	g.busy[o], g.rerun[o] = true, false
	g.r.spawn(func() {
		more, err := g.step(o)
		if err != nil {
			g.r.fail(err)
			return
		}
		g.busy[o] = false
		switch {
		case more && !g.rerun[o] && g.mayWaitForArchiver():
			g.stepLater()
		case more || g.rerun[o]:
			g.wake(o)
		}
	})
}

func (g *groupDriver) step(o loop) (more bool, err error) {
	switch o {
	case raftLoop:
		ticked := g.ticked
		g.ticked = false
		err = g.driver.StepRaft(ticked)
		if err == nil && g.r.m.process == g.r {
			g.injectLeaseClockBugs(ticked)
			g.removeUnknown()
		}
	case logLoop:
		err = g.driver.StepWAL()
	case applyLoop:
		more, err = g.driver.StepApply()
	case maintenanceLoop:
		// Occasionally flush even though no flush is due.
		now := g.flushNow || g.r.w.chance(0.02)
		g.flushNow = false
		err = cmp.Or(g.driver.StepFlush(now), g.truncateWholeLog())
	case readLoop:
		err = g.driver.StepCompactionScan()
	}
	return more, err
}

// doInRaftLoop queues f for the next Raft step.
func (g *groupDriver) doInRaftLoop(f func(*raftgroup.Group) error) {
	g.driver.ScheduleRaftCallback(f)
	g.wakeLoops()
}

// transferTo starts a leadership transfer to a member.
func (g *groupDriver) transferTo(id uint64) {
	g.doInRaftLoop(func(p *raftgroup.Group) error { p.TransferLeader(id); return nil })
}

// startTicking wakes the Raft and apply loops, and starts the ticker.
func (g *groupDriver) startTicking() {
	g.wake(raftLoop)
	g.wake(applyLoop)
	g.r.after(g.r.w.between(0, g.r.w.p.tick), g.tick)
}

func (g *groupDriver) tick() {
	r := g.r
	g.forgeHeartbeats()
	if r.m.clock.rate > 0 {
		g.ticked = true
		g.runStep(raftLoop)
	}
	if r.m.process == r && g == r.first {
		r.stopIfRemoved()
	}
	if r.m.process == r {
		r.after(r.m.tickInterval(), g.tick)
	}
}

// checkState checks the invariants that must hold between any two steps.
func (g *groupDriver) checkState() {
	w, s, m, log := g.r.w, g.raftGroup.Status(), g.machine(), g.log()
	applied, _ := m.AppliedIndexAndTerm()
	switch {
	case applied < g.appliedIndex:
		w.failf("member %s: the applied index fell from %d to %d", g, g.appliedIndex, applied)
	case s.AppliedIndex > s.CommitIndex:
		w.failf("member %s: applied %d, committed %d", g, s.AppliedIndex, s.CommitIndex)
	case log.FirstIndex() > g.durable.flushedIndex+1:
		w.failf("member %s: the log begins at %d, but only %d is durable in the engine", g, log.FirstIndex(), g.durable.flushedIndex)
	case g.hub.Rev() != m.KV().Rev():
		w.failf("member %s: revision %d is published and %d readable", g, g.hub.Rev(), m.KV().Rev())
	}
	if s.IsLeader() {
		g.oracle.recordLeader(w, s.Term, g.r.m.id)
	}
}

func (g *groupDriver) noVoteTerm() uint64 {
	if g.id != firstGroup {
		return 0
	}
	return g.r.m.noVoteTerm
}

// config returns the driver's configuration.
func (g *groupDriver) config() driver.Config {
	r := g.r
	p := &r.w.p
	return driver.Config{
		ID: r.m.id, ClusterID: clusterID, GroupID: g.id, Groups: r.all, IncarnationID: r.incarnation,
		NeedsAdmission: r.needsAdmission && g.id == firstGroup, LastNonVotingTerm: g.noVoteTerm(),
		Log: &checkedLog{Log: r.log, g: g}, Engines: g.engines, StateMachine: g.opened, WatchHub: g.hub, EventSink: checkedEvents{g.hub, g},
		Runtime: simRuntime{r}, Observer: expiryObserver{driver.NopObserver{}, g}, Logger: discardLogger,
		WrapApplier:   func(a driver.Applier) driver.Applier { return checkedApplier{a, g} },
		WrapEventSink: func(e raftgroup.WatchEventSink) raftgroup.WatchEventSink { return checkedKeyspaceEvents{e, g} },
		TickInterval:  time.Duration(p.tick) * time.Microsecond, ElectionTicks: electionTicks,
		PreVote: p.preVote, InitialElectionTickAdvance: true,
		FlushAfterEntries: p.snapshotEntries, SnapshotCatchUpEntries: p.catchUpEntries,
		CompactionBatchRows: p.compactRows, MinKeysForIndexCheckpoint: p.minCheckpointKeys, LogLimits: p.logLimits,
		RequestTimeout: time.Duration(requestTimeout) * time.Microsecond,
		OnGroupAdded:   r.openMissing, OnMemberRemoved: r.removedByPeers,
	}
}
