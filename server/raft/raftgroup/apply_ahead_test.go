package raftgroup

import (
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/state"
)

// appliesWrite reports whether a member applies a write of its own.
func (g *testCluster) appliesWrite(r *Group) bool {
	g.put(r)
	pending, _ := r.Proposals.PendingAndFailedCounts()
	return pending == 0
}

func TestWritesWaitForAQuorumOfDisksButNotForTheirMembers(t *testing.T) {
	for _, slow := range []int{0, 1} { // the leader and a follower
		g := newTestCluster(t, 3)
		g.startApplying()
		r := g.members[slow]
		g.hanging[r] = nil
		for i := range 1000 {
			if !g.appliesWrite(r) {
				t.Fatalf("write %d waits for the disk of member %d", i, r.memberID)
			}
		}
		if r.ReleasedIndex() > r.storage.log.LastIndex() {
			t.Errorf("the log may be truncated up to %d, beyond its end", r.ReleasedIndex())
		}
		g.hanging[g.members[2]] = nil
		if g.appliesWrite(r) {
			t.Fatal("a write on one disk of three was acknowledged")
		}
		g.resumeDisk(r)
		if !g.appliesWrite(r) || r.rawNode.BasicStatus().Applied != r.Status().AppliedIndex {
			t.Errorf("member %d has not recovered: %+v", r.memberID, r.Status())
		}
	}
}

func TestSomeEntriesAreNotAppliedAhead(t *testing.T) {
	for name, prepare := range map[string]func(g *testCluster){
		"a new term":          func(g *testCluster) { g.members[0].TransferLeader(3) },
		"a membership change": func(g *testCluster) { _, _ = g.members[0].Proposals.AddMemberChange(removalOf(4)) },
		"a hung disk":         func(g *testCluster) { g.tick(hungElectionTimeouts * g.members[1].diskStallDetector.electionTicks) },
	} {
		t.Run(name, func(t *testing.T) {
			g := newTestCluster(t, 4)
			g.startApplying()
			r := g.members[1]
			g.hanging[r] = nil
			g.put(r)
			before := r.Status().AppliedIndex
			prepare(g)
			g.settle()
			g.put(r)
			if g.tick(3); r.Status().AppliedIndex != before {
				t.Errorf("applied up to %d after %d", r.Status().AppliedIndex, before)
			}
			if g.resumeDisk(r); !g.appliesWrite(r) {
				t.Error("the member has not recovered")
			}
		})
	}
}

func removalOf(id uint64) state.MemberChange {
	return state.MemberChange{Kind: state.RemoveMember, Member: state.Member{ID: id}}
}

func TestHungDiskHoldsBoundedMemory(t *testing.T) {
	g := newTestCluster(t, 3)
	g.startApplying()
	r := g.members[1]
	g.hanging[r] = nil
	for range maxPendingAppends + 100 {
		g.put(g.members[0])
		g.tick(1)
	}
	if len(g.hanging[r]) > maxPendingAppends || len(r.applyScheduler.unsynced) > maxInflightMessages {
		t.Errorf("%d appends and %d entries wait", len(g.hanging[r]), len(r.applyScheduler.unsynced))
	}
	g.resumeDisk(r)
	if g.tick(3); !g.appliesWrite(r) {
		t.Error("the member has not recovered")
	}
}

func TestOverwrittenEntriesAreNotAppliedAhead(t *testing.T) {
	entry := func(index, term uint64) *raftpb.Entry { return &raftpb.Entry{Index: &index, Term: &term} }
	s := applyScheduler{durableTerm: 2}
	old := []*raftpb.Entry{entry(1, 1), entry(2, 1), entry(3, 1)}
	replacement := entry(2, 2)
	s.observeAppend(&AppendBatch{WALWrite: wal.Write{Entries: old}})
	s.observeAppend(&AppendBatch{WALWrite: wal.Write{
		Entries: []*raftpb.Entry{replacement}, HardState: &raftpb.HardState{Commit: replacement.Index},
	}})
	if got := s.scheduleAhead(nil); !slices.Equal(got, []*raftpb.Entry{old[0], replacement}) || len(s.unsynced) > 0 {
		t.Errorf("got %v, and %v is left", got, s.unsynced)
	}
}
