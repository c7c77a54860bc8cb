// Package statetest provides a state machine for the tests of packages that read one.
package statetest

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/engine/memory"
	"metastore.io/metastore/server/store/state"
)

// Store is a state machine on the memory engine, without Raft.
type Store struct {
	*state.Machine
	t testing.TB
}

// New returns the empty Store of a single-member cluster. It is closed when the test ends.
func New(t testing.TB) Store {
	t.Helper()
	e, err := memory.Opener{}.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	m, err := state.Open(state.Options{Engine: e})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() }) // The data is discarded, so an error does not matter.
	if err := m.Bootstrap(1, []state.Member{{ID: 1}}); err != nil {
		t.Fatal(err)
	}
	return Store{Machine: m, t: t}
}

// Put writes a key of the default keyspace.
func (s Store) Put(key, value string) {
	s.t.Helper()
	body, err := proto.Marshal(&pb.PutRequest{Key: []byte(key), Value: []byte(value)})
	if err != nil {
		s.t.Fatal(err)
	}
	index, term := s.AppliedIndexAndTerm()
	out, err := s.Apply([]state.Entry{{Index: index + 1, Term: term, Commands: []state.Command{{Kind: state.KindPut, Body: body}}}})
	if err == nil {
		err = out.EntryResults[0].CommandResults[0].Err
	}
	if err != nil {
		s.t.Fatal(err)
	}
}
