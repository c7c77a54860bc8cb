package storage

import (
	"errors"
	"slices"

	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/state"
)

// Group has the engines and the state of one group. All groups share the log, and each has an engine
// of its own.
type Group struct {
	Engines *replica.Engines
	// machine is the state as it was opened. host has the present one, since a snapshot from another
	// member replaces it.
	machine *state.Machine
	host    Host
}

// Host runs a group over its state.
type Host interface{ Machine() *state.Machine }

// HandTo gives the state to a host, before the host starts.
func (g *Group) HandTo(h Host) { g.host = h }

// Machine returns the present state; nil before it is open.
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

// OpenGroup opens what this member has of any group except the first one, or makes the group's first
// state. After an error, Close closes what was opened, and nobody may open the group again before.
func (s *Storage) OpenGroup(i state.GroupInfo) (*Group, error) {
	g := &Group{}
	s.further = append(s.further, g)
	o, err := s.openGroupEngine(g, i.ID)
	if err != nil {
		return nil, err
	}
	g.Engines.HasImageRoom = s.o.Shares.HasImageRoom
	if g.machine, err = s.openState(g.Engines, o); err != nil {
		return nil, err
	}
	return g, s.matchUpGroup(g.machine, i)
}

// openGroupEngine opens the engine of any group except the first one, and returns the options for
// opening its state.
func (s *Storage) openGroupEngine(g *Group, id state.GroupID) (o state.Options, err error) {
	if err := s.o.EngineBudget.Divide(1 + len(s.Home().Groups())); err != nil {
		s.o.Config.Logger.Warn("the engines need more memory than they should until the next start", "error", err)
	}
	var e engine.Engine
	if g.Engines, e, err = replica.OpenEngines(s.Dir.FS(), s.Dir.EnginePath(id), s.opener(id)); err != nil {
		return o, err
	}
	// Without this, a power failure could remove the group's engine, but not its log.
	if err := s.Dir.Sync(); err != nil {
		return o, errors.Join(err, e.Close())
	}
	o = s.stateOptions(e)
	o.Group, o.Home = id, s.Home
	return o, nil
}

// matchUpGroup makes sure that the log and the state of a group belong together.
func (s *Storage) matchUpGroup(m *state.Machine, i state.GroupInfo) error {
	if err := s.beginGroup(m, i); err != nil {
		return err
	}
	return replica.Recover(s.Log, m)
}

// Home is the present state of the first group.
func (s *Storage) Home() *state.Machine { return s.First.Machine() }

// beginGroup writes the first state of a group, if the group began with this member. Any other
// member gets its state from the group's leader.
//
// An empty log means that this member has never taken part in the group, so that it has forgotten
// nothing.
func (s *Storage) beginGroup(m *state.Machine, i state.GroupInfo) error {
	log := replica.LogOf(s.Log, i.ID)
	applied, _ := m.Applied()
	if log.HardState() != nil || log.LastIndex() > 0 || applied > state.First.Index {
		return nil
	}
	cluster, self, err := s.Dir.Marker().IDs()
	if err != nil || !slices.ContainsFunc(i.First, func(m state.Member) bool { return m.ID == self }) {
		return err
	}
	if applied == 0 {
		if err := m.Bootstrap(cluster, i.First); err != nil {
			return err
		}
	}
	return s.beginLog(i.ID, state.First)
}
