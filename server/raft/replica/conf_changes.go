package replica

import (
	"encoding/binary"
	"errors"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/state"
)

// proposeChanges proposes the next queued membership change. Only the leader does so, and only once all
// earlier changes and the entries of earlier terms are applied, because Raft would silently drop the change
// until then.
func (r *Replica) proposeChanges() {
	if !r.Proposals.hasChange() {
		return
	}
	s := r.node.BasicStatus()
	if s.RaftState != raft.StateLeader {
		r.Proposals.rejectChanges()
		return
	}
	if r.appliedTerm != s.GetTerm() || s.Applied < r.lastChangeIndex {
		return // retry in a later step
	}
	context, change, seq := r.Proposals.takeChange()
	switch {
	case context == nil:
	case r.node.ProposeConfChange(confChange(*change, context)) != nil:
		r.Proposals.requeueChange(seq)
	default:
		r.proposedChangeSeq = seq
	}
}

// trackConfChanges looks for membership changes in an append. After Raft has rejected a change because of its
// size, it still considers that change pending, so it replaces the next one with an empty entry. The replaced
// change is proposed again once the empty entry is applied.
func (r *Replica) trackConfChanges(entries []*raftpb.Entry) {
	for _, e := range entries {
		if e.GetType() == raftpb.EntryConfChange {
			r.lastChangeIndex, r.proposedChangeSeq = e.GetIndex(), 0
		}
	}
	if r.proposedChangeSeq != 0 && len(entries) > 0 {
		r.Proposals.requeueChange(r.proposedChangeSeq)
		r.lastChangeIndex, r.proposedChangeSeq = entries[len(entries)-1].GetIndex(), 0
	}
}

// delayMemberChange delays applying a committed membership change until its commit index is durable on this
// member. Otherwise this member could restart with the old membership after the removed member has stopped
// permanently. In a two-voter cluster, the remaining voter could then never be elected.
func (r *Replica) delayMemberChange(w *Work) {
	if w.Apply == nil || !slices.ContainsFunc(w.Apply.Entries, func(e *raftpb.Entry) bool { return e.GetType() == raftpb.EntryConfChange }) {
		return
	}
	r.ensureAppend(w)
	w.Append.Write.HardState = proto.CloneOf(r.node.BasicStatus().HardState)
	w.Append.Write.Durable = true
	w.Append.durable = make(chan struct{})
	w.Apply.after = w.Append
	r.pendingConfChanges++
}

// hasChange reports whether a membership change is queued.
func (p *Proposals) hasChange() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.changes) > 0
}

// takeChange dequeues the next membership change, and returns its encoding for raftpb.ConfChange.Context, the
// change itself, and its sequence number.
func (p *Proposals) takeChange() (context []byte, change *state.MemberChange, seq uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.changes) > 0 {
		w := p.changes[0]
		p.changes = dropFirst(p.changes, 1)
		if w.finished {
			p.abandoned--
			continue
		}
		seq = p.track([]*Waiter{w})
		return encodeChange(p.origin, seq, *w.change), w.change, seq
	}
	return nil, nil, 0
}

// requeueChange requeues a membership change that Raft dropped.
func (p *Proposals) requeueChange(seq uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.changes = append(p.withdraw(seq), p.changes...)
}

// rejectChanges fails all queued membership changes with ErrNotLeader.
func (p *Proposals) rejectChanges() {
	p.mu.Lock()
	refused := withoutFinished(p.changes)
	p.abandoned -= len(p.changes) - len(refused)
	p.changes = nil
	p.finishAll(refused)
	p.mu.Unlock()
	deliverReplies(refused, func(int) Reply { return Reply{Err: ErrNotLeader} })
}

// confChange converts a membership change to its Raft form.
func confChange(c state.MemberChange, context []byte) *raftpb.ConfChange {
	t := raftpb.ConfChangeAddNode
	switch c.Kind {
	case state.AddLearner:
		t = raftpb.ConfChangeAddLearnerNode
	case state.Remove:
		t = raftpb.ConfChangeRemoveNode
	}
	id := c.Member.ID
	return &raftpb.ConfChange{Type: t.Enum(), NodeId: &id, Context: context}
}

// encodeChange encodes the Context of a raftpb.ConfChange:
//
//	+---------+-------------+---------+------------------------+
//	| member  | incarnation | seq     | state.MemberChange     |
//	| 8 B, BE | 8 B, BE     | 8 B, BE |                        |
//	+---------+-------------+---------+------------------------+
func encodeChange(o state.Origin, seq uint64, c state.MemberChange) []byte {
	b := binary.BigEndian.AppendUint64(nil, o.Member)
	b = binary.BigEndian.AppendUint64(b, o.Incarnation)
	b = binary.BigEndian.AppendUint64(b, seq)
	return append(b, c.Encode()...)
}

func decodeChange(b []byte) (o state.Origin, seq uint64, c state.MemberChange, err error) {
	if len(b) < 24 {
		return o, 0, c, errors.New("the context of a ConfChange is too short to hold a membership change")
	}
	o = state.Origin{Member: binary.BigEndian.Uint64(b), Incarnation: binary.BigEndian.Uint64(b[8:])}
	c, err = state.DecodeMemberChange(b[24:])
	return o, binary.BigEndian.Uint64(b[16:]), c, err
}
