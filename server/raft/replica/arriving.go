package replica

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// Arriving notes that a part of a large message of another member has arrived. Everything that the
// member sends later waits behind that message, even heartbeats and their answers. Without
// Arriving, the members would elect another leader, which would have to send the large message
// again, and so on.
//
// So Arriving gives raft an old message, whose only effect is to show that the member is
// alive. A follower gets a first append from its leader. A leader gets a refusal of something
// that it has not sent. The follower answers with what it has committed. A new leader may then
// send the large message a second time.
func (r *Replica) Arriving(from uint64) error {
	s := r.node.Status()
	m := &raftpb.Message{From: &from, To: &r.id, Term: new(s.GetTerm())}
	switch progress, follows := s.Progress[from]; {
	case s.RaftState == raft.StateFollower && s.Lead == from:
		m.Type = raftpb.MsgApp.Enum()
	case follows: // only a leader has progress
		m.Type, m.Reject, m.Index = raftpb.MsgAppResp.Enum(), new(true), new(neverSent(progress))
	default:
		return nil
	}
	return r.Step(m)
}

// neverSent returns the index of an append whose refusal raft ignores.
func neverSent(p tracker.Progress) uint64 {
	if p.State == tracker.StateReplicate {
		return 0 // the member has more than that
	}
	return p.Next // raft has asked for less than that
}
