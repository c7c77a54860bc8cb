package state

import (
	"errors"
	"testing"
)

// A member that applies the deletion of a keyspace and the creation of another with the same name in one
// batch finds the new one.
func TestNameOfDeletedKeyspace(t *testing.T) {
	m := newMachine(t)
	m.must(CreateKeyspace("one", KeyspaceSettings{}, false))
	old := m.Find("one")
	m.runAll(DeleteKeyspace(old.ID()), CreateKeyspace("one", KeyspaceSettings{}, false))
	if now := m.Find("one"); now == nil || now.ID() == old.ID() {
		t.Fatalf("the name is that of %v", now)
	}
	if r := m.runAll(CreateKeyspace("one", KeyspaceSettings{}, false)).Entries[0].Results[0]; !errors.Is(r.Err, ErrKeyspaceExists) {
		t.Errorf("the name is taken twice: %v", r.Err)
	}
}

// The entry that imports the last rows cannot also finish the import, because the engine does not have those
// rows yet.
func TestImportCannotFinishInItsLastEntry(t *testing.T) {
	m := newMachine(t)
	m.must(CreateKeyspace("one", KeyspaceSettings{}, true))
	id := m.Find("one").ID()
	out := m.runAll(ImportRows(id, importChunk(t, id, 0, 2)), FinishImport(id))
	if r := out.Entries[0].Results[1]; !errors.Is(r.Err, ErrMalformed) || m.Find("one").Ready() {
		t.Errorf("it is opened: %v, with %d leases", r.Err, m.Find("one").Leases().Len())
	}
	m.must(FinishImport(id))
	if n := m.Find("one").Leases().Len(); n != 1 {
		t.Errorf("it has %d leases", n)
	}
}
