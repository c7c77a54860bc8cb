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

// proposeChanges proposes a waiting membership change. Only the leader does so, and not too
// early: raft silently drops a change while an earlier one, or an entry from before the
// election, is not applied.
func (r *Replica) proposeChanges() {
	if !r.Proposals.hasChange() {
		return
	}
	s := r.node.BasicStatus()
	if s.RaftState != raft.StateLeader {
		r.Proposals.refuseChanges()
		return
	}
	if r.appliedTerm != s.GetTerm() || s.Applied < r.lastChange {
		return // a later turn proposes the change
	}
	context, change, seq := r.Proposals.takeChange()
	switch {
	case context == nil:
	case r.node.ProposeConfChange(confChange(*change, context)) != nil:
		r.Proposals.takeBackChange(seq)
	default:
		r.newChange = seq
	}
}

// noteChanges looks for membership changes in an append. After raft has refused a change for its
// size, it believes that this change is under way. So it drops the next one, and appends an empty
// entry instead. The dropped change is proposed again once the empty entry is applied.
func (r *Replica) noteChanges(entries []*raftpb.Entry) {
	for _, e := range entries {
		if e.GetType() == raftpb.EntryConfChange {
			r.lastChange, r.newChange = e.GetIndex(), 0
		}
	}
	if r.newChange != 0 && len(entries) > 0 {
		r.Proposals.takeBackChange(r.newChange)
		r.lastChange, r.newChange = entries[len(entries)-1].GetIndex(), 0
	}
}

// delayMemberChange makes a committed membership change wait until its commit index is
// durable here. Otherwise this member could restart with the old members after the
// removed one has stopped for good. If there were two voters, the remaining one could
// then never be elected again.
func (r *Replica) delayMemberChange(w *Work) {
	if w.Apply == nil || !slices.ContainsFunc(w.Apply.Entries, func(e *raftpb.Entry) bool { return e.GetType() == raftpb.EntryConfChange }) {
		return
	}
	r.ensureAppend(w)
	w.Append.Write.HardState = proto.CloneOf(r.node.BasicStatus().HardState)
	w.Append.Write.Durable = true
	w.Append.durable = make(chan struct{})
	w.Apply.after = w.Append
	r.changing++
}

// hasChange tells whether a membership change waits.
func (p *Proposals) hasChange() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.changes) > 0
}

// takeChange returns the next membership change, its encoding as the context of a raft
// configuration change, and its sequence number.
func (p *Proposals) takeChange() (context []byte, change *state.MemberChange, seq uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.changes) > 0 {
		w := p.changes[0]
		p.changes = dropFirst(p.changes, 1)
		if w.over {
			p.abandoned--
			continue
		}
		seq = p.track([]*Waiter{w})
		return encodeChange(p.origin, seq, *w.change), w.change, seq
	}
	return nil, nil, 0
}

// takeBackChange queues a change again that raft refused.
func (p *Proposals) takeBackChange(seq uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.changes = append(p.withdraw(seq), p.changes...)
}

// refuseChanges fails the waiting membership changes with ErrNotLeader.
func (p *Proposals) refuseChanges() {
	p.mu.Lock()
	refused := remaining(p.changes)
	p.abandoned -= len(p.changes) - len(refused)
	p.changes = nil
	p.end(refused)
	p.mu.Unlock()
	reply(refused, func(int) Reply { return Reply{Err: ErrNotLeader} })
}

// confChange is the raft form of a membership change.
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

// encodeChange is the context of a configuration change:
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
		return o, 0, c, errors.New("a configuration change lacks its membership change")
	}
	o = state.Origin{Member: binary.BigEndian.Uint64(b), Incarnation: binary.BigEndian.Uint64(b[8:])}
	c, err = state.DecodeMemberChange(b[24:])
	return o, binary.BigEndian.Uint64(b[16:]), c, err
}
