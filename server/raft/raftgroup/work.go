package raftgroup

import (
	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/raft/wal"
)

// ReadyBatch holds the work from one raft.Ready: a WAL append, committed entries to apply, and messages to
// send. The driver passes Append to the WAL goroutine and Apply to the apply goroutine, each in order. It
// sends Messages immediately, because everything they depend on is already durable.
type ReadyBatch struct {
	Messages []*raftpb.Message
	Append   *AppendBatch
	Apply    *ApplyBatch
}

// AppendBatch is a write that the WAL must make durable, together with the messages that may be sent only
// afterwards (invariant 3 in ARCHITECTURE.md).
type AppendBatch struct {
	WALWrite          wal.Write
	Snapshot          *raftpb.Snapshot
	messagesAfterSync []*raftpb.Message
	// termOrVoteChanged is set if the term or the vote has changed since the last append.
	termOrVoteChanged bool
	// durableCh is closed by MarkDurable. It is nil unless an ApplyBatch has to wait for this append.
	durableCh chan struct{}
}

// MarkDurable signals that WALWrite is durable. The goroutine that performs the append must call it once,
// before AppendDone and before the next append.
func (a *AppendBatch) MarkDurable() {
	if a.durableCh != nil {
		close(a.durableCh)
	}
}

// IsEmpty reports whether there is nothing to write.
func (a *AppendBatch) IsEmpty() bool {
	return a.WALWrite.HardState == nil && len(a.WALWrite.Entries) == 0 && a.Snapshot == nil
}

// maxInlineAppendBytes is the size of the largest entry that the raft goroutine writes to the WAL itself,
// instead of handing it to the WAL goroutine.
const maxInlineAppendBytes = 64 << 10

// CanAppendInline reports whether the raft goroutine may write batch a to the WAL itself, which saves waking
// the WAL goroutine. No other append may be pending. In addition, one of the following must hold:
//   - The batch changes only the commit index, which needs no disk write.
//   - The batch is small and this member is the only voter, so that blocking the raft goroutine delays no
//     other voter.
func (r *Group) CanAppendInline(a *AppendBatch) bool {
	if r.pendingAppendCount != 1 || a.Snapshot != nil || a.WALWrite.SyncCommitIndex {
		return false
	}
	switch n := len(a.WALWrite.Entries); {
	case n == 0:
		return !a.termOrVoteChanged
	case n == 1:
		return r.isSoleVoter && !a.termOrVoteChanged && len(a.WALWrite.Entries[0].GetData()) <= maxInlineAppendBytes
	}
	return false
}

// ApplyBatch is a batch of committed entries for the Applier.
type ApplyBatch struct {
	Entries []*raftpb.Entry
	// raftResponses is owned by the raft goroutine, which may add to it while the batch is being applied.
	raftResponses      []*raftpb.Message
	prerequisiteAppend *AppendBatch // if not nil, must be durable before Entries are applied
}

// ReadyToApplyCh returns a channel that is closed once the entries may be applied, or nil if they may be
// applied immediately. A batch with a membership change has to wait until its commit index is durable in the
// WAL, and later batches wait behind it.
func (a *ApplyBatch) ReadyToApplyCh() <-chan struct{} {
	if a.prerequisiteAppend == nil {
		return nil
	}
	return a.prerequisiteAppend.durableCh
}
