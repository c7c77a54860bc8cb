package raftgroup

import (
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/store/state"
)

// followerOf2 returns member 1 of a group whose leader is member 2.
func followerOf2(t *testing.T) *Group {
	t.Helper()
	r := newGroup(t, 1, 2, 3)
	followLeader(t, r, 2, 2)
	return r
}

// heartbeat delivers a leader's heartbeat without processing the resulting work.
func heartbeat(t *testing.T, r *Group, leader, term uint64) {
	t.Helper()
	if err := r.Step(&raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: &leader, To: &r.memberID, Term: &term}); err != nil {
		t.Fatal(err)
	}
}

// forwarded returns the entries that a member forwards now.
func forwarded(t *testing.T, r *Group) (entries []*raftpb.Entry) {
	t.Helper()
	for _, m := range sent(t, r) {
		if m.GetType() == raftpb.MsgProp {
			entries = append(entries, m.GetEntries()...)
		}
	}
	return entries
}

// bodies returns the bodies of the commands in entries.
func bodies(t *testing.T, entries []*raftpb.Entry) (all []string) {
	t.Helper()
	for _, e := range entries {
		_, _, commands, err := state.DecodeCommands(e.GetData())
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range commands {
			all = append(all, string(c.Body))
		}
	}
	return all
}

func wantBodies(t *testing.T, entries []*raftpb.Entry, want ...string) {
	t.Helper()
	if got := bodies(t, entries); !slices.Equal(got, want) {
		t.Errorf("proposed %q, want %q", got, want)
	}
}

func propose(t *testing.T, r *Group, bodies ...string) (waiters []*ProposalWaiter) {
	t.Helper()
	for _, b := range bodies {
		w, err := r.Proposals.Add(put(b))
		if err != nil {
			t.Fatal(err)
		}
		waiters = append(waiters, w)
	}
	return waiters
}

// A follower that hears from its leader but cannot connect to it keeps retrying its clients' commands, in
// order. It drops a command once its client has canceled, even if others in the same entry are still waiting.
func TestUnsentAbandonedCommandsAreDropped(t *testing.T) {
	r := followerOf2(t)
	w := propose(t, r, "a", "b")
	entries := forwarded(t, r)
	w = append(w, propose(t, r, "c")...)
	entries = append(entries, forwarded(t, r)...)
	for range 5 {
		wantBodies(t, entries, "a", "b", "c")
		r.HandleUnsentProposal(entries)
		if again := forwarded(t, r); len(again) != 0 {
			t.Fatalf("proposed again before a tick: %v", again)
		}
		r.Tick()
		entries = forwarded(t, r)
	}
	r.HandleUnsentProposal(entries)
	r.Proposals.Abandon(w[0])
	r.Tick()
	wantBodies(t, forwarded(t, r), "b", "c")
}

// While a follower cannot reach its leader, it does not re-encode all queued commands on every tick.
func TestOneProbePerTickWithoutConnection(t *testing.T) {
	r := followerOf2(t)
	const entries = 5
	for range entries {
		propose(t, r, string(make([]byte, maxEntryBytes)))
	}
	offered := func(want int) {
		t.Helper()
		got := forwarded(t, r)
		if len(got) != want {
			t.Errorf("%d entries are proposed, want %d", len(got), want)
		}
		r.HandleUnsentProposal(got)
		r.Tick()
	}
	offered(entries)
	offered(1)
	offered(1)
	if got := forwarded(t, r); len(got) != 1 {
		t.Errorf("%d entries are proposed, want 1", len(got))
	}
	r.Tick() // the probe was not handed back, so the leader counts as reachable again
	offered(entries - 1)
	heartbeat(t, r, 3, 9)
	offered(entries - 1)
}

// A member that drops forwarded entries because it is not the leader forwards them to the next leader, but
// only for a short time.
func TestRefusedEntriesAreDroppedAfterAWhile(t *testing.T) {
	other := NewProposalTracker(state.ProposerID{MemberID: 3, ProcessIncarnation: 1})
	from := uint64(3)
	refuse := func(r *Group, body string) {
		t.Helper()
		if _, err := other.Add(put(body)); err != nil {
			t.Fatal(err)
		}
		data, _ := other.buildNextEntry()
		if err := r.Step(&raftpb.Message{
			Type: raftpb.MsgProp.Enum(), From: &from, To: &r.memberID, Entries: []*raftpb.Entry{{Data: data}},
		}); err != nil {
			t.Fatal(err)
		}
	}
	r := newGroup(t, 1, 2, 3)
	refuse(r, "old")
	for range 15 {
		r.Tick()
	}
	refuse(r, "new")
	for range 5 {
		r.Tick()
	}
	heartbeat(t, r, 2, 9)
	wantBodies(t, forwarded(t, r), "new")
	if r.proposalRetries.forwardedBytes != 0 {
		t.Errorf("%d bytes are counted of entries that are gone", r.proposalRetries.forwardedBytes)
	}
}

// After the process was suspended, queued commands are held back until this member has learned which clients
// have canceled.
func TestCommandsWaitAfterAPause(t *testing.T) {
	r := followerOf2(t)
	w := propose(t, r, "a", "b")
	r.HandleProcessPause()
	if got := forwarded(t, r); len(got) != 0 {
		t.Errorf("proposed at once: %q", bodies(t, got))
	}
	r.Proposals.Abandon(w[0])
	for range 5 {
		r.Tick()
	}
	wantBodies(t, forwarded(t, r), "b")
}

// A leader keeps at least one dropped entry from other members, whatever its size.
func TestLargeRefusedEntryIsKept(t *testing.T) {
	r := followerOf2(t)
	r.Proposals.pendingBytesLimit = 10
	r.proposalRetries.addDroppedEntries(r.Proposals, []*raftpb.Entry{{Data: make([]byte, 20)}, {Data: make([]byte, 1)}})
	if n := len(r.proposalRetries.forwardedEntries); n != 1 {
		t.Errorf("%d entries are kept, want the first one", n)
	}
}
