package raftgroup

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/store/state"
)

// A candidate requests votes only once its term and its own vote are durable. Otherwise the other votes could
// elect it, and after a power failure it could lead twice in one term.
func TestVoteRequestsWaitForDurableTerm(t *testing.T) {
	r := newGroup(t, 1, 2)
	if err := r.Campaign(); err != nil {
		t.Fatal(err)
	}
	asked := func(messages []*raftpb.Message) (n int) {
		for _, m := range messages {
			if m.GetType() == raftpb.MsgVote {
				n++
			}
		}
		return n
	}
	var votes int
	for {
		w, ok := r.Ready()
		if !ok {
			break
		}
		if n := asked(w.Messages); n > 0 {
			t.Fatalf("%d votes are asked for at once", n)
		}
		if w.Append == nil {
			continue
		}
		term := w.Append.WALWrite.HardState.GetTerm()
		out, err := r.AppendDone(w.Append)
		if err != nil {
			t.Fatal(err)
		}
		if n := asked(out); n > 0 && term != r.Status().Term {
			t.Fatalf("votes for term %d are asked for when term %d is durable", r.Status().Term, term)
		}
		votes += asked(out)
	}
	if votes != 1 {
		t.Fatalf("%d votes were asked for", votes)
	}
}

// A removed member votes for the only remaining voter even if its own log is longer. If it was not removed,
// or more voters remain, it compares the logs as usual.
func TestTheOnlyVoterIsElected(t *testing.T) {
	for name, c := range map[string]struct {
		voters  []uint64
		removed uint64
		granted bool
	}{
		"the only voter":     {[]uint64{1, 2}, 1, true},
		"one of two":         {[]uint64{1, 2, 3}, 1, false},
		"not the only voter": {[]uint64{1, 3}, 1, false},
		"never a member":     {[]uint64{2, 3}, 3, false},
	} {
		for ask, answer := range map[raftpb.MessageType]raftpb.MessageType{
			raftpb.MsgPreVote: raftpb.MsgPreVoteResp, raftpb.MsgVote: raftpb.MsgVoteResp,
		} {
			r := newGroup(t, c.voters...)
			removal := state.MemberChange{Kind: state.RemoveMember, Member: state.Member{ID: c.removed}}
			if _, err := r.storage.stateMachine.Load().Apply([]state.Entry{{Index: 2, Term: 1, MemberChange: &removal}}); err != nil {
				t.Fatal(err)
			}
			// The candidate's log ends with the removal.
			one, two := uint64(1), uint64(2)
			if err := r.Step(&raftpb.Message{Type: ask.Enum(), From: &two, To: &one, Term: &two, Index: &two, LogTerm: &one}); err != nil {
				t.Fatal(err)
			}
			got := sent(t, r)
			if len(got) != 1 || got[0].GetType() != answer || got[0].GetReject() == c.granted {
				t.Errorf("%s: %v was answered with %v", name, ask, got)
			}
		}
	}
}

// sent handles all work except applying, and returns the outgoing messages.
func sent(t *testing.T, r *Group) (messages []*raftpb.Message) {
	t.Helper()
	for w, ok := r.Ready(); ok; w, ok = r.Ready() {
		messages = append(messages, w.Messages...)
		if w.Append == nil {
			continue
		}
		out, err := r.AppendDone(w.Append)
		if err != nil {
			t.Fatal(err)
		}
		messages = append(messages, out...)
	}
	return messages
}

// Only a voter notifies a member of its removal, because it knows durably that the removal is committed. A
// learner, or a voter that was also removed, does not.
func TestOnlyVotersNotifyRemovedMembers(t *testing.T) {
	m := newGroup(t, 1, 2, 3).storage.stateMachine.Load()
	changes := []state.MemberChange{
		{Kind: state.AddLearner, Member: state.Member{ID: 4}},
		{Kind: state.RemoveMember, Member: state.Member{ID: 2}},
		{Kind: state.RemoveMember, Member: state.Member{ID: 1}},
	}
	for i := range changes {
		if _, err := m.Apply([]state.Entry{{Index: uint64(i) + 2, Term: 1, MemberChange: &changes[i]}}); err != nil {
			t.Fatal(err)
		}
	}
	for id, want := range map[uint64]bool{1: false, 2: false, 3: true, 4: false} {
		if got := ShouldNotifyRemovedMember(m, id, 1); got != want {
			t.Errorf("%d tells 1 that it was removed: %v", id, got)
		}
	}
	if ShouldNotifyRemovedMember(m, 3, 4) {
		t.Error("a member that stays is told that it was removed")
	}
}
