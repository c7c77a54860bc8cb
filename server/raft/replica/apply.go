package replica

import (
	"fmt"
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/state"
)

// Applier is the part of a replica that the apply goroutine owns. It applies committed entries to the state
// machine in order, and completes the proposals and reads that wait for them.
type Applier struct {
	machine   *atomic.Pointer[state.Machine]
	proposals *Proposals
	reads     *Reads
	events    Events
	// skipPrevKV reports whether no watcher needs the previous key-value pairs in a keyspace's upcoming
	// events.
	skipPrevKV func(state.KeyspaceID) bool
}

// Events receives the watch events of applied entries.
type Events interface {
	// Publish receives the events of each revision of the default keyspace exactly once and in order, after
	// the revision is readable (invariant 5 in ARCHITECTURE.md).
	Publish([]state.RevisionEvents)
	// NeedsPrevKV reports whether upcoming events must include the previous key-value pair.
	NeedsPrevKV() bool
	// PublishKeyspaces receives the events of all other keyspaces, and the keyspaces that were deleted.
	PublishKeyspaces(events []state.KeyspaceEvents, deleted []*state.Keyspace)
	// KeyspaceNeedsPrevKV reports whether upcoming events of a keyspace other than the default one must
	// include the previous key-value pair.
	KeyspaceNeedsPrevKV(id state.KeyspaceID) bool
}

// Applied is the result of Applier.Apply, which the raft goroutine passes to Replica.ApplyDone.
type Applied struct {
	// Index is the highest applied index.
	Index uint64
	// Changes are the membership changes that took effect, in order.
	Changes []state.MemberChange
	// MembersUpdated is set if a member's attributes, such as its peer URLs, have changed.
	MembersUpdated bool
	// Superseded is set if proposals were requeued because their entries were overwritten, so that the raft
	// goroutine has to propose them again.
	Superseded bool
}

// Applier returns the Applier of this replica, which publishes to events.
func (r *Replica) Applier(events Events) *Applier {
	return &Applier{
		machine: r.storage.machine, events: events, proposals: r.Proposals, reads: r.Reads,
		skipPrevKV: func(id state.KeyspaceID) bool {
			if id == state.DefaultKeyspace {
				return !events.NeedsPrevKV()
			}
			return !events.KeyspaceNeedsPrevKV(id)
		},
	}
}

// proposalID identifies the proposal that an entry came from.
type proposalID struct {
	origin       state.Origin
	seq          uint64
	isConfChange bool
}

// Apply applies a batch of committed entries. An error means that the engine failed or an entry cannot be
// decoded, and the member must stop.
func (a *Applier) Apply(w *Apply) (Applied, error) {
	entries := make([]state.Entry, len(w.Entries))
	ids := make([]proposalID, len(w.Entries))
	for i, e := range w.Entries {
		var err error
		if entries[i], ids[i], err = decodeEntry(e); err != nil {
			return Applied{}, fmt.Errorf("decode entry %d: %w", e.GetIndex(), err)
		}
		entries[i].NoWaiter = !a.proposals.hasWaiters(ids[i])
	}
	m := a.machine.Load()
	m.SkipPrevValues(a.skipPrevKV)
	done := Applied{Index: entries[len(entries)-1].Index}
	for len(entries) > 0 {
		out, err := m.Apply(entries)
		if err != nil {
			return Applied{}, fmt.Errorf("apply entries %d–%d: %w", entries[0].Index, done.Index, err)
		}
		n := len(out.Entries)
		a.publish(out, entries[:n], ids[:n], &done)
		entries, ids = entries[n:], ids[n:]
	}
	done.Superseded = a.proposals.requeueSuperseded(done.Index)
	a.reads.advance(done.Index)
	return done, nil
}

// publish publishes the events of an engine batch and completes its proposals.
func (a *Applier) publish(out state.Outcome, entries []state.Entry, ids []proposalID, done *Applied) {
	if len(out.Events) > 0 {
		a.events.Publish(out.Events)
	}
	if len(out.Keyspaces)+len(out.Deleted) > 0 {
		a.events.PublishKeyspaces(out.Keyspaces, out.Deleted)
	}
	for i, e := range entries {
		a.completeProposal(ids[i], e, out.Entries[i])
		for _, c := range e.Commands {
			done.MembersUpdated = done.MembersUpdated || c.Kind == state.KindMemberUpdate
		}
		if e.Change != nil && out.Entries[i].Change.Applied {
			done.Changes = append(done.Changes, *e.Change)
		}
	}
}

// Installed updates the pending proposals and reads after a snapshot has replaced the state machine.
func (a *Applier) Installed(index uint64) {
	a.proposals.forgetIndexes()
	a.reads.advance(index)
}

func (a *Applier) completeProposal(id proposalID, e state.Entry, r state.EntryResult) {
	if e.Change == nil && len(e.Commands) == 0 {
		return
	}
	a.proposals.resolve(id.origin, id.seq, func(i int) Reply {
		reply := Reply{Term: e.Term, Index: e.Index}
		if id.isConfChange {
			reply.Change = r.Change
		} else {
			reply.Result = r.Results[i]
		}
		return reply
	})
}

func decodeEntry(e *raftpb.Entry) (state.Entry, proposalID, error) {
	out := state.Entry{Index: e.GetIndex(), Term: e.GetTerm()}
	var id proposalID
	var err error
	switch {
	case e.GetType() == raftpb.EntryConfChange:
		var cc raftpb.ConfChange
		if err = proto.Unmarshal(e.GetData(), &cc); err != nil {
			return out, id, err
		}
		var c state.MemberChange
		id.origin, id.seq, c, err = decodeChange(cc.GetContext())
		id.isConfChange = true
		out.Change = &c
	case e.GetType() != raftpb.EntryNormal:
		err = fmt.Errorf("unknown entry type %s", e.GetType())
	case len(e.GetData()) > 0:
		id.origin, id.seq, out.Commands, err = state.DecodeCommands(e.GetData())
	}
	return out, id, err
}
