package raftgroup

import (
	"fmt"
	"slices"
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"
)

// applyScheduler decides which entries the Applier gets. Raft releases a committed entry only once it is in this
// member's WAL, so one slow disk would delay all clients of its member. But a committed entry is durable on a quorum,
// and can be applied ahead of the local fsync, as in https://github.com/tikv/tikv/issues/16717. When Raft releases it
// later, it is only acknowledged.
//
// The engine may then become durable ahead of the WAL. After a crash, that looks like a snapshot that was installed
// before the log was reset, which ReconcileLogWithState repairs. Three rules keep it safe:
//   - An entry waits until its term is durable, or the member could restart in a term before that of its state.
//   - A membership change is never applied ahead; see delayConfChangeUntilDurable.
//   - The log is not truncated beyond releasedIndex, because Raft has yet to read the entries after it.
type applyScheduler struct {
	// unsynced holds consecutive entries at the end of Raft's log that are neither known to be durable nor scheduled.
	unsynced []*raftpb.Entry
	// commitIndex is that of the latest append, and durableTerm that of the latest completed one.
	commitIndex, durableTerm uint64
	// scheduledIndex is the last entry that went to the Applier. It is never below releasedIndex, the last entry that
	// Raft has released.
	scheduledIndex uint64
	releasedIndex  atomic.Uint64
	// inFlightBytes is the size of the batches that are not applied yet, and lastInFlight the latest of them, or nil.
	inFlightBytes int
	lastInFlight  *ApplyBatch
}

// ReleasedIndex returns the index up to which Raft no longer needs the log to apply entries. It may be called from any
// goroutine.
func (r *Group) ReleasedIndex() uint64 { return r.applyScheduler.releasedIndex.Load() }

func (s *applyScheduler) observeAppend(a *AppendBatch) {
	s.commitIndex = max(s.commitIndex, a.WALWrite.HardState.GetCommit())
	if a.Snapshot != nil {
		s.unsynced = nil
	}
	if entries := a.WALWrite.Entries; len(entries) > 0 {
		kept := s.countUpTo(entries[0].GetIndex() - 1) // a new leader may overwrite the others
		s.unsynced = slices.Replace(s.unsynced, kept, len(s.unsynced), entries...)
	}
}

func (s *applyScheduler) observeDurable(a *AppendBatch) {
	s.durableTerm = max(s.durableTerm, a.WALWrite.HardState.GetTerm())
	if entries := a.WALWrite.Entries; len(entries) > 0 {
		s.unsynced = dropLeadingElements(s.unsynced, s.countUpTo(entries[len(entries)-1].GetIndex()))
	}
}

// countUpTo returns the number of unsynced entries up to index.
func (s *applyScheduler) countUpTo(index uint64) int { return countEntriesUpTo(s.unsynced, index) }

func countEntriesUpTo(consecutive []*raftpb.Entry, index uint64) int {
	if len(consecutive) == 0 || index < consecutive[0].GetIndex() {
		return 0
	}
	return min(int(index-consecutive[0].GetIndex())+1, len(consecutive))
}

// scheduleReleased returns those of the entries that Raft has released that were not applied ahead.
func (s *applyScheduler) scheduleReleased(released []*raftpb.Entry) []*raftpb.Entry {
	last := released[len(released)-1].GetIndex()
	rest := released[countEntriesUpTo(released, s.scheduledIndex):]
	s.releasedIndex.Store(last)
	s.scheduledIndex = max(s.scheduledIndex, last)
	s.inFlightBytes += entryDataBytes(rest)
	return rest
}

// scheduleAhead appends the unsynced entries that may be applied to entries.
func (s *applyScheduler) scheduleAhead(entries []*raftpb.Entry) []*raftpb.Entry {
	n := 0
	for ; n < len(s.unsynced) && s.mayApplyAhead(s.unsynced[n]); n++ {
		s.scheduledIndex++
		s.inFlightBytes += len(s.unsynced[n].GetData())
	}
	entries = append(slices.Clip(entries), s.unsynced[:n]...)
	s.unsynced = dropLeadingElements(s.unsynced, n)
	return entries
}

func (s *applyScheduler) mayApplyAhead(e *raftpb.Entry) bool {
	isNext := e.GetIndex() == s.scheduledIndex+1 // the entries after a snapshot are not
	isCommitted := e.GetIndex() <= s.commitIndex
	isTermDurable := e.GetTerm() <= s.durableTerm
	isCommand := e.GetType() == raftpb.EntryNormal
	return isNext && isCommitted && isTermDurable && isCommand && s.inFlightBytes < maxApplyBatchBytes
}

func (s *applyScheduler) observeApplied(a *ApplyBatch) {
	s.inFlightBytes -= entryDataBytes(a.Entries)
	if s.lastInFlight == a {
		s.lastInFlight = nil
	}
}

func entryDataBytes(entries []*raftpb.Entry) (bytes int) {
	for _, e := range entries {
		bytes += len(e.GetData())
	}
	return bytes
}

// nextApplyBatch returns the entries to apply, or nil. released is Raft's MsgStorageApply, or nil.
func (r *Group) nextApplyBatch(released *raftpb.Message) (batch *ApplyBatch) {
	s := &r.applyScheduler
	var entries []*raftpb.Entry
	if released != nil {
		entries = s.scheduleReleased(released.GetEntries())
	}
	if !r.diskStallDetector.isHung() {
		entries = s.scheduleAhead(entries)
	}
	if len(entries) > 0 {
		batch = &ApplyBatch{Entries: entries}
		s.lastInFlight = batch
		r.committedTerm = max(r.committedTerm, entries[len(entries)-1].GetTerm())
	}
	// Raft must hear that entries are applied only once they and all earlier ones are.
	switch last := s.lastInFlight; {
	case last == nil:
		if err := r.acknowledgeApplied(released.GetResponses()); err != nil {
			r.storage.fatalErr = err
		}
	case last.raftResponses == nil:
		last.raftResponses = slices.Clip(released.GetResponses())
	default:
		last.raftResponses = append(last.raftResponses, released.GetResponses()...)
	}
	return batch
}

func (r *Group) acknowledgeApplied(responses []*raftpb.Message) error {
	for _, m := range responses {
		if err := r.rawNode.Step(m); err != nil {
			return fmt.Errorf("notify Raft of applied entries: %w", err)
		}
		r.appliedTerm = m.GetEntries()[len(m.GetEntries())-1].GetTerm()
	}
	return nil
}
