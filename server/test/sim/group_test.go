package sim

import (
	"cmp"
	"time"

	"metastore.io/metastore/server/raft/driver"
	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"
)

// firstGroup is the group that every process has.
const firstGroup = state.FirstGroup

// loop identifies one of the driver's goroutines.
type owner int

const (
	raftOwner owner = iota
	logOwner
	applyOwner
	upkeepOwner
	readOwner
	owners
)

// groupDriver is a process's driver for one Raft group, together with the group's engine and state machine.
type groupHost struct {
	r  *process
	id state.GroupID
	// durable is what this member has persisted, and oracle is what all members have applied.
	durable *durable
	truth   *groupTruth

	engines *replica.Engines
	// opened is the state machine that was opened at startup. See machine for the current one.
	opened  *state.Machine
	hub     *watch.Hub
	host    driver.Manual
	replica *replica.Replica

	// busy is set while a loop runs a step, and scheduled while a step is queued. rerun is set if the loop
	// was woken during its step and needs another one.
	busy, awake, again [owners]bool
	// ticked is set if the clock has ticked since the last Raft step.
	ticked bool
	// flushNow forces the next maintenance step to flush the engine.
	flushNow bool
	// applyStalledUntil is the earliest time for the next apply step.
	idleUntil int64
	// stepScheduled is set while stepLater has a compaction step pending.
	stepsLater bool

	// installing is set from the installation of a snapshot until the Raft log has been reset.
	installing bool
	// installs counts the snapshots that were installed.
	installs     int
	appliedIndex uint64
	// strayLeases are the leases that a former leader keeps expiring under bugFollowerExpires.
	strayLeases *lease.Registry
	leaderTerm  uint64
	// confAtOpen is the first group's membership when this group was opened.
	known state.ConfState

	receiving *transfer
	queued    []*transfer
	transfers []*transfer
}

// String identifies the member and the group.
func (g *groupHost) String() string { return nameIn(g.r.m.id, g.id) }

// machine returns the current state.
func (g *groupHost) machine() *state.Machine {
	if g.host.Driver != nil {
		return g.host.Machine()
	}
	return g.opened
}

// applied returns the applied index, or 0 if the member does not have the group yet.
func (g *groupHost) applied() uint64 {
	if g == nil {
		return 0
	}
	index, _ := g.machine().Applied()
	return index
}

func (g *groupHost) log() *wal.Group { return replica.GroupLog(g.r.log, g.id) }

// isLeader reports whether the member believes that it is the group's leader.
func (g *groupHost) isLeader() bool { return g.replica.Status().IsLeader() }

// wakeLoops schedules a step for each loop that the driver has woken.
func (g *groupHost) wakeOwners() {
	raft, log, apply, upkeep, read := g.host.PendingWakeups()
	for o, woken := range [owners]bool{raft, log, apply, upkeep, read} {
		if woken {
			g.wake(owner(o))
		}
	}
}

// wake schedules a step of a loop after a short random delay.
func (g *groupHost) wake(o owner) {
	if g.awake[o] {
		return
	}
	g.awake[o] = true
	w := g.r.w
	delay := w.between(5, 100)
	if w.chance(0.05) {
		delay += w.about(5 * millisecond)
	}
	if o == applyOwner {
		delay = max(delay, g.idleUntil-w.now)
	}
	g.r.after(delay, func() {
		g.awake[o] = false
		g.turn(o)
	})
}

// runStep runs one step of a loop as a task. If the loop is already in a step, it runs another one
// afterwards.
func (g *groupHost) turn(o owner) {
	if g.busy[o] {
		g.again[o] = true
		return
	}
	g.busy[o], g.again[o] = true, false
	g.r.spawn(func() {
		more, err := g.takeTurn(o)
		if err != nil {
			g.r.fail(err)
			return
		}
		g.busy[o] = false
		switch {
		case more && !g.again[o] && g.mayWaitForArchiver():
			g.stepLater()
		case more || g.again[o]:
			g.wake(o)
		}
	})
}

func (g *groupHost) takeTurn(o owner) (more bool, err error) {
	switch o {
	case raftOwner:
		ticked := g.ticked
		g.ticked = false
		err = g.host.StepRaft(ticked)
		if err == nil && g.r.m.process == g.r {
			g.plantClocks(ticked)
			g.removeUnknown()
		}
	case logOwner:
		err = g.host.StepWAL()
	case applyOwner:
		more, err = g.host.StepApply()
	case upkeepOwner:
		// Occasionally flush even though no flush is due.
		now := g.flushNow || g.r.w.chance(0.02)
		g.flushNow = false
		err = cmp.Or(g.host.StepFlush(now), g.compactAll())
	case readOwner:
		err = g.host.StepScan()
	}
	return more, err
}

// doInRaftLoop queues f for the next Raft step.
func (g *groupHost) later(f func(*replica.Replica) error) {
	g.host.Do(f)
	g.wakeOwners()
}

// transferTo starts a leadership transfer to a member.
func (g *groupHost) transferTo(id uint64) {
	g.later(func(p *replica.Replica) error { p.TransferLeader(id); return nil })
}

// startTicking wakes the Raft and apply loops, and starts the ticker.
func (g *groupHost) begin() {
	g.wake(raftOwner)
	g.wake(applyOwner)
	g.r.after(g.r.w.between(0, g.r.w.p.tick), g.tick)
}

func (g *groupHost) tick() {
	r := g.r
	g.beatOn()
	if r.m.clock.rate > 0 {
		g.ticked = true
		g.turn(raftOwner)
	}
	if r.m.process == r && g == r.first {
		r.leave()
	}
	if r.m.process == r {
		r.after(r.m.untilTick(), g.tick)
	}
}

// checkState checks the invariants that must hold between any two steps.
func (g *groupHost) checkState() {
	w, s, m, log := g.r.w, g.replica.Status(), g.machine(), g.log()
	applied, _ := m.Applied()
	switch {
	case applied < g.appliedIndex:
		w.failf("member %s: the applied index fell from %d to %d", g, g.appliedIndex, applied)
	case !g.installing && applied > log.LastIndex():
		w.failf("member %s: applied %d, beyond the log's last index %d", g, applied, log.LastIndex())
	case s.Applied > s.Committed:
		w.failf("member %s: applied %d, committed %d", g, s.Applied, s.Committed)
	case log.FirstIndex() > g.durable.flushedIndex+1:
		w.failf("member %s: the log begins at %d, but only %d is durable in the engine", g, log.FirstIndex(), g.durable.flushedIndex)
	case g.hub.Rev() != m.KV().Rev():
		w.failf("member %s: revision %d is published and %d readable", g, g.hub.Rev(), m.KV().Rev())
	}
	if s.IsLeader() {
		g.truth.leads(w, s.Term, g.r.m.id)
	}
}

func (g *groupHost) noVoteTerm() uint64 {
	if g.id != firstGroup {
		return 0
	}
	return g.r.m.noVoteTerm
}

// config returns the driver's configuration.
func (g *groupHost) config() driver.Config {
	r := g.r
	p := &r.w.p
	return driver.Config{
		ID: r.m.id, ClusterID: clusterID, Group: g.id, Groups: r.all, Incarnation: r.incarnation, NeedsAdmission: r.newcomer && g.id == firstGroup, NoVoteTerm: g.noVoteTerm(),
		Log: &hostLog{Log: r.log, g: g}, Engines: g.engines, Machine: g.opened, Hub: g.hub, Events: hostEvents{g.hub, g},
		Runtime: hostRuntime{r}, Observer: hostObserver{driver.NopObserver{}, g}, Logger: quiet,
		WrapApplier:  func(a driver.Applier) driver.Applier { return hostApplier{a, g} },
		WrapEvents:   func(e replica.Events) replica.Events { return groupEvents{e, g} },
		TickInterval: time.Duration(p.tick) * time.Microsecond, ElectionTicks: electionTicks,
		PreVote: p.preVote, InitialElectionTickAdvance: true,
		SnapshotEntries: p.snapshotEntries, CatchUpEntries: p.catchUpEntries, CompactionBatchRows: p.compactRows, MinCheckpointKeys: p.minImageKeys, LogLimits: p.logLimits,
		RequestTimeout: time.Duration(requestTimeout) * time.Microsecond,
		OnGroupAdded:   r.openMissing, OnRemoved: r.removedByPeers,
	}
}
