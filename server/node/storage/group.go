package storage

import (
	"errors"
	"slices"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/state"
)

// GroupStorage holds the storage engine and the state machine of one Raft group. All groups share the WAL,
// but each has its own engine.
type GroupStorage struct {
	Engines *raftgroup.Engines
	// initialStateMachine is the state machine that was opened from disk. Installing a Raft snapshot replaces
	// it, so once the group is running, get the current one from stateMachineOwner.
	initialStateMachine *state.Machine
	stateMachineOwner   StateMachineOwner
}

// StateMachineOwner provides the current state machine of a running Raft group. The state machine is replaced
// whenever a Raft snapshot is installed.
type StateMachineOwner interface{ Machine() *state.Machine }

// SetStateMachineOwner sets the object, normally the group's Raft driver, from which Machine gets the current
// state machine. Call it before the driver starts.
func (g *GroupStorage) SetStateMachineOwner(h StateMachineOwner) { g.stateMachineOwner = h }

// Machine returns the current state machine, or nil if it has not been opened.
func (g *GroupStorage) Machine() *state.Machine {
	if g.stateMachineOwner != nil {
		return g.stateMachineOwner.Machine()
	}
	return g.initialStateMachine
}

func (g *GroupStorage) close() error {
	m := g.Machine()
	if m == nil {
		return nil
	}
	return m.Close()
}

// OpenGroup opens the local data of a Raft group other than the first, or creates the group's initial state.
// If it fails, call Close before opening the same group again.
func (s *Storage) OpenGroup(i state.GroupInfo) (*GroupStorage, error) {
	g := &GroupStorage{}
	s.additionalGroups = append(s.additionalGroups, g)
	o, err := s.openGroupEngine(g, i.ID)
	if err != nil {
		return nil, err
	}
	g.Engines.HasCheckpointSpace = s.opts.ResourceBudgets.HasSpaceForIndexCheckpoint
	if g.initialStateMachine, err = s.openStateMachine(g.Engines, o); err != nil {
		return nil, err
	}
	return g, s.recoverGroup(g.initialStateMachine, i)
}

// openGroupEngine opens the engine of a group other than the first, and returns the options for opening its
// state machine.
func (s *Storage) openGroupEngine(g *GroupStorage, id state.GroupID) (o state.Options, err error) {
	if err := s.opts.RocksDBBudget.SetShareCount(1 + len(s.FirstGroupStateMachine().AdditionalGroups())); err != nil {
		s.opts.Config.Logger.Warn("the RocksDB engines will exceed their shared memory budget until the next restart", "error", err)
	}
	var e engine.Engine
	if g.Engines, e, err = raftgroup.OpenEngines(s.DataDir.FS(), s.DataDir.EnginePath(id), s.newEngineOpener(id)); err != nil {
		return o, err
	}
	// Make the group's new engine directory durable. Otherwise a power failure could lose the directory while
	// the group's entries in the WAL survive.
	if err := s.DataDir.Sync(); err != nil {
		return o, errors.Join(err, e.Close())
	}
	o = s.stateMachineOptions(e)
	o.Group = id
	o.FirstGroupMachine = s.FirstGroupStateMachine
	return o, nil
}

// recoverGroup verifies that a group's log and state machine are consistent with each other, and recovers the
// group.
func (s *Storage) recoverGroup(m *state.Machine, i state.GroupInfo) error {
	if err := s.bootstrapGroup(m, i); err != nil {
		return err
	}
	return raftgroup.ReconcileLogWithState(s.WAL, m)
}

// FirstGroupStateMachine returns the current state machine of the first group.
func (s *Storage) FirstGroupStateMachine() *state.Machine { return s.FirstGroup.Machine() }

// bootstrapGroup writes a group's initial state if this member is one of the group's initial members. Other
// members receive their state from the group's leader.
//
// An empty log means that this member has never participated in the group, so it cannot have lost any state.
func (s *Storage) bootstrapGroup(m *state.Machine, i state.GroupInfo) error {
	log := raftgroup.GroupLog(s.WAL, i.ID)
	applied, _ := m.AppliedIndexAndTerm()
	if log.HardState() != nil || log.LastIndex() > 0 || applied > state.BootstrapEntry.Index {
		return nil
	}
	cluster, self, err := s.DataDir.Metadata().ParseClusterAndMemberID()
	if err != nil || !slices.ContainsFunc(i.InitialMembers, func(m state.Member) bool { return m.ID == self }) {
		return err
	}
	if applied == 0 {
		if err := m.Bootstrap(cluster, i.InitialMembers); err != nil {
			return err
		}
	}
	return s.initRaftLog(i.ID, state.BootstrapEntry)
}
