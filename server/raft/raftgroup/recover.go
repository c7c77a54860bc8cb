package raftgroup

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3"

	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/state"
)

// ErrLogInconsistent means that a member's WAL does not match its engine, because entries or votes are
// missing. The member must not start.
var ErrLogInconsistent = errors.New("raftgroup: the WAL does not match the state machine")

// ErrDataLost means that a member has an empty WAL, although the leader knows that it has acknowledged
// entries.
var ErrDataLost = errors.New("raftgroup: this member has started before and its data is gone")

// ReconcileLogWithState checks that the WAL and the state machine are consistent. It repairs one case, by
// resetting the log: the state is ahead of the log, because the member stopped after it had installed a snapshot or
// applied committed entries, but before the WAL had them.
func ReconcileLogWithState(log *wal.Log, m *state.Machine) error {
	group := GroupLog(log, m.Group())
	applied, appliedTerm := m.AppliedIndexAndTerm()
	if applied == 0 {
		// Only a new member that is waiting for its first snapshot has an empty state machine, and such a
		// member cannot have log entries either.
		if group.LastIndex() > 0 {
			return fmt.Errorf("%w: no entry is applied, but the log begins at index %d", ErrLogInconsistent, group.FirstIndex())
		}
		return nil
	}
	if raft.IsEmptyHardState(group.HardState()) {
		return fmt.Errorf("%w: the applied index is %d, but the log is empty", ErrLogInconsistent, applied)
	}
	if group.FirstIndex() > applied+1 {
		return fmt.Errorf("%w: the applied index is %d, but the log begins at %d", ErrLogInconsistent, applied, group.FirstIndex())
	}
	if applied <= group.LastIndex() {
		term, err := group.Term(applied)
		if err != nil {
			return fmt.Errorf("read the term of the applied index %d: %w", applied, err)
		}
		if term == appliedTerm {
			return nil
		}
	}
	hard := group.HardState()
	commit := max(hard.GetCommit(), applied)
	hard.Commit = &commit
	return log.Append([]wal.Write{{
		GroupID: group.ID(), ResetTo: &wal.Position{Index: applied, Term: appliedTerm}, HardState: hard,
	}})
}

// replayBatchBytes limits the entries that ReplayLog and CheckLog hold in memory.
const replayBatchBytes = 4 << 20

// ReplayLog applies the log's entries up to last, even if they are not known to be committed. It is used to
// force a new cluster, and to check a data directory.
func ReplayLog(log *wal.Group, m *state.Machine, last uint64) error {
	applied, _ := m.AppliedIndexAndTerm()
	return forEachEntryBatch(log, applied+1, last, func(entries []state.Entry) error {
		for i := range entries {
			entries[i].NoClientWaiting = true
		}
		for len(entries) > 0 {
			out, err := m.Apply(entries)
			if err != nil {
				return fmt.Errorf("apply entries from %d: %w", entries[0].Index, err)
			}
			entries = entries[len(out.EntryResults):]
		}
		return m.FinishLargeDeletes()
	})
}

// CheckLog reads and decodes all entries of a log that ReconcileLogWithState has accepted, and checks that
// the hard state is consistent with them.
func CheckLog(log *wal.Group) error {
	first, last := log.FirstIndex(), log.LastIndex()
	var term uint64
	err := forEachEntryBatch(log, first, last, func(entries []state.Entry) error {
		for _, e := range entries {
			if e.Term < term {
				return fmt.Errorf("%w: entry %d has term %d, but the previous entry has term %d", ErrLogInconsistent, e.Index, e.Term, term)
			}
			term = e.Term
		}
		return nil
	})
	if err != nil {
		return err
	}
	hard := log.HardState()
	if hard.GetCommit() > last || hard.GetTerm() < term {
		return fmt.Errorf("%w: the hard state has commit index %d and term %d, but the log ends at index %d of term %d",
			ErrLogInconsistent, hard.GetCommit(), hard.GetTerm(), last, term)
	}
	return nil
}

// forEachEntryBatch decodes the entries from first to last, and passes them to fn in batches of limited size.
func forEachEntryBatch(group *wal.Group, first, last uint64, fn func([]state.Entry) error) error {
	for first <= last {
		stored, err := group.Entries(first, last+1, replayBatchBytes)
		if err != nil {
			return fmt.Errorf("read the WAL from index %d: %w", first, err)
		}
		entries := make([]state.Entry, len(stored))
		for i, e := range stored {
			if entries[i], _, err = decodeEntry(e); err != nil {
				return fmt.Errorf("%w: decode entry %d: %w", ErrLogInconsistent, e.GetIndex(), err)
			}
		}
		if err := fn(entries); err != nil {
			return err
		}
		first += uint64(len(stored))
	}
	return nil
}
