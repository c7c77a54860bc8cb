package replica

import (
	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/raft/wal"
)

// Work is the next work that raft requests. The host passes Append to the log goroutine and
// Apply to the apply goroutine, each in order. It sends Messages at once, since everything
// that they depend on is durable.
type Work struct {
	Messages []*raftpb.Message
	Append   *Append
	Apply    *Apply
}

// Append holds a change that the log has to make durable, and the messages that may be sent
// only after that (invariant 3).
type Append struct {
	Write     wal.Write
	Snapshot  *raftpb.Snapshot
	responses []*raftpb.Message
	// newVote says that the term or the vote has changed since the last append.
	newVote bool
	// durable is closed by Durable; nil if nobody waits for it.
	durable chan struct{}
}

// Durable notes that everything in Write is durable. The goroutine that writes the append
// calls it once, before AppendDone and before the next append.
func (a *Append) Durable() {
	if a.durable != nil {
		close(a.durable)
	}
}

// Empty reports that there is nothing to write.
func (a *Append) Empty() bool {
	return a.Write.HardState == nil && len(a.Write.Entries) == 0 && a.Snapshot == nil
}

// maxInlineBytes is the largest entry that the raft goroutine appends itself.
const maxInlineBytes = 64 << 10

// CanAppendInline tells whether the raft goroutine may do an append itself, which saves waking
// the log goroutine. No other append may be under way. In addition, the append must change
// only the commit index, which is not written to disk, or be a small append of a leader that
// is the only voter. Then no other member waits for the raft goroutine meanwhile.
func (r *Replica) CanAppendInline(a *Append) bool {
	if r.appends != 1 || a.Snapshot != nil || a.Write.Durable {
		return false
	}
	switch n := len(a.Write.Entries); {
	case n == 0:
		return !a.newVote
	case n == 1:
		return r.leadsAlone && !a.newVote && len(a.Write.Entries[0].GetData()) <= maxInlineBytes
	}
	return false
}

// Apply is a run of committed entries for the Applier.
type Apply struct {
	Entries  []*raftpb.Entry
	response *raftpb.Message
	after    *Append // has to be durable first; nil: none
}

// WaitFor returns a channel that is closed once the entries may be applied; nil: they
// may be applied at once. Later entries wait too.
func (a *Apply) WaitFor() <-chan struct{} {
	if a.after == nil {
		return nil
	}
	return a.after.durable
}
