package raftgroup

import (
	"errors"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/state"
)

func addLearner(t *testing.T, r *Group, id uint64) *ProposalWaiter {
	t.Helper()
	w, err := r.Proposals.AddMemberChange(state.MemberChange{Kind: state.AddLearner, Member: state.Member{ID: id}})
	if err != nil {
		t.Fatal(err)
	}
	return w
}

// startSoleLeader starts a single-member group and elects its leader. inLog writes the log and returns the
// number of membership changes in it. apply applies the committed entries.
func startSoleLeader(t *testing.T, change func(*Config)) (r *Group, inLog func() (changes int), apply func()) {
	t.Helper()
	r, log := newGroupAndLog(t, change, 1)
	var applies []*ApplyBatch
	inLog = func() (changes int) {
		for w, ok := r.Ready(); ok; w, ok = r.Ready() {
			if w.Apply != nil {
				applies = append(applies, w.Apply)
			}
			if w.Append == nil {
				continue
			}
			for _, e := range w.Append.WALWrite.Entries {
				if e.GetType() == raftpb.EntryConfChange {
					changes++
				}
			}
			if err := log.Append([]wal.Write{w.Append.WALWrite}); err != nil {
				t.Fatal(err)
			}
			if _, err := r.AppendDone(w.Append); err != nil {
				t.Fatal(err)
			}
		}
		return changes
	}
	apply = func() {
		for _, a := range applies {
			if err := r.ApplyDone(a, ApplyResult{AppliedIndex: a.Entries[len(a.Entries)-1].GetIndex()}); err != nil {
				t.Fatal(err)
			}
		}
		applies = nil
	}
	if err := r.Campaign(); err != nil {
		t.Fatal(err)
	}
	inLog()
	if !r.Status().IsLeader() {
		t.Fatal("the only voter does not lead")
	}
	return r, inLog, apply
}

// Raft silently drops a membership change while an earlier one, or an entry from an earlier term, is not
// applied. Such a change must stay queued.
func TestChangesWaitUntilRaftAcceptsThem(t *testing.T) {
	r, inLog, apply := startSoleLeader(t, func(*Config) {})
	addLearner(t, r, 2)
	addLearner(t, r, 3)
	for i, want := range []int{0, 1, 1, 0} {
		if got := inLog(); got != want {
			t.Errorf("after %d applications: %d changes reach the log, want %d", i, got, want)
		}
		if again := inLog(); again != 0 {
			t.Errorf("after %d applications: %d changes reach the log before the last one is applied", i, again)
		}
		apply()
	}
}

// Raft rejects a membership change while too many bytes are unapplied. It then silently drops the next
// change, because it considers the rejected one pending.
func TestChangeThatWasRefusedForItsSize(t *testing.T) {
	r, inLog, apply := startSoleLeader(t, func(c *Config) { c.MaxPendingProposalBytes = 10 })
	apply()
	if _, err := r.Proposals.Add(put("a")); err != nil {
		t.Fatal(err)
	}
	inLog()
	addLearner(t, r, 2)
	if got := inLog(); got != 0 {
		t.Fatalf("%d changes reach the log: this test shows nothing", got)
	}
	apply()
	changes := 0
	for range 3 {
		changes += inLog()
		apply()
	}
	if changes != 1 {
		t.Errorf("%d changes reach the log, want 1", changes)
	}
}

// A follower rejects a membership change instead of forwarding it, because the leader might silently drop it.
// The caller has to send the request to the leader.
func TestFollowerRefusesChanges(t *testing.T) {
	r := followerOf2(t)
	w := addLearner(t, r, 4)
	if got := forwarded(t, r); len(got) != 0 {
		t.Errorf("forwarded %v", got)
	}
	select {
	case reply := <-w.Done():
		if !errors.Is(reply.Err, ErrNotLeader) {
			t.Errorf("answered %+v, want %v", reply, ErrNotLeader)
		}
	default:
		t.Error("the change still waits")
	}
}

// A snapshot that arrives while an older membership change is being applied is dropped, because Raft would
// apply that change to the snapshot's membership.
func TestSnapshotDuringAChange(t *testing.T) {
	leader, term, index := uint64(1), uint64(2), uint64(4)
	r, log := newGroupAndLog(t, func(c *Config) { c.ID = 2 }, 1, 2, 3)
	followLeader(t, r, leader, term)
	change, err := proto.Marshal(newRaftConfChange(state.MemberChange{Kind: state.AddLearner, Member: state.Member{ID: 4}}, nil))
	if err != nil {
		t.Fatal(err)
	}
	err = r.Step(&raftpb.Message{
		Type: raftpb.MsgApp.Enum(), From: &leader, To: &r.memberID, Term: &term, Index: new(uint64(3)),
		LogTerm: new(uint64(1)), Commit: &index,
		Entries: []*raftpb.Entry{{Type: raftpb.EntryConfChange.Enum(), Term: &term, Index: &index, Data: change}},
	})
	if err != nil {
		t.Fatal(err)
	}
	var apply *ApplyBatch
	installs := func() bool {
		for w, ok := r.Ready(); ok; w, ok = r.Ready() {
			if w.Apply != nil {
				apply = w.Apply
			}
			if w.Append != nil {
				if w.Append.Snapshot != nil {
					return true
				}
				if err := log.Append([]wal.Write{w.Append.WALWrite}); err != nil {
					t.Fatal(err)
				}
				if _, err := r.AppendDone(w.Append); err != nil {
					t.Fatal(err)
				}
			}
		}
		return false
	}
	snapshot := &raftpb.Message{Type: raftpb.MsgSnap.Enum(), From: &leader, To: &r.memberID, Term: &term, Snapshot: &raftpb.Snapshot{
		Metadata: &raftpb.SnapshotMetadata{Index: new(uint64(9)), Term: &term, ConfState: &raftpb.ConfState{Voters: []uint64{1, 2, 3, 4}}},
	}}
	installs()
	if apply == nil {
		t.Fatal("nothing to apply")
	}
	if err := r.Step(snapshot); err != nil || installs() {
		t.Errorf("the snapshot is installed during the change: %v", err)
	}
	if err := r.ApplyDone(apply, ApplyResult{
		AppliedIndex: index, MemberChanges: []state.MemberChange{{Kind: state.AddLearner, Member: state.Member{ID: 4}}},
	}); err != nil {
		t.Fatal(err)
	}
	if err := r.Step(snapshot); err != nil || !installs() {
		t.Errorf("the snapshot is not installed after the change: %v", err)
	}
}

// The leader's status shows a learner's acknowledgment at once, although it commits nothing.
func TestStatusHasLearnerProgress(t *testing.T) {
	g := newTestCluster(t, 1)
	g.startApplying()
	r := g.members[0]
	learner, _ := newGroupAndLog(t, func(c *Config) { c.ID = 2 }, 1)
	g.members, g.cut[learner] = append(g.members, learner), true
	addLearner(t, r, 2)
	g.settle()
	s := r.Status()
	last := s.MatchIndexByMember[1]
	err := r.Step(&raftpb.Message{Type: raftpb.MsgAppResp.Enum(), From: proto.Uint64(2), To: proto.Uint64(1), Term: &s.Term, Index: &last})
	if got := r.Status().MatchIndexByMember[2]; err != nil || got != last || last == 0 {
		t.Errorf("the learner has acknowledged index %d, and the status shows %d (%v)", last, got, err)
	}
}
