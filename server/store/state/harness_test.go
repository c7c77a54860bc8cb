package state

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/engine/memory"
)

const testGroup GroupID = 3

// testMachine wraps a Machine with test helpers for applying commands.
type testMachine struct {
	*Machine
	t testing.TB
}

func openMachine(t testing.TB, o engine.Opener, dir string) *testMachine {
	t.Helper()
	return openMachineOf(t, o, dir, Options{Group: testGroup})
}

// openMachineOf opens a Machine with the given options, after setting their Engine to one opened in dir.
func openMachineOf(t testing.TB, opener engine.Opener, dir string, o Options) *testMachine {
	t.Helper()
	var err error
	if o.Engine, err = opener.Open(dir); err != nil {
		t.Fatal(err)
	}
	m, err := Open(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() }) // ignore the error, because the test may have closed the machine
	return &testMachine{Machine: m, t: t}
}

var firstMembers = []Member{
	{ID: 20, PeerURLs: []string{"http://b:2380"}},
	{ID: 10, PeerURLs: []string{"http://a:2380"}},
	{ID: 30, PeerURLs: []string{"http://c:2380"}},
}

// newMachine returns a bootstrapped machine on an empty memory engine.
func newMachine(t testing.TB) *testMachine {
	t.Helper()
	m := openMachine(t, memory.Opener{}, t.TempDir())
	m.bootstrap()
	return m
}

func (m *testMachine) bootstrap() {
	m.t.Helper()
	if err := m.Bootstrap(77, firstMembers); err != nil {
		m.t.Fatal(err)
	}
}

// entry returns the next Raft entry, containing cmds.
func (m *testMachine) entry(cmds ...Command) Entry {
	index, term := m.AppliedIndexAndTerm()
	return Entry{Index: index + 1, Term: term, Commands: cmds}
}

func (m *testMachine) apply(entries ...Entry) ApplyResult {
	m.t.Helper()
	out, err := m.applyAll(entries)
	if err != nil {
		m.t.Fatal(err)
	}
	return out
}

// applyAll applies entries, in several batches if need be.
func (m *testMachine) applyAll(entries []Entry) (ApplyResult, error) {
	all, err := m.Apply(entries)
	for n := len(all.EntryResults); n < len(entries) && err == nil; n = len(all.EntryResults) {
		var out ApplyResult
		out, err = m.Apply(entries[n:])
		all.EntryResults, all.DefaultKeyspaceEvents, all.DefaultKeyspaceRev = append(all.EntryResults,
			out.EntryResults...), append(all.DefaultKeyspaceEvents, out.DefaultKeyspaceEvents...), out.DefaultKeyspaceRev
		all.EventsByKeyspace, all.DeletedKeyspaces =
			append(all.EventsByKeyspace, out.EventsByKeyspace...), append(all.DeletedKeyspaces, out.DeletedKeyspaces...)
	}
	return all, err
}

// run applies one request as an entry of its own.
func (m *testMachine) run(k CommandKind, body proto.Message) CommandResult {
	m.t.Helper()
	return m.runAll(command(m.t, k, body)).EntryResults[0].CommandResults[0]
}

func (m *testMachine) runAll(cmds ...Command) ApplyResult {
	m.t.Helper()
	return m.apply(m.entry(cmds...))
}

// do is like run, but fails the test if the request fails.
func (m *testMachine) do(k CommandKind, body proto.Message) proto.Message {
	m.t.Helper()
	r := m.run(k, body)
	if r.Err != nil {
		m.t.Fatalf("%v: %v", body, r.Err)
	}
	return r.Response
}

func (m *testMachine) change(c MemberChange) MemberChangeResult {
	m.t.Helper()
	e := m.entry()
	e.MemberChange = &c
	return m.apply(e).EntryResults[0].MemberChangeResult
}

func (m *testMachine) hash() uint32 {
	m.t.Helper()
	h, err := m.Hash()
	if err != nil {
		m.t.Fatal(err)
	}
	return h
}

func (m *testMachine) hashKV() uint32 {
	m.t.Helper()
	h, _, _, err := m.KV().HashKV(0)
	if err != nil {
		m.t.Fatal(err)
	}
	return h
}

// settle finishes all background work.
func (m *testMachine) settle() {
	m.t.Helper()
	for more := true; more; {
		var err error
		if more, err = m.BackgroundStep(100, nil); err != nil {
			m.t.Fatal(err)
		}
	}
}

func command(t testing.TB, k CommandKind, body proto.Message) Command {
	t.Helper()
	b, err := proto.MarshalOptions{Deterministic: true}.Marshal(body)
	if err != nil {
		t.Fatal(err)
	}
	return Command{Kind: k, Body: b}
}
