package raftgroup

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

// While a large message takes many election timeouts to arrive, a follower keeps its leader and responds to
// it, and a leader does not step down.
func TestLargeMessageCountsAsHeartbeat(t *testing.T) {
	for _, arrives := range []bool{true, false} {
		follower := newGroupWith(t, func(c *Config) { c.ID = 2 }, 1, 2, 3)
		followLeader(t, follower, 1, 2)
		answers := 0
		for range 100 {
			follower.Tick()
			if arrives {
				if err := follower.HandlePartialMessage(1); err != nil {
					t.Fatal(err)
				}
			}
			for _, m := range sent(t, follower) {
				if m.GetType() == raftpb.MsgAppResp && m.GetTo() == 1 && !m.GetReject() {
					answers++
				}
			}
		}
		if keeps := follower.Status().LeaderID == 1; keeps != arrives || arrives != (answers > 0) {
			t.Errorf("a message arrives: %t; the follower keeps its leader: %t, after %d answers", arrives, keeps, answers)
		}

		leader := newGroup(t, 1, 2, 3)
		if err := leader.Campaign(); err != nil {
			t.Fatal(err)
		}
		sent(t, leader)
		term := leader.rawNode.BasicStatus().GetTerm()
		for _, from := range []uint64{2, 3} {
			if err := leader.Step(&raftpb.Message{
				Type: raftpb.MsgVoteResp.Enum(), From: &from, To: &leader.memberID, Term: &term,
			}); err != nil {
				t.Fatal(err)
			}
		}
		sent(t, leader)
		if !leader.Status().IsLeader() {
			t.Fatal("no leader")
		}
		for range 100 {
			leader.Tick()
			if arrives {
				if err := leader.HandlePartialMessage(3); err != nil {
					t.Fatal(err)
				}
			}
			for _, m := range sent(t, leader) {
				if m.GetType() == raftpb.MsgSnap {
					t.Fatal("the leader sends a snapshot to a member whose first answer has not arrived")
				}
			}
		}
		if leader.Status().IsLeader() != arrives {
			t.Errorf("a message arrives: %t; leader: %t", arrives, leader.Status().IsLeader())
		}
	}
}
