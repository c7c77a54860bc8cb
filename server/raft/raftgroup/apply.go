package raftgroup

import (
	"fmt"
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/state"
)

// Applier is the part of a group that the apply goroutine owns. It applies committed entries to the state
// machine in order, and completes the proposals and reads that wait for them.
type Applier struct {
	stateMachine *atomic.Pointer[state.Machine]
	proposals    *ProposalTracker
	reads        *ReadIndexTracker
	eventSink    WatchEventSink
	// prevKVFilters selects the keys of a keyspace whose previous key-value pair a watcher has requested.
	prevKVFilters func(state.KeyspaceID) state.PrevKVFilter
}

// WatchEventSink receives the watch events of applied entries.
type WatchEventSink interface {
	// Publish receives the events of each revision of the default keyspace exactly once and in order, after
	// the revision is readable (invariant 5 in ARCHITECTURE.md).
	Publish([]state.RevisionEvents)
	// PrevKVFilter selects the keys of the default keyspace whose next watch events must include the previous
	// key-value pair.
	PrevKVFilter() state.PrevKVFilter
	// PublishKeyspaces receives the watch events of the keyspaces other than the default one, and the
	// keyspaces that were deleted.
	PublishKeyspaces(events []state.KeyspaceEvents, deleted []*state.Keyspace)
	// KeyspacePrevKVFilter is like PrevKVFilter, for a keyspace other than the default one.
	KeyspacePrevKVFilter(id state.KeyspaceID) state.PrevKVFilter
}

// ApplyResult is the result of Applier.Apply, which the raft goroutine passes to Group.ApplyDone.
type ApplyResult struct {
	// AppliedIndex is the highest applied index.
	AppliedIndex uint64
	// MemberChanges are the membership changes that took effect, in order.
	MemberChanges []state.MemberChange
	// MemberAttributesChanged is set if a member's attributes, such as its peer URLs, have changed.
	MemberAttributesChanged bool
	// HasRequeuedProposals is true if a new leader overwrote entries that this member had proposed. Their
	// proposals are back in the queue, and the raft goroutine must propose them again.
	HasRequeuedProposals bool
}

// NewApplier returns the Applier for this group. The Applier publishes watch events to the sink events.
func (r *Group) NewApplier(events WatchEventSink) *Applier {
	return &Applier{
		stateMachine: r.storage.stateMachine, eventSink: events, proposals: r.Proposals, reads: r.Reads,
		prevKVFilters: func(id state.KeyspaceID) state.PrevKVFilter {
			if id == state.DefaultKeyspace {
				return events.PrevKVFilter()
			}
			return events.KeyspacePrevKVFilter(id)
		},
	}
}

// proposalID identifies the proposal that an entry came from.
type proposalID struct {
	proposer     state.ProposerID
	seq          uint64
	isConfChange bool
}

// Apply applies a batch of committed entries. An error means that the engine failed or an entry cannot be
// decoded, and the member must stop.
func (a *Applier) Apply(w *ApplyBatch) (ApplyResult, error) {
	entries := make([]state.Entry, len(w.Entries))
	ids := make([]proposalID, len(w.Entries))
	for i, e := range w.Entries {
		var err error
		if entries[i], ids[i], err = decodeEntry(e); err != nil {
			return ApplyResult{}, fmt.Errorf("decode entry %d: %w", e.GetIndex(), err)
		}
		entries[i].NoClientWaiting = !a.proposals.hasWaiters(ids[i])
	}
	m := a.stateMachine.Load()
	m.SetPrevKVFilters(a.prevKVFilters)
	done := ApplyResult{AppliedIndex: entries[len(entries)-1].Index}
	for len(entries) > 0 {
		out, err := m.Apply(entries)
		if err != nil {
			return ApplyResult{}, fmt.Errorf("apply entries %d–%d: %w", entries[0].Index, done.AppliedIndex, err)
		}
		n := len(out.EntryResults)
		a.publishBatchResults(out, entries[:n], ids[:n], &done)
		entries = entries[n:]
		ids = ids[n:]
	}
	done.HasRequeuedProposals = a.proposals.requeueOverwrittenEntries(done.AppliedIndex)
	a.reads.advanceAppliedIndex(done.AppliedIndex)
	return done, nil
}

// publishBatchResults publishes the watch events of entries that were just applied, replies to the proposals
// that wait for these entries, and records their membership changes in done.
func (a *Applier) publishBatchResults(out state.ApplyResult, entries []state.Entry, ids []proposalID, done *ApplyResult) {
	if len(out.DefaultKeyspaceEvents) > 0 {
		a.eventSink.Publish(out.DefaultKeyspaceEvents)
	}
	if len(out.EventsByKeyspace)+len(out.DeletedKeyspaces) > 0 {
		a.eventSink.PublishKeyspaces(out.EventsByKeyspace, out.DeletedKeyspaces)
	}
	for i, e := range entries {
		a.completeProposal(ids[i], e, out.EntryResults[i])
		for _, c := range e.Commands {
			done.MemberAttributesChanged = done.MemberAttributesChanged || c.Kind == state.KindMemberUpdate
		}
		if e.MemberChange != nil && out.EntryResults[i].MemberChangeResult.Applied {
			done.MemberChanges = append(done.MemberChanges, *e.MemberChange)
		}
	}
}

// HandleSnapshotInstalled updates the pending proposals and reads after a snapshot has replaced the state machine.
func (a *Applier) HandleSnapshotInstalled(index uint64) {
	a.proposals.resetPendingLogIndexes()
	a.reads.advanceAppliedIndex(index)
}

func (a *Applier) completeProposal(id proposalID, e state.Entry, r state.EntryResult) {
	if e.MemberChange == nil && len(e.Commands) == 0 {
		return
	}
	a.proposals.deliverEntryResults(id.proposer, id.seq, func(i int) ProposalReply {
		reply := ProposalReply{Term: e.Term, Index: e.Index}
		if id.isConfChange {
			reply.MemberChangeResult = r.MemberChangeResult
		} else {
			reply.CommandResult = r.CommandResults[i]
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
		id.proposer, id.seq, c, err = decodeConfChangeContext(cc.GetContext())
		id.isConfChange = true
		out.MemberChange = &c
	case e.GetType() != raftpb.EntryNormal:
		err = fmt.Errorf("unknown entry type %s", e.GetType())
	case len(e.GetData()) > 0:
		id.proposer, id.seq, out.Commands, err = state.DecodeCommands(e.GetData())
	}
	return out, id, err
}
