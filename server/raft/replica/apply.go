package replica

import (
	"fmt"
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/state"
)

// Applier is the half of a group that belongs to the apply goroutine. It applies
// committed entries to the state machine, in order, and answers those who wait for
// them.
type Applier struct {
	machine   *atomic.Pointer[state.Machine]
	proposals *Proposals
	reads     *Reads
	events    Events
	// skipsPrevs tells whether nobody needs the previous values of a keyspace's next events.
	skipsPrevs func(state.KeyspaceID) bool
}

// Events receives what happens to the keys.
type Events interface {
	// Publish gets the events of each revision of the default keyspace, once and in order,
	// after the revision is readable (invariant 5).
	Publish([]state.RevisionEvents)
	// WantsPrevs tells whether the next events need previous values.
	WantsPrevs() bool
	// PublishOthers gets the events of the other keyspaces, and the keyspaces that were
	// deleted.
	PublishOthers(events []state.KeyspaceEvents, deleted []*state.Keyspace)
	// OtherWantsPrevs is WantsPrevs for any other keyspace.
	OtherWantsPrevs(id state.KeyspaceID) bool
}

// Applied tells the raft goroutine about applied entries.
type Applied struct {
	// Index is the highest applied index.
	Index uint64
	// Changes are the membership changes that took effect, in order.
	Changes []state.MemberChange
	// MembersUpdated says that a member's attributes have changed, for example its peer
	// URLs.
	MembersUpdated bool
	// Superseded says that some commands are queued again, so the raft goroutine has to
	// propose them.
	Superseded bool
}

// Applier returns the other half of r.
func (r *Replica) Applier(events Events) *Applier {
	return &Applier{
		machine: r.storage.machine, events: events, proposals: r.Proposals, reads: r.Reads,
		skipsPrevs: func(id state.KeyspaceID) bool {
			if id == state.DefaultKeyspace {
				return !events.WantsPrevs()
			}
			return !events.OtherWantsPrevs(id)
		},
	}
}

// identity identifies the proposal of an entry.
type identity struct {
	origin state.Origin
	seq    uint64
	change bool
}

// Apply applies a run of committed entries. After an error the member has to stop: the
// engine failed, or an entry cannot be decoded.
func (a *Applier) Apply(w *Apply) (Applied, error) {
	entries := make([]state.Entry, len(w.Entries))
	ids := make([]identity, len(w.Entries))
	for i, e := range w.Entries {
		var err error
		if entries[i], ids[i], err = decodeEntry(e); err != nil {
			return Applied{}, fmt.Errorf("decode entry %d: %w", e.GetIndex(), err)
		}
		entries[i].Unanswered = !a.proposals.awaits(ids[i])
	}
	m := a.machine.Load()
	m.SkipPrevValues(a.skipsPrevs)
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
	done.Superseded = a.proposals.superseded(done.Index)
	a.reads.advance(done.Index)
	return done, nil
}

// publish passes on the results of a batch.
func (a *Applier) publish(out state.Outcome, entries []state.Entry, ids []identity, done *Applied) {
	if len(out.Events) > 0 {
		a.events.Publish(out.Events)
	}
	if len(out.Keyspaces)+len(out.Deleted) > 0 {
		a.events.PublishOthers(out.Keyspaces, out.Deleted)
	}
	for i, e := range entries {
		a.answer(ids[i], e, out.Entries[i])
		for _, c := range e.Commands {
			done.MembersUpdated = done.MembersUpdated || c.Kind == state.KindMemberUpdate
		}
		if e.Change != nil && out.Entries[i].Change.Applied {
			done.Changes = append(done.Changes, *e.Change)
		}
	}
}

// Installed tells the waiters that a snapshot replaced the state.
func (a *Applier) Installed(index uint64) {
	a.proposals.forgetIndexes()
	a.reads.advance(index)
}

func (a *Applier) answer(id identity, e state.Entry, r state.EntryResult) {
	if e.Change == nil && len(e.Commands) == 0 {
		return
	}
	a.proposals.resolve(id.origin, id.seq, func(i int) Reply {
		reply := Reply{Term: e.Term, Index: e.Index}
		if id.change {
			reply.Change = r.Change
		} else {
			reply.Result = r.Results[i]
		}
		return reply
	})
}

func decodeEntry(e *raftpb.Entry) (state.Entry, identity, error) {
	out := state.Entry{Index: e.GetIndex(), Term: e.GetTerm()}
	var id identity
	var err error
	switch {
	case e.GetType() == raftpb.EntryConfChange:
		var cc raftpb.ConfChange
		if err = proto.Unmarshal(e.GetData(), &cc); err != nil {
			return out, id, err
		}
		var c state.MemberChange
		id.origin, id.seq, c, err = decodeChange(cc.GetContext())
		id.change = true
		out.Change = &c
	case e.GetType() != raftpb.EntryNormal:
		err = fmt.Errorf("unknown entry type %s", e.GetType())
	case len(e.GetData()) > 0:
		id.origin, id.seq, out.Commands, err = state.DecodeCommands(e.GetData())
	}
	return out, id, err
}
