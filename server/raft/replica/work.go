package replica

import (
	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/raft/wal"
)

// Work is the next batch of work that Raft requests. The driver passes Append to the WAL goroutine and Apply
// to the apply goroutine, each in order. It sends Messages immediately, because everything they depend on is
// already durable.
type Work struct {
	Messages []*raftpb.Message
	Append   *Append
	Apply    *Apply
}

// Append is a write that the WAL must make durable, together with the messages that may be sent only
// afterwards (invariant 3 in ARCHITECTURE.md).
type Append struct {
	Write     wal.Write
	Snapshot  *raftpb.Snapshot
	responses []*raftpb.Message
	// voteChanged is set if the term or the vote has changed since the last append.
	voteChanged bool
	// durable is closed by MarkDurable. It is nil if nothing waits for this append.
	durable chan struct{}
}

// MarkDurable signals that WALWrite is durable. The goroutine that performs the append must call it once,
// before AppendDone and before the next append.
func (a *Append) MarkDurable() {
	if a.durable != nil {
		close(a.durable)
	}
}

// Empty reports whether there is nothing to write.
func (a *Append) Empty() bool {
	return a.Write.HardState == nil && len(a.Write.Entries) == 0 && a.Snapshot == nil
}

// maxInlineBytes is the size of the largest entry that the raft goroutine appends itself.
const maxInlineBytes = 64 << 10

// CanAppendInline reports whether the raft goroutine may perform an append itself, which saves waking the WAL
// goroutine. No other append may be pending. In addition, the append must either change only the commit
// index, which needs no disk write, or be a small append on a leader that is the only voter, so that no other
// voter is waiting for the raft goroutine.
func (r *Replica) CanAppendInline(a *Append) bool {
	if r.pendingAppends != 1 || a.Snapshot != nil || a.Write.Durable {
		return false
	}
	switch n := len(a.Write.Entries); {
	case n == 0:
		return !a.voteChanged
	case n == 1:
		return r.isSoleVoter && !a.voteChanged && len(a.Write.Entries[0].GetData()) <= maxInlineBytes
	}
	return false
}

// Apply is a batch of committed entries for the Applier.
type Apply struct {
	Entries  []*raftpb.Entry
	response *raftpb.Message
	after    *Append // must be durable first, if not nil
}

// WaitFor returns a channel that is closed once the entries may be applied, or nil if they may be applied
// immediately. Later entries have to wait as well.
func (a *Apply) WaitFor() <-chan struct{} {
	if a.after == nil {
		return nil
	}
	return a.after.durable
}
