package raftgroup

import (
	"encoding/binary"
	"errors"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/state"
)

// proposeNextMemberChange proposes the next queued membership change. Only the leader does so, and only once all
// earlier changes and the entries of earlier terms are applied, because Raft would silently drop the change
// until then.
func (r *Group) proposeNextMemberChange() {
	if !r.Proposals.hasQueuedMemberChange() {
		return
	}
	s := r.rawNode.BasicStatus()
	if s.RaftState != raft.StateLeader {
		r.Proposals.rejectMemberChanges()
		return
	}
	if r.appliedTerm != s.GetTerm() || s.Applied < r.lastConfChangeIndex {
		return // earlier entries are not applied yet, so the membership change stays queued for a later call
	}
	context, change, seq := r.Proposals.takeMemberChange()
	switch {
	case context == nil:
	case r.rawNode.ProposeConfChange(newRaftConfChange(*change, context)) != nil:
		r.Proposals.requeueMemberChange(seq)
	default:
		r.proposedConfChangeSeq = seq
	}
}

// trackConfChanges records the index of the last membership change among the entries that are being appended.
// If the change that was just proposed is not among them, it is requeued.
//
// This happens after Raft has rejected a change because of its size limit: Raft still considers that change
// pending, and replaces the next one with an empty entry. The requeued change is proposed again once the
// empty entry is applied.
func (r *Group) trackConfChanges(entries []*raftpb.Entry) {
	for _, e := range entries {
		if e.GetType() == raftpb.EntryConfChange {
			r.lastConfChangeIndex = e.GetIndex()
			r.proposedConfChangeSeq = 0
		}
	}
	if r.proposedConfChangeSeq != 0 && len(entries) > 0 {
		r.Proposals.requeueMemberChange(r.proposedConfChangeSeq)
		r.lastConfChangeIndex = entries[len(entries)-1].GetIndex()
		r.proposedConfChangeSeq = 0
	}
}

// delayConfChangeUntilDurable delays applying a committed membership change until its commit index is durable on this
// member. Otherwise this member could restart with the old membership after the removed member has stopped
// permanently. In a two-voter cluster, the remaining voter could then never be elected.
func (r *Group) delayConfChangeUntilDurable(w *ReadyBatch) {
	if w.Apply == nil || !slices.ContainsFunc(w.Apply.Entries, func(e *raftpb.Entry) bool {
		return e.GetType() == raftpb.EntryConfChange
	}) {
		return
	}
	r.ensureWALAppend(w)
	w.Append.WALWrite.HardState = proto.CloneOf(r.rawNode.BasicStatus().HardState)
	w.Append.WALWrite.SyncCommitIndex = true
	w.Append.durableCh = make(chan struct{})
	w.Apply.prerequisiteAppend = w.Append
	r.pendingConfChangeCount++
}

// hasQueuedMemberChange reports whether a membership change is queued.
func (p *ProposalTracker) hasQueuedMemberChange() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.queuedMemberChanges) > 0
}

// takeMemberChange dequeues the next membership change, and returns its encoding for raftpb.ConfChange.Context, the
// change itself, and its sequence number.
func (p *ProposalTracker) takeMemberChange() (context []byte, change *state.MemberChange, seq uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.queuedMemberChanges) > 0 {
		w := p.queuedMemberChanges[0]
		p.queuedMemberChanges = dropLeadingElements(p.queuedMemberChanges, 1)
		if w.isFinished {
			p.abandonedWaiterCount--
			continue
		}
		seq = p.trackEntry([]*ProposalWaiter{w})
		return encodeConfChangeContext(p.proposer, seq, *w.memberChange), w.memberChange, seq
	}
	return nil, nil, 0
}

// requeueMemberChange requeues a membership change that Raft dropped.
func (p *ProposalTracker) requeueMemberChange(seq uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.queuedMemberChanges = append(p.untrackEntry(seq), p.queuedMemberChanges...)
}

// rejectMemberChanges fails all queued membership changes with ErrNotLeader.
func (p *ProposalTracker) rejectMemberChanges() {
	p.mu.Lock()
	refused := removeFinishedWaiters(p.queuedMemberChanges)
	p.abandonedWaiterCount -= len(p.queuedMemberChanges) - len(refused)
	p.queuedMemberChanges = nil
	p.finishWaiters(refused)
	p.mu.Unlock()
	deliverReplies(refused, func(int) ProposalReply { return ProposalReply{Err: ErrNotLeader} })
}

// newRaftConfChange converts a membership change to its Raft form.
func newRaftConfChange(c state.MemberChange, context []byte) *raftpb.ConfChange {
	t := raftpb.ConfChangeAddNode
	switch c.Kind {
	case state.AddLearner:
		t = raftpb.ConfChangeAddLearnerNode
	case state.RemoveMember:
		t = raftpb.ConfChangeRemoveNode
	}
	id := c.Member.ID
	return &raftpb.ConfChange{Type: t.Enum(), NodeId: &id, Context: context}
}

// encodeConfChangeContext encodes the Context of a raftpb.ConfChange:
//
//	+---------+-------------+---------+------------------------+
//	| member  | incarnation | seq     | state.MemberChange     |
//	| 8 B, BE | 8 B, BE     | 8 B, BE |                        |
//	+---------+-------------+---------+------------------------+
func encodeConfChangeContext(o state.ProposerID, seq uint64, c state.MemberChange) []byte {
	b := binary.BigEndian.AppendUint64(nil, o.MemberID)
	b = binary.BigEndian.AppendUint64(b, o.ProcessIncarnation)
	b = binary.BigEndian.AppendUint64(b, seq)
	return append(b, c.Encode()...)
}

func decodeConfChangeContext(b []byte) (o state.ProposerID, seq uint64, c state.MemberChange, err error) {
	if len(b) < 24 {
		return o, 0, c, errors.New("the context of a ConfChange is too short to hold a membership change")
	}
	o = state.ProposerID{MemberID: binary.BigEndian.Uint64(b), ProcessIncarnation: binary.BigEndian.Uint64(b[8:])}
	c, err = state.DecodeMemberChange(b[24:])
	return o, binary.BigEndian.Uint64(b[16:]), c, err
}
