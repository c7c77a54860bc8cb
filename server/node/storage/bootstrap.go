package storage

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/node/datadir"
	"metastore.io/metastore/server/node/discovery"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
)

// MarkInitialized is a callback for Dir.UpdateMetadata. It marks the data directory as initialized, after
// which a member can start from its contents.
func (s *Storage) MarkInitialized(m *datadir.MemberMetadata) error {
	if err := s.DataDir.RotateEtcdDBPlaceholderID(m, s.opts.Config.WritesEtcdDBPlaceholder); err != nil {
		return err
	}
	m.RestoreInProgress = false
	m.IsInitialized = true
	return nil
}

// Bootstrap writes the state that all initial members start with: the membership, at applied index 1 of term
// 1.
func (s *Storage) Bootstrap(id discovery.MemberIdentity) error {
	if err := s.FirstGroup.initialStateMachine.Bootstrap(id.ClusterID, id.InitialMembers); err != nil {
		return fmt.Errorf("bootstrap: %w", err)
	}
	return s.initRaftLog(state.FirstGroup, state.BootstrapEntry)
}

// initRaftLog initializes a group's empty Raft log, so that its first entry will follow the given index and
// term.
func (s *Storage) initRaftLog(id state.GroupID, at mvcc.AppliedEntryID) error {
	err := s.WAL.Append([]wal.Write{{
		GroupID:   raftgroup.GroupLog(s.WAL, id).ID(),
		ResetTo:   &wal.Position{Index: at.Index, Term: at.Term},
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
	m := s.DataDir.Metadata()
	cluster, _, err := m.ParseClusterAndMemberID()
	if err != nil {
		return exit.Errorf(exit.DataCorrupt, "the marker file contains an invalid cluster or member ID: %w", err)
	}
	if got := s.FirstGroup.initialStateMachine.ClusterID(); got != 0 && got != cluster {
		return exit.Errorf(exit.WrongDataDir,
			"the data directory %s is marked as cluster %s, but its engine holds cluster %x", s.opts.Config.DataDir, m.ClusterID, got)
	}
	if err := s.RecordFeatureLevel(s.FirstGroup.initialStateMachine.FeatureLevel()); err != nil {
		return err
	}
	return raftgroup.ReconcileLogWithState(s.WAL, s.FirstGroup.initialStateMachine)
}

// RecordFeatureLevel records in the data directory's MARKER file a feature level that the cluster uses or is
// about to use. Versions that do not support this level then refuse to open the data directory.
func (s *Storage) RecordFeatureLevel(l state.FeatureLevel) error {
	return s.DataDir.UpdateMetadata(func(m *datadir.MemberMetadata) error {
		if m.FeatureLevel < int(l) {
			m.FeatureLevel = int(l)
			// Log only if this is an upgrade. A new cluster that reaches its initial feature level has no older version
			// to roll back to.
			if l > m.InitialFeatureLevel {
				s.opts.Config.Logger.Info("older versions can no longer use this data directory", "format", m.FeatureLevel)
			}
		}
		return nil
	})
}
