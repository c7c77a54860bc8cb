package raftgroup

import (
	"math"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/state"
)

// delayVoteRequestsUntilDurable delays a candidate's vote requests until its term is durable. Raft would send them immediately
// and delay only the candidate's own vote, but the other votes may suffice to elect it. If it then lost
// power, it would forget its term, could win the same term again, and could write different entries at the
// same indexes.
func (r *Group) delayVoteRequestsUntilDurable(w *ReadyBatch, votes []*raftpb.Message) {
	if len(votes) == 0 {
		return
	}
	r.ensureWALAppend(w)
	w.Append.messagesAfterSync = slices.Concat(w.Append.messagesAfterSync, votes)
}

// forceVoteForLastVoter makes a removed member vote for the only remaining voter, even if the removed
// member's log is longer. It returns a copy of vote request m that claims the longest possible log.
//
// This prevents a deadlock when the leader of a two-voter group removes itself. The other voter may not know
// yet that the removal is committed, so it still needs the removed member's vote. Raft would refuse that vote
// forever if the removed member has extra uncommitted entries. Granting it is safe, because no entry could be
// committed without the other voter.
//
// Only a removed member does this, since any other member might simply be missing later membership changes.
func (r *Group) forceVoteForLastVoter(m *raftpb.Message) *raftpb.Message {
	if m.GetType() != raftpb.MsgVote && m.GetType() != raftpb.MsgPreVote {
		return m
	}
	machine := r.storage.stateMachine.Load()
	if v := machine.ConfState().Voters; len(v) != 1 || v[0] != m.GetFrom() || !machine.IsMemberRemoved(r.memberID) {
		return m
	}
	m = proto.CloneOf(m)
	m.LogTerm = m.Term
	m.Index = proto.Uint64(math.MaxUint64)
	return m
}

// ShouldNotifyRemovedMember reports whether the member with ID id should tell the member with ID other that
// it was removed from the cluster, which makes that member stop. Until it is told, a removed member keeps
// voting, because the remaining voters may need its vote to learn that the removal is committed. Only voters
// tell it, since they have durably recorded the removal (see delayConfChangeUntilDurable). A learner must not, because
// it may learn of the removal before the only remaining voter does.
func ShouldNotifyRemovedMember(m *state.Machine, id, other uint64) bool {
	return m.IsMemberRemoved(other) && slices.Contains(m.ConfState().Voters, id)
}
