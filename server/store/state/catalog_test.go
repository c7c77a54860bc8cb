package state

import (
	"errors"
	"testing"
)

// A member that applies the deletion of a keyspace and the creation of another with the same name in one
// batch finds the new one.
func TestNameOfDeletedKeyspace(t *testing.T) {
	m := newMachine(t)
	m.must(NewCreateKeyspaceCommand("one", KeyspaceSettings{}, false))
	old := m.KeyspaceByName("one")
	m.runAll(NewDeleteKeyspaceCommand(old.ID()), NewCreateKeyspaceCommand("one", KeyspaceSettings{}, false))
	if now := m.KeyspaceByName("one"); now == nil || now.ID() == old.ID() {
		t.Fatalf("the name is that of %v", now)
	}
	if r := m.runAll(NewCreateKeyspaceCommand("one", KeyspaceSettings{}, false)).EntryResults[0].CommandResults[0]; !errors.Is(r.Err,
		ErrKeyspaceExists) {
		t.Errorf("the name is taken twice: %v", r.Err)
	}
}

// The entry that imports the last rows cannot also finish the import, because the engine does not have those
// rows yet.
func TestImportCannotFinishInItsLastEntry(t *testing.T) {
	m := newMachine(t)
	m.must(NewCreateKeyspaceCommand("one", KeyspaceSettings{}, true))
	id := m.KeyspaceByName("one").ID()
	out := m.runAll(NewImportRowsCommand(id, importChunk(t, id, 0, 2)), NewFinishImportCommand(id))
	if r := out.EntryResults[0].CommandResults[1]; !errors.Is(r.Err, ErrMalformedCommand) || m.KeyspaceByName("one").IsServable() {
		t.Errorf("it is opened: %v, with %d leases", r.Err, m.KeyspaceByName("one").Leases().Len())
	}
	m.must(NewFinishImportCommand(id))
	if n := m.KeyspaceByName("one").Leases().Len(); n != 1 {
		t.Errorf("it has %d leases", n)
	}
}
