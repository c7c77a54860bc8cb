package raftgroup

import (
	"fmt"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/raft/wal"
)

// A leader with a stalled disk transfers leadership within two election timeouts, whichever member is
// writing. It does not lead again until its disk resumes, and rejoins without a term change.
func TestDiskStallTransfersLeadership(t *testing.T) {
	for _, n := range []int{3, 5, 7} {
		for _, writer := range []string{"the leader", "a follower"} {
			t.Run(fmt.Sprintf("%d members, %s writes", n, writer), func(t *testing.T) {
				g := newTestCluster(t, n)
				old := g.members[0]
				g.hanging[old] = nil
				by := old
				if writer == "a follower" {
					by = g.members[n-1]
				}
				// Propose two commands: on the leader, the second one waits until the first is appended.
				for range 2 {
					if _, err := by.Proposals.Add(put("a")); err != nil {
						t.Fatal(err)
					}
					g.settle()
				}
				g.tick(20)
				next := g.leaders()
				if len(next) != 1 || next[0] == 1 {
					t.Fatalf("%v lead after two election timeouts", next)
				}
				if waiting := old.Proposals.queuedCommands.len(); waiting != 0 {
					t.Errorf("%d commands still wait at the old leader", waiting)
				}
				term := g.members[next[0]-1].Status().Term
				g.members[next[0]-1].TransferLeader(1)
				g.tick(60)
				if got := g.leaders(); !slices.Equal(got, next) {
					t.Errorf("%v lead while the disk of 1 hangs, want %v", got, next)
				}
				g.resumeDisk(old)
				g.tick(30)
				if s := old.Status(); s.LeaderID != next[0] || s.Term != term {
					t.Errorf("after the hang, member 1 knows leader %d of term %d, want %d of %d", s.LeaderID, s.Term, next[0], term)
				}
			})
		}
	}
}

// The leader's disk may be so slow that other members always propose again before an append completes. The
// leader's own commands must not starve.
func TestLeaderCommandsDoNotStarve(t *testing.T) {
	g := newTestCluster(t, 3)
	leader, other := g.members[0], g.members[1]
	g.hanging[leader] = nil // stall the leader's appends until the test calls store
	write := func(by *Group) {
		t.Helper()
		if _, err := by.Proposals.Add(put("a")); err != nil {
			t.Fatal(err)
		}
		g.settle()
	}
	write(other)
	write(leader)
	for range 3 {
		write(other)
		oldest := g.hanging[leader][0]
		g.hanging[leader] = g.hanging[leader][1:]
		g.store(leader, oldest)
		g.settle()
	}
	if n := leader.Proposals.queuedCommands.len(); n != 0 {
		t.Errorf("%d commands of the leader still wait after three appends", n)
	}
}

// A leader with a stalled disk also transfers leadership if the stalled append contains no entry.
func TestDiskStallWithoutEntries(t *testing.T) {
	g := newTestCluster(t, 3)
	old := g.members[0]
	g.hanging[old] = nil
	var w ReadyBatch
	old.ensureWALAppend(&w)
	if _, err := old.Proposals.Add(put("a")); err != nil {
		t.Fatal(err)
	}
	g.tick(20)
	if got := g.leaders(); len(got) != 1 || got[0] == 1 {
		t.Errorf("%v lead after two election timeouts", got)
	}
}

// A leader with a stalled disk transfers leadership even if a transfer to an unreachable member is already in
// progress.
func TestDiskStallAfterFailedTransfer(t *testing.T) {
	g := newTestCluster(t, 5)
	old := g.members[0]
	g.hanging[old], g.cut[g.members[1]] = nil, true
	var w ReadyBatch
	old.ensureWALAppend(&w)
	old.TransferLeader(2)
	g.tick(50)
	if got := g.leaders(); len(got) != 1 || got[0] == 1 {
		t.Errorf("%v lead after five election timeouts", got)
	}
}

// If no majority can write, no other leader would do better, and reads need a leader. A leader that has lost
// its quorum steps down as usual.
func TestLeaderStaysWithoutAMajorityOfDisks(t *testing.T) {
	g := newTestCluster(t, 3)
	for _, r := range g.members[:2] {
		g.hanging[r] = nil
	}
	if _, err := g.members[0].Proposals.Add(put("a")); err != nil {
		t.Fatal(err)
	}
	term := g.members[0].Status().Term
	g.tick(50)
	if got, s := g.leaders(), g.members[0].Status(); !slices.Equal(got, []uint64{1}) || s.Term != term {
		t.Fatalf("%v lead, in term %d instead of %d", got, s.Term, term)
	}
	g.resumeDisk(g.members[1])
	g.tick(30)
	if got := g.leaders(); len(got) != 1 || got[0] == 1 {
		t.Errorf("%v lead once a majority can write", got)
	}
}

// A slow disk still makes progress, so its member stays the leader.
func TestLeaderWithSlowDiskStays(t *testing.T) {
	g := newTestCluster(t, 3)
	old := g.members[0]
	for range 10 {
		g.hanging[old] = nil
		if _, err := old.Proposals.Add(put("a")); err != nil {
			t.Fatal(err)
		}
		g.tick(8)
		g.resumeDisk(old)
	}
	if got := g.leaders(); !slices.Equal(got, []uint64{1}) {
		t.Errorf("%v lead", got)
	}
}

// An append may take several fsyncs, as when it starts a segment or waits for another group.
func TestLeaderStaysDuringALongAppend(t *testing.T) {
	g := newTestCluster(t, 3)
	leader := g.members[0]
	g.hanging[leader] = nil
	if _, err := leader.Proposals.Add(put("a")); err != nil {
		t.Fatal(err)
	}
	for term := range uint64(15) {
		g.tick(4)
		if err := g.logs[leader].Append([]wal.Write{{GroupID: 9, HardState: &raftpb.HardState{Term: new(term + 1)}}}); err != nil {
			t.Fatal(err)
		}
	}
	if got := g.leaders(); !slices.Equal(got, []uint64{1}) || leader.IsDiskHung() {
		t.Errorf("%v lead, and the disk of 1 counts as hung: %t", got, leader.IsDiskHung())
	}
}

// Each fsync takes longer than an election timeout, and the followers happen to finish theirs first.
func TestLeaderStaysIfAllDisksAreEquallySlow(t *testing.T) {
	g := newTestCluster(t, 3)
	for _, r := range g.members {
		g.hanging[r] = nil
	}
	if _, err := g.members[0].Proposals.Add(put("a")); err != nil {
		t.Fatal(err)
	}
	g.settle()
	g.tick(14)
	for _, r := range g.members[1:] {
		first := g.hanging[r][0]
		g.hanging[r] = g.hanging[r][1:]
		g.store(r, first)
	}
	g.settle()
	g.tick(2)
	for _, r := range g.members {
		g.resumeDisk(r)
	}
	if got := g.leaders(); !slices.Equal(got, []uint64{1}) {
		t.Errorf("%v lead", got)
	}
}

func TestDiskIsHungOnlyIfTheOthersCommit(t *testing.T) {
	for hanging, want := range map[int]bool{1: true, 2: false, 3: false} {
		g := newTestCluster(t, 3)
		for _, r := range g.members[3-hanging:] {
			g.hanging[r] = nil
		}
		if _, err := g.members[0].Proposals.Add(put("a")); err != nil {
			t.Fatal(err)
		}
		g.tick(10*hungElectionTimeouts + 1)
		if got := g.members[2].IsDiskHung(); got != want {
			t.Errorf("with %d disks that hang: got %t", hanging, got)
		}
	}
}

// A follower with a stalled disk does not campaign.
func TestNoCampaignWhileTheDiskHangs(t *testing.T) {
	g := newTestCluster(t, 5)
	last := g.members[4]
	g.hanging[last] = nil
	if _, err := last.Proposals.Add(put("a")); err != nil {
		t.Fatal(err)
	}
	g.tick(15)
	g.cut[g.members[0]] = true
	g.seen = func(m *raftpb.Message) {
		if k := m.GetType(); m.GetFrom() == 5 && (k == raftpb.MsgPreVote || k == raftpb.MsgVote) {
			t.Errorf("member 5 asks: %s", k)
		}
	}
	for range 10 {
		if err := last.Campaign(); err != nil {
			t.Fatal(err)
		}
		g.tick(5)
	}
}
