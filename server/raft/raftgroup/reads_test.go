package raftgroup

import (
	"errors"
	"testing"

	"metastore.io/metastore/server/store/state"
)

func add(t *testing.T, r *ReadIndexTracker) <-chan error {
	t.Helper()
	c, err := r.Add()
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func served(c <-chan error) bool {
	select {
	case err := <-c:
		return err == nil
	default:
		return false
	}
}

func TestReadsJoinTheNextRound(t *testing.T) {
	r := NewReadIndexTracker(state.ProposerID{MemberID: 1, ProcessIncarnation: 1}, 5)
	first := add(t, r)
	round1 := r.startRound(false)
	second := add(t, r)
	if r.startRound(false) != nil {
		t.Fatal("a round started while another was in flight")
	}
	r.confirmRound(round1, 5)
	if !served(first) {
		t.Fatal("the first read was not served at an index that is applied")
	}
	if served(second) {
		t.Fatal("a read was served by a round that began before it")
	}
	r.confirmRound(r.startRound(false), 5)
	if !served(second) {
		t.Fatal("the second read was not served by its own round")
	}
}

func TestReadsWaitForTheIndex(t *testing.T) {
	r := NewReadIndexTracker(state.ProposerID{MemberID: 1, ProcessIncarnation: 1}, 5)
	c := add(t, r)
	r.confirmRound(r.startRound(false), 7)
	r.advanceAppliedIndex(6)
	if served(c) {
		t.Fatal("a read was served before its index was applied")
	}
	r.advanceAppliedIndex(7)
	if !served(c) {
		t.Fatal("a read was not served at its index")
	}
}

// A read that waits for an index that is known to be committed needs no ReadIndex round.
func TestReadsAtAnIndex(t *testing.T) {
	r := NewReadIndexTracker(state.ProposerID{MemberID: 1, ProcessIncarnation: 1}, 5)
	at := func(index uint64) <-chan error {
		c, err := r.WaitApplied(index)
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	if !served(at(5)) {
		t.Fatal("an applied index was waited for")
	}
	c := at(7)
	r.advanceAppliedIndex(6)
	if served(c) {
		t.Fatal("a read was served before its index was applied")
	}
	r.advanceAppliedIndex(7)
	if !served(c) {
		t.Fatal("a read was not served at its index")
	}
	late := at(8)
	r.Stop()
	if err := <-late; !errors.Is(err, ErrStopped) {
		t.Fatalf("a read that waits at the stop gets %v", err)
	}
}

// A leader that is the only voter serves reads immediately, once it has applied everything that others may
// know to be committed.
func TestReadsOnSoleVoter(t *testing.T) {
	r := NewReadIndexTracker(state.ProposerID{MemberID: 1, ProcessIncarnation: 1}, 5)
	r.setSoleVoter(true, 5)
	if !served(add(t, r)) {
		t.Fatal("a leader alone waits for a round")
	}
	r.setSoleVoter(true, 6)
	late := add(t, r)
	if served(late) {
		t.Fatal("a read was served before what is committed was applied")
	}
	r.confirmRound(r.startRound(false), 6)
	r.advanceAppliedIndex(6)
	if !served(late) || !served(add(t, r)) {
		t.Fatal("a read was not served at what is committed")
	}
	r.setSoleVoter(false, 6)
	if served(add(t, r)) {
		t.Fatal("a read was served without a round by one that is not alone")
	}
}

func TestReadsIgnoreStaleResponses(t *testing.T) {
	before := NewReadIndexTracker(state.ProposerID{MemberID: 1, ProcessIncarnation: 1}, 5)
	add(t, before)
	old := before.startRound(false)

	r := NewReadIndexTracker(state.ProposerID{MemberID: 1, ProcessIncarnation: 2}, 5)
	c := add(t, r)
	own := r.startRound(false)
	r.confirmRound(old, 5) // a response to a request from before the member restarted
	if served(c) {
		t.Fatal("a read was served by an answer that is not its own")
	}
	r.confirmRound(own, 5)
	if !served(c) {
		t.Fatal("a read was not served")
	}
}

// If the leader is far away, each ReadIndex request is resent before its response arrives. The late response
// must still be accepted.
func TestLateResponseToRetriedRound(t *testing.T) {
	r := NewReadIndexTracker(state.ProposerID{MemberID: 1, ProcessIncarnation: 1}, 5)
	first := add(t, r)
	answer := r.startRound(false)
	second := add(t, r)
	r.startRound(true)
	r.confirmRound(answer, 5)
	if !served(first) {
		t.Error("a read was not served by the answer to its round")
	}
	if served(second) {
		t.Error("a read was served by a round that began before it")
	}
	r.confirmRound(r.startRound(false), 5)
	if !served(second) {
		t.Error("the second read was not served by its own round")
	}
}

// Reads that were abandoned while there was no leader do not leak memory, and the other reads are served.
func TestAbandonedReadsDoNotLeak(t *testing.T) {
	r := NewReadIndexTracker(state.ProposerID{MemberID: 1, ProcessIncarnation: 1}, 5)
	first := add(t, r)
	r.startRound(false)
	second := add(t, r)
	for range 5 * maxAbandonedReads {
		r.Abandon(add(t, r))
	}
	if n := len(r.queuedReadChs) + len(r.inflightReadChs) + len(r.abandonedReadChs); n > 2*maxAbandonedReads+2 {
		t.Fatalf("%d reads are kept, 2 of them for somebody", n)
	}
	r.confirmRound(r.startRound(true), 5)
	r.confirmRound(r.startRound(false), 5)
	if !served(first) || !served(second) {
		t.Fatal("a read was forgotten that somebody waits for")
	}
}

// Reads that were abandoned while the disk was stalled do not accumulate, and the other reads are served.
func TestAbandonedReadsDuringDiskStall(t *testing.T) {
	r := NewReadIndexTracker(state.ProposerID{MemberID: 1, ProcessIncarnation: 1}, 5)
	kept := add(t, r)
	for range 5 * maxAbandonedReads {
		c := add(t, r)
		r.confirmRound(r.startRound(false), 7)
		r.Abandon(c)
	}
	if n := len(r.confirmedRounds); n > maxAbandonedReads+1 {
		t.Errorf("%d rounds are kept, 1 of them for somebody", n)
	}
	r.advanceAppliedIndex(7)
	if !served(kept) {
		t.Error("a read was forgotten that somebody waits for")
	}
}

// A ReadIndex round that had to be retried is counted as slow, and the next round is not.
func TestSlowReads(t *testing.T) {
	r := NewReadIndexTracker(state.ProposerID{MemberID: 1, ProcessIncarnation: 1}, 5)
	add(t, r)
	r.startRound(false)
	r.confirmRound(r.startRound(true), 5)
	if n := r.RetryCount(); n != 1 {
		t.Fatalf("%d rounds were slow, want 1", n)
	}
	add(t, r)
	r.confirmRound(r.startRound(false), 5)
	if n := r.RetryCount(); n != 1 {
		t.Errorf("%d rounds were slow, want 1", n)
	}
}

// Reads that started under the previous leader are served by the new one as soon as it has committed an
// entry, without waiting for a retry.
func TestReadsContinueWithNewLeader(t *testing.T) {
	g := newTestCluster(t, 3)
	g.cut[g.members[0]] = true
	for _, r := range g.members[1:] {
		add(t, r.Reads)
	}
	g.settle()
	for _, r := range g.members[1:] {
		exitProcess(t, r, 1)
	}
	g.settle()
	for _, r := range g.members[1:] {
		if len(r.Reads.inflightReadChs) > 0 {
			t.Errorf("a read of member %d still waits for the leader", r.memberID)
		}
	}
}
