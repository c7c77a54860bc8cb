package raftgroup

import (
	"errors"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/store/state"
)

func put(body string) state.Command {
	return state.Command{Kind: state.KindPut, Body: []byte(body)}
}

func TestEntriesOfEarlierRunAreIgnored(t *testing.T) {
	p := NewProposalTracker(state.ProposerID{MemberID: 1, ProcessIncarnation: 2})
	w, err := p.Add(put("a"))
	if err != nil {
		t.Fatal(err)
	}
	_, seq := p.buildNextEntry()
	reply := func(int) ProposalReply { return ProposalReply{Index: 7} }
	for _, other := range []state.ProposerID{{MemberID: 1, ProcessIncarnation: 1}, {MemberID: 2, ProcessIncarnation: 2}} {
		p.deliverEntryResults(other, seq, reply)
		select {
		case r := <-w.Done():
			t.Fatalf("an entry of %+v woke a waiter of another run: %+v", other, r)
		default:
		}
	}
	p.deliverEntryResults(state.ProposerID{MemberID: 1, ProcessIncarnation: 2}, seq, reply)
	if r := <-w.Done(); r.Index != 7 {
		t.Fatalf("got %+v", r)
	}
}

func TestProposalsBatchInOrder(t *testing.T) {
	origin := state.ProposerID{MemberID: 1, ProcessIncarnation: 1}
	p := NewProposalTracker(origin)
	var waiters []*ProposalWaiter
	for _, b := range []string{"a", "b", "c"} {
		w, err := p.Add(put(b))
		if err != nil {
			t.Fatal(err)
		}
		waiters = append(waiters, w)
	}
	p.Abandon(waiters[1])
	data, seq := p.buildNextEntry()
	gotOrigin, gotSeq, cmds, err := state.DecodeCommands(data)
	if err != nil || gotOrigin != origin || gotSeq != seq {
		t.Fatalf("origin %+v, seq %d, %v", gotOrigin, gotSeq, err)
	}
	if len(cmds) != 2 || string(cmds[0].Body) != "a" || string(cmds[1].Body) != "c" {
		t.Fatalf("a forgotten command is not left out, or the order changed: %v", cmds)
	}
	p.deliverEntryResults(origin, seq, func(i int) ProposalReply { return ProposalReply{Index: uint64(i + 1)} })
	if r := <-waiters[0].Done(); r.Index != 1 {
		t.Fatalf("first waiter got %+v", r)
	}
	if r := <-waiters[2].Done(); r.Index != 2 {
		t.Fatalf("third waiter got %+v", r)
	}
	if n, _ := p.PendingAndFailedCounts(); n != 0 {
		t.Fatalf("%d proposals are still pending", n)
	}
}

// entryWith returns an entry of term 1 with the given data and index.
func entryWith(data []byte, index uint64) *raftpb.Entry {
	term := uint64(1)
	return &raftpb.Entry{Term: &term, Index: &index, Data: data}
}

// If a different entry is applied at the index where this member's log had a proposal, that proposal is
// requeued. A proposal whose index is unknown is not, because it may still be committed.
func TestProposalsSuperseded(t *testing.T) {
	p := NewProposalTracker(state.ProposerID{MemberID: 1, ProcessIncarnation: 1})
	if _, err := p.Add(put("placed")); err != nil {
		t.Fatal(err)
	}
	placed, _ := p.buildNextEntry()
	if _, err := p.Add(put("forwarded")); err != nil {
		t.Fatal(err)
	}
	p.buildNextEntry()
	p.observeAppend(entryWith(placed, 10))
	if p.requeueOverwrittenEntries(9) {
		t.Fatal("superseded below its index")
	}
	if !p.requeueOverwrittenEntries(10) {
		t.Fatal("not superseded at its index")
	}
	data, _ := p.buildNextEntry()
	_, _, cmds, err := state.DecodeCommands(data)
	if err != nil || len(cmds) != 1 || string(cmds[0].Body) != "placed" {
		t.Fatalf("proposed again: %v, %v", cmds, err)
	}
	p.observeAppend(entryWith(data, 12))
	p.resetPendingLogIndexes()
	if p.requeueOverwrittenEntries(100) {
		t.Fatal("after a snapshot an entry's fate is unknown, so it must not be proposed again")
	}
}

// Entries that are superseded together are proposed again in the order of Add.
func TestProposalsSupersededInOrder(t *testing.T) {
	p := NewProposalTracker(state.ProposerID{MemberID: 1, ProcessIncarnation: 1})
	var want []string
	for i := range 20 {
		want = append(want, string(rune('a'+i)))
		if _, err := p.Add(put(want[i])); err != nil {
			t.Fatal(err)
		}
		data, _ := p.buildNextEntry()
		p.observeAppend(entryWith(data, uint64(10+i)))
	}
	if !p.requeueOverwrittenEntries(100) {
		t.Fatal("not superseded")
	}
	data, _ := p.buildNextEntry()
	_, _, cmds, err := state.DecodeCommands(data)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, c := range cmds {
		got = append(got, string(c.Body))
	}
	if !slices.Equal(got, want) {
		t.Fatalf("proposed again in the order %v, want %v", got, want)
	}
}

func TestProposalsLimit(t *testing.T) {
	p := NewProposalTracker(state.ProposerID{MemberID: 1, ProcessIncarnation: 1})
	for range maxPendingProposals {
		if _, err := p.Add(put("x")); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := p.Add(put("x")); !errors.Is(err, ErrTooManyRequests) {
		t.Fatalf("got %v, want %v", err, ErrTooManyRequests)
	}
	p.Stop()
	if _, err := p.Add(put("x")); !errors.Is(err, ErrStopped) {
		t.Fatalf("got %v, want %v", err, ErrStopped)
	}
}

// Entries that were lost on the way to the leader, and abandoned commands, do not leak memory.
func TestAbandonedProposalsDoNotLeak(t *testing.T) {
	p := NewProposalTracker(state.ProposerID{MemberID: 1, ProcessIncarnation: 1})
	var waiters []*ProposalWaiter
	for range 10 {
		w, err := p.Add(put("lost"))
		if err != nil {
			t.Fatal(err)
		}
		waiters = append(waiters, w)
	}
	_, seq := p.buildNextEntry()
	for i, w := range waiters {
		p.Abandon(w)
		p.Abandon(w)
		if n, _ := p.PendingAndFailedCounts(); n != len(waiters)-i-1 {
			t.Fatalf("%d pending after %d were forgotten", n, i+1)
		}
	}
	if len(p.inflightEntriesBySeq) != 0 || p.pendingBytes != 0 {
		t.Fatalf("%d tickets and %d bytes are left", len(p.inflightEntriesBySeq), p.pendingBytes)
	}
	p.deliverEntryResults(p.proposer, seq, func(int) ProposalReply {
		t.Error("a forgotten proposal is replied to")
		return ProposalReply{}
	})

	// Without a leader, no entry is proposed.
	kept, err := p.Add(put("kept"))
	if err != nil {
		t.Fatal(err)
	}
	for range 10 * abandonedWaiterSweepThreshold {
		w, err := p.Add(put("given up"))
		if err != nil {
			t.Fatal(err)
		}
		p.Abandon(w)
	}
	if n := p.queuedCommands.len(); n > 2*abandonedWaiterSweepThreshold+2 {
		t.Fatalf("%d commands wait, 1 of them for somebody", n)
	}
	data, seq := p.buildNextEntry()
	if _, _, cmds, err := state.DecodeCommands(data); err != nil || len(cmds) != 1 {
		t.Fatalf("the entry holds %d commands, %v", len(cmds), err)
	}
	p.deliverEntryResults(p.proposer, seq, func(int) ProposalReply { return ProposalReply{Index: 3} })
	if r := <-kept.Done(); r.Index != 3 {
		t.Fatalf("got %+v", r)
	}
	if n, failed := p.PendingAndFailedCounts(); n != 0 || failed != 10+10*abandonedWaiterSweepThreshold || p.abandonedWaiterCount != 0 {
		t.Fatalf("pending %d, failed %d, abandoned %d", n, failed, p.abandonedWaiterCount)
	}
}
