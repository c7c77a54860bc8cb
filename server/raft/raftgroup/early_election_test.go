package raftgroup

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

// When the leader's process has exited, the followers campaign in order, starting with a pre-vote, until
// there is a new leader.
func TestEarlyElection(t *testing.T) {
	r := newGroupWith(t, func(c *Config) { c.ID, c.PreVote = 3, true }, 1, 2, 3, 4)
	asks := func() (n int) {
		for _, m := range sent(t, r) {
			switch m.GetType() {
			case raftpb.MsgPreVote:
				n++
			case raftpb.MsgVote:
				t.Fatalf("asks for votes at once: %v", m)
			}
		}
		return n
	}
	followLeader(t, r, 1, 2)
	exitProcess(t, r, 2)
	if n := asks(); n != 0 || r.Status().LeaderID != 1 {
		t.Fatalf("a follower has ended: %d asked, leader %d", n, r.Status().LeaderID)
	}

	exitProcess(t, r, 1) // the leader exits; member 2 campaigns first, then member 3
	if n := asks(); n != 0 || r.Status().LeaderID != 0 {
		t.Fatalf("before its turn: %d asked, leader %d", n, r.Status().LeaderID)
	}
	// Stop before tick 10, when Raft's own election timeout may expire.
	for tick := 1; tick < 10; tick++ {
		r.Tick()
		want := 0
		if tick == 1 || tick == 1+campaignTimeoutTicks+1 || tick == 1+2*(campaignTimeoutTicks+1) {
			want = 3
		}
		if n := asks(); n != want {
			t.Errorf("tick %d: %d are asked, want %d", tick, n, want)
		}
	}

	followLeader(t, r, 2, 2)
	exitProcess(t, r, 2) // the leader exits; the campaign order is 1, 3, 4
	followLeader(t, r, 4, 2)
	r.Tick()
	if n := asks(); n != 0 || r.Status().LeaderID != 4 {
		t.Errorf("there is a leader: %d asked, leader %d", n, r.Status().LeaderID)
	}
}

// The remote member notices the leader's exit last, after the other's request for its vote.
func TestMemberWithLongElectionTimeoutDoesNotTakeOver(t *testing.T) {
	const remote = 2
	for name, fail := range map[string]func(g *testCluster){
		"exit": func(g *testCluster) {
			g.cut[g.members[0]] = true
			exitProcess(t, g.members[2], 1)
			g.settle()
			exitProcess(t, g.members[remote-1], 1)
			g.settle()
		},
		"stalled disk": func(g *testCluster) {
			g.hanging[g.members[0]] = nil
			g.members[0].ensureWALAppend(new(ReadyBatch))
			g.tick(20)
		},
	} {
		g := newTestCluster(t, 3)
		for _, r := range g.members {
			r.electionTimeoutOf = func(id uint64) time.Duration {
				if id == remote {
					return 5 * time.Second
				}
				return time.Second
			}
		}
		if fail(g); !g.members[2].Status().IsLeader() {
			t.Errorf("%s: %v lead", name, g.leaders())
		}
	}
}

// A leader that requests votes has stepped down. Followers that heard from it recently do not wait for an
// election timeout, which its other messages could postpone forever.
func TestFormerLeaderAsksForVotes(t *testing.T) {
	r := newGroupWith(t, func(c *Config) { c.ID, c.PreVote = 2, true }, 1, 2, 3)
	followLeader(t, r, 1, 2)
	ask := func(term uint64) (granted bool) {
		t.Helper()
		err := r.Step(&raftpb.Message{
			Type: raftpb.MsgPreVote.Enum(), From: new(uint64(1)), To: &r.memberID, Term: &term, Index: new(uint64(9)),
			LogTerm: new(uint64(2)),
		})
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range sent(t, r) {
			granted = granted || m.GetType() == raftpb.MsgPreVoteResp && !m.GetReject()
		}
		return granted
	}
	if ask(2) || r.Status().LeaderID != 1 {
		t.Error("an old request for votes has ended a leader")
	}
	if !ask(3) {
		t.Error("the former leader gets no vote")
	}
}

// followLeader delivers a leader's heartbeat to a group.
func followLeader(t *testing.T, r *Group, leader, term uint64) {
	t.Helper()
	if err := r.Step(&raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: &leader, To: &r.memberID, Term: &term}); err != nil {
		t.Fatal(err)
	}
	sent(t, r)
	if got := r.Status().LeaderID; got != leader {
		t.Fatalf("leader %d, want %d", got, leader)
	}
}

func exitProcess(t *testing.T, r *Group, id uint64) {
	t.Helper()
	if err := r.HandlePeerExit(id); err != nil {
		t.Fatal(err)
	}
}

// On a busy machine a message may take longer than a tick, and the followers detect the leader's exit at
// different times. They still elect a new leader quickly, whereas split votes would take several election
// timeouts of 10 ticks.
func TestEarlyElectionWithSlowMessages(t *testing.T) {
	const elections, limit = 20, 20
	for _, voters := range [][]uint64{{1, 2, 3}, {1, 2, 3, 4, 5}, {1, 2, 3, 4, 5, 6, 7}} {
		late := 0
		for seed := range uint64(elections) {
			if took := electAfterExit(t, voters, rand.New(rand.NewPCG(seed, 0))); took > limit {
				late++
			}
		}
		if late > 0 {
			t.Errorf("%d members: %d of %d elections took more than %d ticks", len(voters), late, elections, limit)
		}
	}
}

// electAfterExit terminates the first voter, which is the leader, and returns the number of ticks until the
// others follow a new leader. A message takes up to two ticks.
func electAfterExit(t *testing.T, voters []uint64, random *rand.Rand) (ticks int) {
	type letter struct {
		*raftpb.Message
		due int
	}
	var all []*Group
	hears := map[uint64]int{}
	for _, id := range voters[1:] {
		r := newGroupWith(t, func(c *Config) { c.ID, c.PreVote = id, true }, voters...)
		followLeader(t, r, voters[0], 2)
		all, hears[id] = append(all, r), random.IntN(2)
	}
	var post []letter
	for ; ticks < 100; ticks++ {
		following := 0
		for _, r := range all {
			if ticks > 0 {
				r.Tick()
			}
			if hears[r.memberID] == ticks {
				exitProcess(t, r, voters[0])
			}
			post = slices.DeleteFunc(post, func(l letter) bool {
				if l.GetTo() != r.memberID || l.due > ticks {
					return false
				}
				if err := r.Step(l.Message); err != nil {
					t.Fatal(err)
				}
				return true
			})
			for _, m := range sent(t, r) {
				post = append(post, letter{m, ticks + random.IntN(3)})
			}
			if leader := r.Status().LeaderID; leader > voters[0] && leader == all[0].Status().LeaderID {
				following++
			}
		}
		if following == len(all) {
			break
		}
	}
	return ticks
}

// After the leader has exited, the first member to campaign may lack the last entries. A follower that has
// them then campaigns immediately, without waiting for its turn.
func TestEarlyElectionWithALongerLog(t *testing.T) {
	g := newTestCluster(t, 3)
	g.cut[g.members[1]] = true
	if _, err := g.members[0].Proposals.Add(put("a")); err != nil {
		t.Fatal(err)
	}
	g.settle()
	g.cut = map[*Group]bool{g.members[0]: true}
	for _, r := range g.members[1:] {
		exitProcess(t, r, 1)
	}
	g.settle()
	if !g.members[2].Status().IsLeader() {
		t.Error("member 3 does not lead")
	}
}

// A leader may exit right after its election. The followers must then ignore the pre-vote request that it
// sent before that election.
func TestEarlyElectionAfterAnElection(t *testing.T) {
	g := newTestCluster(t, 3)
	g.cut[g.members[0]] = true
	for _, r := range g.members[1:] {
		exitProcess(t, r, 1)
		g.settle()
	}
	if !g.members[1].Status().IsLeader() {
		t.Error("member 2 does not lead")
	}
}

// Persisting a vote may take longer than the interval between campaigns. The candidate must not start over,
// or it would never collect enough votes.
func TestEarlyElectionWithSlowDisks(t *testing.T) {
	g := newTestCluster(t, 3)
	two, three := g.members[1], g.members[2]
	g.cut[g.members[0]] = true
	g.seen = func(m *raftpb.Message) {
		if m.GetType() == raftpb.MsgVote {
			g.hanging[three] = nil
		}
		if _, votes := g.hanging[three]; votes && m.GetType() == raftpb.MsgPreVote {
			t.Errorf("member %d begins another election", m.GetFrom())
		}
	}
	exitProcess(t, three, 1)
	exitProcess(t, two, 1)
	g.settle()
	g.tick(campaignTimeoutTicks)
	g.resumeDisk(three)
	if !two.Status().IsLeader() {
		t.Error("member 2 does not lead once it has a vote")
	}
}

// Early elections are disabled without pre-vote, because a single follower that loses its connection would
// then depose a healthy leader.
func TestNoEarlyElectionWithoutPreVote(t *testing.T) {
	r := newGroup(t, 1, 2, 3)
	one, two := uint64(1), uint64(2)
	if err := r.Step(&raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: &two, To: &one, Term: &two}); err != nil {
		t.Fatal(err)
	}
	if err := r.HandlePeerExit(2); err != nil {
		t.Fatal(err)
	}
	sent(t, r)
	if s := r.Status(); s.LeaderID != 2 || s.Term != 2 {
		t.Errorf("status %+v", s)
	}
}
