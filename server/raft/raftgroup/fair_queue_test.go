package raftgroup

import (
	"errors"
	"slices"
	"testing"

	"metastore.io/metastore/server/store/state"
)

const quiet, loud = state.KeyspaceID(70_001), state.KeyspaceID(70_000)

func addCommand(t *testing.T, p *ProposalTracker, in state.KeyspaceID, body ...byte) {
	t.Helper()
	if _, err := p.Add(state.Command{Keyspace: in, Kind: state.KindPut, Body: body}); err != nil {
		t.Fatal(err)
	}
}

// nextEntry returns the commands of the next entry.
func nextEntry(t *testing.T, p *ProposalTracker) []state.Command {
	t.Helper()
	data, _ := p.buildNextEntry()
	if data == nil {
		return nil
	}
	_, _, cmds, err := state.DecodeCommands(data)
	if err != nil {
		t.Fatal(err)
	}
	return cmds
}

// TestKeyspacesAreServedRoundRobin checks that waiting commands of one keyspace do not delay other
// keyspaces.
func TestKeyspacesAreServedRoundRobin(t *testing.T) {
	p := NewProposalTracker(state.ProposerID{MemberID: 1, ProcessIncarnation: 1})
	for i := range 2 * maxEntryBytes / 1000 {
		addCommand(t, p, loud, append(make([]byte, 1000), byte(i))...)
	}
	addCommand(t, p, quiet, 1)
	addCommand(t, p, state.DefaultKeyspace, 2)
	addCommand(t, p, quiet, 3)
	first := nextEntry(t, p)
	got := map[state.KeyspaceID][]byte{}
	for _, c := range first {
		got[c.Keyspace] = append(got[c.Keyspace], c.Body[len(c.Body)-1])
	}
	if string(got[quiet]) != "\x01\x03" || string(got[state.DefaultKeyspace]) != "\x02" {
		t.Errorf("the first entry has %v of the quiet keyspace and %v of the default one", got[quiet], got[state.DefaultKeyspace])
	}
	for i, last := range got[loud] {
		if last != byte(i) {
			t.Fatalf("command %d of the loud keyspace comes at place %d", last, i)
		}
	}
	if len(got[loud]) < 400 || len(nextEntry(t, p)) < 400 {
		t.Error("the loud keyspace does not get what is left")
	}
}

// One keyspace's proposals are rejected at its limit while other keyspaces can still propose.
func TestKeyspaceCannotFillTheQueue(t *testing.T) {
	p := NewProposalTracker(state.ProposerID{MemberID: 1, ProcessIncarnation: 1})
	p.pendingBytesLimit = 8000
	var err error
	n := 0
	for ; err == nil; n++ {
		_, err = p.Add(state.Command{Keyspace: loud, Body: make([]byte, 100)})
	}
	if !errors.Is(err, ErrTooManyRequests) || n > 12 {
		t.Errorf("it has %d commands pending, and then: %v", n, err)
	}
	addCommand(t, p, quiet, 1)
	addCommand(t, p, state.DefaultKeyspace, 1)
	cmds := nextEntry(t, p)
	p.deliverEntryResults(p.proposer, 1, func(int) ProposalReply { return ProposalReply{} })
	if len(p.queuedCommands.pendingUsageByKeyspace) != 0 || len(cmds) != n+1 {
		t.Errorf("%d commands were resolved, and %d keyspaces are counted", len(cmds), len(p.queuedCommands.pendingUsageByKeyspace))
	}
}

// An entry that Raft dropped is proposed again before newer commands.
func TestRequeuedCommandsGoFirst(t *testing.T) {
	p := NewProposalTracker(state.ProposerID{MemberID: 1, ProcessIncarnation: 1})
	addCommand(t, p, loud, 1)
	addCommand(t, p, quiet, 2)
	addCommand(t, p, loud, 3)
	_, seq := p.buildNextEntry()
	addCommand(t, p, loud, 4)
	addCommand(t, p, quiet, 5)
	p.requeueEntry(seq)
	var of [2][]byte
	for _, c := range nextEntry(t, p) {
		i := slices.Index([]state.KeyspaceID{loud, quiet}, c.Keyspace)
		of[i] = append(of[i], c.Body...)
	}
	if string(of[0]) != "\x01\x03\x04" || string(of[1]) != "\x02\x05" {
		t.Errorf("the order is %v and %v", of[0], of[1])
	}
}
