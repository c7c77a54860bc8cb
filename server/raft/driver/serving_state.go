package driver

import (
	"sync/atomic"

	"metastore.io/metastore/server/raft/raftgroup"
)

// servingMonitor decides the raftgroup.ServingState. The raft goroutine owns its counters.
type servingMonitor struct {
	state atomic.Uint32
	// silentTicks counts the ticks without a working connection to a leader. Raft's own view does not suffice: a
	// follower keeps its leader for up to two election timeouts, and forever if it can receive but not send.
	silentTicks int
	// behindTicks counts the ticks for which this member has known a leader and has been behind it.
	behindTicks int
}

func (m *servingMonitor) load() raftgroup.ServingState { return raftgroup.ServingState(m.state.Load()) }

// ServingState returns the state of the member as a whole, whose clients may use any of its groups. It is that of the
// first group, unless the member is behind in another. The leader of the first group ignores the others, so that
// members which are behind in different groups do not all turn their clients away.
func (g *Groups) ServingState() raftgroup.ServingState {
	first := g.FirstDriver().Status()
	state := first.ServingState
	if state != raftgroup.Serving || first.IsLeader() {
		return state
	}
	others := g.driversExceptFirst()
	if len(others) < len(g.Machine().AdditionalGroups()) {
		state = raftgroup.ServingSoon
	}
	for _, d := range others {
		switch s := d.servingMonitor.load(); s {
		case raftgroup.CatchingUp:
			return s
		case raftgroup.ServingSoon:
			state = s
		}
	}
	return state
}

func (d *Driver) tickServingState() {
	m := &d.servingMonitor
	m.silentTicks++
	if peer := d.raftGroup.TakeContact(); peer != 0 && !d.transport.ConnectedSince(peer).IsZero() {
		m.silentTicks = 0
	}
	m.behindTicks++
	if !d.catchUp.isBehind || d.raftGroup.Status().LeaderID == 0 {
		m.behindTicks = 0
	}
}

// publishServingState is called at the end of every iteration of the raft goroutine.
func (d *Driver) publishServingState() {
	state := d.judgeServingState()
	previous := d.servingMonitor.load()
	if state == previous {
		return
	}
	d.servingMonitor.state.Store(uint32(state))
	if state.IsFault() || previous.IsFault() {
		d.cfg.Logger.Info("this member "+state.String(), "group", d.cfg.GroupID)
	}
	d.leaderState.mu.Lock()
	defer d.leaderState.mu.Unlock()
	d.leaderState.notify()
}

func (d *Driver) judgeServingState() raftgroup.ServingState {
	m := &d.servingMonitor
	s := d.raftGroup.Status()
	switch {
	case m.silentTicks > d.cfg.ElectionTicks && !s.IsLeader(): // a leader that has lost its quorum steps down by itself
		return raftgroup.CutOff
	case d.catchUp.isBehind && m.behindTicks > d.cfg.ElectionTicks:
		return raftgroup.CatchingUp
	case d.raftGroup.IsDiskHung():
		return raftgroup.DiskHung
	case d.catchUp.isBehind || s.LeaderID == 0:
		return raftgroup.ServingSoon
	}
	return raftgroup.Serving
}
