package replica

import (
	"errors"
	"fmt"
	"sync/atomic"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/state"
)

// storage lets raft read the log and describe the applied state: it implements
// raft.Storage. Only the raft goroutine calls it, while the log and apply goroutines
// write.
type storage struct {
	log *wal.Group
	// initialHard and initialConf are read once, when raft starts.
	initialHard *raftpb.HardState
	initialConf *raftpb.ConfState
	// machine is the state that snapshots are taken from.
	machine *atomic.Pointer[state.Machine]
	// failed is the first error from reading the log, or says that entries are missing. Raft
	// does not return it: it sends a snapshot instead, or panics.
	failed error
}

// lacks tells whether a leader's message shows that this member has lost entries: its disk may
// have come back with older contents. A heartbeat names a commit index only up to the last entry
// that this member has acknowledged in the leader's term. Raft would panic.
func (s *storage) lacks(m *raftpb.Message) bool {
	if m.GetType() != raftpb.MsgHeartbeat {
		return false
	}
	last := s.log.LastIndex()
	if m.GetCommit() <= last {
		return false
	}
	why := ErrLogBroken
	if last == 0 {
		why = ErrDataLost
	}
	s.failed = fmt.Errorf("%w: this member has acknowledged the entries up to index %d, but its log ends at %d", why, m.GetCommit(), last)
	return true
}

func (s *storage) InitialState() (*raftpb.HardState, *raftpb.ConfState, error) {
	return s.initialHard, s.initialConf, nil
}

func (s *storage) Entries(lo, hi, maxBytes uint64) ([]*raftpb.Entry, error) {
	entries, err := s.log.Entries(lo, hi, maxBytes)
	if err != nil && s.failed == nil && !errors.Is(err, raft.ErrCompacted) && !errors.Is(err, raft.ErrUnavailable) {
		s.failed = fmt.Errorf("read the log: %w", err)
	}
	return entries, err
}

func (s *storage) Term(i uint64) (uint64, error) { return s.log.Term(i) }

func (s *storage) LastIndex() (uint64, error) { return s.log.LastIndex(), nil }

func (s *storage) FirstIndex() (uint64, error) { return s.log.FirstIndex(), nil }

// Snapshot describes the applied state. The host takes the snapshot itself later, of
// this state or a newer one, and corrects the metadata (see SnapshotMessage). Raft
// accepts that a follower then has more than expected.
func (s *storage) Snapshot() (*raftpb.Snapshot, error) {
	m := s.machine.Load()
	snap, err := m.Snapshot()
	if err != nil {
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	defer func() { _ = snap.Close() }() // nothing was read through it
	if snap.Index == 0 {
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	return snapshotOf(snap.Index, snap.Term, snap.ConfState), nil
}

// SnapshotMessage returns raft's message m with the metadata of the snapshot that is
// sent. It may be newer than the state that raft saw.
func SnapshotMessage(m *raftpb.Message, index, term uint64, c state.ConfState) *raftpb.Message {
	return &raftpb.Message{
		Type: m.Type, To: m.To, From: m.From, Term: m.Term, Snapshot: snapshotOf(index, term, c),
	}
}

func snapshotOf(index, term uint64, c state.ConfState) *raftpb.Snapshot {
	return &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
		Index: &index, Term: &term, ConfState: confStateOf(c),
	}}
}

func confStateOf(c state.ConfState) *raftpb.ConfState {
	return raftpb.EnsureConfState(&raftpb.ConfState{Voters: c.Voters, Learners: c.Learners})
}
