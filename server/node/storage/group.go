package storage

import (
	"errors"
	"slices"

	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/state"
)

// Group holds the engines and the state machine of one Raft group. All groups share the WAL, but each has its
// own engine.
type Group struct {
	Engines *replica.Engines
	// initialStateMachine is the state machine as it was opened. stateMachineOwner has the current one,
	// because installing a snapshot replaces it.
	machine *state.Machine
	host    Host
}

// Host runs a Raft group and owns its current state machine.
type Host interface{ Machine() *state.Machine }

// SetStateMachineOwner transfers ownership of the state machine to h. Call it before the group's Raft driver
// starts.
func (g *Group) SetHost(h Host) { g.host = h }

// Machine returns the current state machine, or nil if it has not been opened.
func (g *Group) Machine() *state.Machine {
	if g.host != nil {
		return g.host.Machine()
	}
	return g.machine
}

func (g *Group) close() error {
	m := g.Machine()
	if m == nil {
		return nil
	}
	return m.Close()
}

// OpenGroup opens the local data of a group other than the first, or creates the group's initial state. After
// an error, the group must not be opened again until Close has released what was opened.
func (s *Storage) OpenGroup(i state.GroupInfo) (*Group, error) {
	g := &Group{}
	s.additionalGroups = append(s.additionalGroups, g)
	o, err := s.openGroupEngine(g, i.ID)
	if err != nil {
		return nil, err
	}
	g.Engines.HasCheckpointSpace = s.opts.Budgets.HasCheckpointSpace
	if g.machine, err = s.openState(g.Engines, o); err != nil {
		return nil, err
	}
	return g, s.recoverGroup(g.machine, i)
}

// openGroupEngine opens the engine of a group other than the first, and returns the options for opening its
// state machine.
func (s *Storage) openGroupEngine(g *Group, id state.GroupID) (o state.Options, err error) {
	if err := s.opts.EngineBudget.Divide(1 + len(s.FirstMachine().Groups())); err != nil {
		s.opts.Config.Logger.Warn("the engines will exceed their memory budget until the next restart", "error", err)
	}
	var e engine.Engine
	if g.Engines, e, err = replica.OpenEngines(s.Dir.FS(), s.Dir.EnginePath(id), s.opener(id)); err != nil {
		return o, err
	}
	// Without this fsync, a power failure could lose the group's engine but keep its log.
	if err := s.Dir.Sync(); err != nil {
		return o, errors.Join(err, e.Close())
	}
	o = s.stateOptions(e)
	o.Group, o.FirstGroupMachine = id, s.FirstMachine
	return o, nil
}

// recoverGroup verifies that a group's log and state machine are consistent with each other, and recovers the
// group.
func (s *Storage) recoverGroup(m *state.Machine, i state.GroupInfo) error {
	if err := s.bootstrapGroup(m, i); err != nil {
		return err
	}
	return replica.Recover(s.Log, m)
}

// FirstMachine returns the current state machine of the first group.
func (s *Storage) FirstMachine() *state.Machine { return s.First.Machine() }

// bootstrapGroup writes a group's initial state if this member is one of the group's initial members. Other
// members receive their state from the group's leader.
//
// An empty log means that this member has never participated in the group, so it cannot have lost any state.
func (s *Storage) bootstrapGroup(m *state.Machine, i state.GroupInfo) error {
	log := replica.GroupLog(s.Log, i.ID)
	applied, _ := m.Applied()
	if log.HardState() != nil || log.LastIndex() > 0 || applied > state.BootstrapEntry.Index {
		return nil
	}
	cluster, self, err := s.Dir.Marker().IDs()
	if err != nil || !slices.ContainsFunc(i.InitialMembers, func(m state.Member) bool { return m.ID == self }) {
		return err
	}
	if applied == 0 {
		if err := m.Bootstrap(cluster, i.InitialMembers); err != nil {
			return err
		}
	}
	return s.initLog(i.ID, state.BootstrapEntry)
}
