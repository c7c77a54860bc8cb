package storage

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/node/datadir"
	"metastore.io/metastore/server/node/discovery"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
)

// Begin is for Dir.Change. It marks the data dir as ready: from then on, a member can start with what
// it holds.
func (s *Storage) Begin(m *datadir.Marker) error {
	if err := s.Dir.RenewPlaceholder(m, s.o.Config.AsEtcd); err != nil {
		return err
	}
	m.Restoring, m.Ready = false, true
	return nil
}

// Bootstrap writes the state that all first members begin with: applied index 1
// of term 1, which holds the members.
func (s *Storage) Bootstrap(id discovery.Identity) error {
	if err := s.First.machine.Bootstrap(id.ClusterID, id.Members); err != nil {
		return fmt.Errorf("bootstrap: %w", err)
	}
	return s.beginLog(state.FirstGroup, state.First)
}

// beginLog makes the empty log of a group begin after an entry.
func (s *Storage) beginLog(id state.GroupID, at mvcc.Applied) error {
	err := s.Log.Append([]wal.Write{{
		Group:     replica.LogOf(s.Log, id).ID(),
		Reset:     &wal.Position{Index: at.Index, Term: at.Term},
		HardState: &raftpb.HardState{Term: &at.Term, Commit: &at.Index},
	}})
	if err != nil {
		return fmt.Errorf("bootstrap: %w", err)
	}
	return nil
}

// MatchUp makes sure that marker, log and state belong together.
func (s *Storage) MatchUp() error {
	m := s.Dir.Marker()
	cluster, _, err := m.IDs()
	if err != nil {
		return exit.Errorf(exit.Corrupt, "the marker's IDs are not readable: %w", err)
	}
	if got := s.First.machine.ClusterID(); got != 0 && got != cluster {
		return exit.Errorf(exit.Foreign, "the data dir %s is marked as cluster %s but its engine holds cluster %x", s.o.Config.DataDir, m.ClusterID, got)
	}
	if err := s.PrepareLevel(s.First.machine.Level()); err != nil {
		return err
	}
	return replica.Recover(s.Log, s.First.machine)
}

// PrepareLevel marks the data dir with a level that the cluster uses or is about to use. Versions
// that do not know this level then do not start on the dir.
func (s *Storage) PrepareLevel(l state.Level) error {
	return s.Dir.Change(func(m *datadir.Marker) error {
		if m.Format < int(l) {
			m.Format = int(l)
			if l > m.InitialLevel { // a new cluster has no older version to roll back to
				s.o.Config.Logger.Info("older versions cannot use this data dir any more", "format", m.Format)
			}
		}
		return nil
	})
}
