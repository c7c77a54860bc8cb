package raftgroup

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// HandlePartialMessage handles the arrival of part of a large message from a peer. Everything that the peer
// sends later is queued behind that message, including heartbeats and their responses. Without this method
// the members would elect another leader, which would have to send the large message again, and so on.
//
// HandlePartialMessage therefore feeds Raft a stale message whose only effect is to show that the peer is alive.
// A follower gets an empty MsgApp at index 0 from its leader, and responds with its commit index, after which
// a new leader may send the large message a second time. A leader gets a rejection of an append that it never
// sent.
func (r *Group) HandlePartialMessage(from uint64) error {
	s := r.rawNode.Status()
	m := &raftpb.Message{From: &from, To: &r.memberID, Term: new(s.GetTerm())}
	switch progress, isTracked := s.Progress[from]; {
	case s.RaftState == raft.StateFollower && s.Lead == from:
		m.Type = raftpb.MsgApp.Enum()
	case isTracked:
		// This member is the leader, since only a leader tracks the progress of peers.
		m.Type = raftpb.MsgAppResp.Enum()
		m.Reject = new(true)
		m.Index = new(staleRejectionIndex(progress))
	default:
		return nil
	}
	return r.Step(m)
}

// staleRejectionIndex returns an index to put into a rejecting MsgAppResp so that Raft treats the rejection
// as stale and ignores it. p is the leader's record of the follower's progress.
func staleRejectionIndex(p tracker.Progress) uint64 {
	if p.State == tracker.StateReplicate {
		return 0 // Raft ignores a rejection at or below the follower's match index
	}
	return p.Next // while Raft is probing a follower, it ignores rejections of any index other than Next-1
}
