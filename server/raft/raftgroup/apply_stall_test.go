package raftgroup

import (
	"fmt"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

func (g *testCluster) put(by *Group) {
	g.t.Helper()
	if _, err := by.Proposals.Add(put("a")); err != nil {
		g.t.Fatal(err)
	}
	g.settle()
}

// A leader whose apply is stalled transfers leadership to the member that has applied the most, and does not
// regain it when it resumes.
func TestApplyStallTransfersLeadership(t *testing.T) {
	for _, n := range []int{3, 5} {
		t.Run(fmt.Sprintf("%d members", n), func(t *testing.T) {
			g := newTestCluster(t, n)
			g.startApplying()
			old, second, last := g.members[0], g.members[1], g.members[n-1]
			g.slow[old] = true
			g.put(last)
			// These followers have applied the entry that the leader is stuck on. Now stall them too.
			for _, r := range g.members[1 : n-1] {
				g.slow[r] = true
			}
			g.put(last)
			g.tick(20)
			if got := g.leaders(); !slices.Equal(got, []uint64{last.memberID}) {
				t.Fatalf("%v lead after two election timeouts, want %d", got, last.memberID)
			}
			term := last.Status().Term
			g.slow[second] = false
			g.tick(50)
			g.slow[old] = false
			g.tick(50)
			if s := last.Status(); !s.IsLeader() || s.Term != term {
				t.Errorf("after the hang %d leads in term %d, want %d in term %d", s.LeaderID, s.Term, last.memberID, term)
			}
		})
	}
}

// If an entry is slow to apply on all members, the leader keeps its leadership, because no other leader would
// do better. That holds whichever member finishes first, and even if the leader first has to apply older
// entries.
func TestLeaderStaysWhileAllApplySlowly(t *testing.T) {
	g := newTestCluster(t, 3)
	g.startApplying()
	leader := g.members[0]
	term := leader.Status().Term
	for round := range 6 {
		g.slow[leader] = true
		g.put(leader)
		for _, r := range g.members {
			g.slow[r] = true
		}
		g.put(leader) // this entry is the one that is slow to apply
		g.tick(30)
		for i := range g.members {
			g.slow[g.members[(round+i)%3]] = false
			g.tick(4)
		}
		if s := leader.Status(); !s.IsLeader() || s.Term != term {
			t.Fatalf("round %d: %d leads in term %d, want 1 in term %d", round, s.LeaderID, s.Term, term)
		}
	}
}

// Older versions do not report their applied index, and the leader does not guess it.
func TestLeaderStaysWithoutAppliedIndexReports(t *testing.T) {
	g := newTestCluster(t, 3)
	g.startApplying()
	g.seen = func(m *raftpb.Message) {
		if m.GetType() == raftpb.MsgHeartbeatResp {
			m.Index = nil
		}
	}
	g.slow[g.members[0]] = true
	g.put(g.members[1])
	g.tick(50)
	if got := g.leaders(); !slices.Equal(got, []uint64{1}) {
		t.Errorf("%v lead", got)
	}
}

// Raft accepts no writes during a leadership transfer, so failed attempts back off.
func TestApplyStallTransfersBackOff(t *testing.T) {
	g := newTestCluster(t, 3)
	g.startApplying()
	leader, candidates, other := g.members[0], g.members[1], g.members[2]
	g.slow[leader], g.slow[other] = true, true
	g.put(other)
	g.tick(3) // let the only follower that still applies entries report its applied index
	g.hanging[candidates] = nil
	g.put(other)
	trying, ticks := 0, 320
	for range ticks {
		g.tick(1)
		if leader.rawNode.BasicStatus().LeadTransferee != 0 {
			trying++
		}
	}
	if got := g.leaders(); !slices.Equal(got, []uint64{1}) {
		t.Fatalf("%v lead: this test shows nothing", got)
	}
	if trying == 0 || trying > ticks/4 {
		t.Errorf("raft takes no writes for %d of %d ticks", trying, ticks)
	}
}
