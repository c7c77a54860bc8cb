package replica

import (
	"math"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/state"
)

// holdVotes delays a candidate's requests for votes until its term is durable here. Raft
// would send them at once, and only wait with the candidate's own vote. But the others'
// votes may be enough to make it leader. If it then lost power, it would forget its term,
// could win the same term again, and write other entries to the same places.
func (r *Replica) holdVotes(w *Work, votes []*raftpb.Message) {
	if len(votes) == 0 {
		return
	}
	r.ensureAppend(w)
	w.Append.responses = slices.Concat(w.Append.responses, votes)
}

// favorOnlyVoter makes raft vote for the only voter that is left after this member was
// removed, even if this member's log is longer.
//
// There were two voters. This one was the leader and has applied its own removal. The other
// does not know yet that the removal is committed, so it asks for this member's vote.
// Its log has everything that is committed, since nothing could be committed without
// it. This member's log may have more entries, which are not committed. Because of them
// raft would refuse the other for ever, and this member can no longer be elected
// itself.
//
// Only a removed member does this. Any other may simply not have applied later changes
// of the membership.
func (r *Replica) favorOnlyVoter(m *raftpb.Message) *raftpb.Message {
	if m.GetType() != raftpb.MsgVote && m.GetType() != raftpb.MsgPreVote {
		return m
	}
	machine := r.storage.machine.Load()
	if v := machine.ConfState().Voters; len(v) != 1 || v[0] != m.GetFrom() || !machine.Removed(r.id) {
		return m
	}
	m = proto.CloneOf(m)
	m.LogTerm, m.Index = m.Term, proto.Uint64(math.MaxUint64)
	return m
}

// MustTellRemoved tells whether a member has to tell another one that it was removed.
// The other then stops. Until it is told, it goes on and votes, since the remaining
// voters may need its vote to learn that the removal is committed. Only voters tell it:
// they know the removal durably, see delayMemberChange. A learner may know it before
// the only remaining voter does.
func MustTellRemoved(m *state.Machine, id, other uint64) bool {
	return m.Removed(other) && slices.Contains(m.ConfState().Voters, id)
}
