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

// MarkInitialized is a callback for Dir.UpdateMetadata. It marks the data directory as initialized, after
// which a member can start from its contents.
func (s *Storage) MarkReady(m *datadir.Marker) error {
	if err := s.Dir.RenewPlaceholder(m, s.opts.Config.EtcdSettingsOnly); err != nil {
		return err
	}
	m.Restoring, m.Ready = false, true
	return nil
}

// Bootstrap writes the state that all initial members start with: the membership, at applied index 1 of term
// 1.
func (s *Storage) Bootstrap(id discovery.Identity) error {
	if err := s.First.machine.Bootstrap(id.ClusterID, id.Members); err != nil {
		return fmt.Errorf("bootstrap: %w", err)
	}
	return s.initLog(state.FirstGroup, state.BootstrapEntry)
}

// initLog initializes a group's empty Raft log to start after the given entry.
func (s *Storage) initLog(id state.GroupID, at mvcc.Applied) error {
	err := s.Log.Append([]wal.Write{{
		Group:     replica.GroupLog(s.Log, id).ID(),
		Reset:     &wal.Position{Index: at.Index, Term: at.Term},
		HardState: &raftpb.HardState{Term: &at.Term, Commit: &at.Index},
	}})
	if err != nil {
		return fmt.Errorf("bootstrap: %w", err)
	}
	return nil
}

// Recover verifies that the MARKER file, the WAL and the state machine are consistent with each other, and
// recovers the first group.
func (s *Storage) Recover() error {
	m := s.Dir.Marker()
	cluster, _, err := m.IDs()
	if err != nil {
		return exit.Errorf(exit.Corrupt, "the marker contains invalid IDs: %w", err)
	}
	if got := s.First.machine.ClusterID(); got != 0 && got != cluster {
		return exit.Errorf(exit.WrongDataDir, "the data directory %s is marked as cluster %s, but its engine holds cluster %x", s.opts.Config.DataDir, m.ClusterID, got)
	}
	if err := s.PrepareLevel(s.First.machine.Level()); err != nil {
		return err
	}
	return replica.Recover(s.Log, s.First.machine)
}

// RecordFeatureLevel records in the data directory's MARKER file a feature level that the cluster uses or is
// about to use. Versions that do not support this level then refuse to open the data directory.
func (s *Storage) PrepareLevel(l state.Level) error {
	return s.Dir.UpdateMarker(func(m *datadir.Marker) error {
		if m.Format < int(l) {
			m.Format = int(l)
			if l > m.InitialLevel { // a new cluster has no older version to roll back to
				s.opts.Config.Logger.Info("older versions can no longer use this data directory", "format", m.Format)
			}
		}
		return nil
	})
}
