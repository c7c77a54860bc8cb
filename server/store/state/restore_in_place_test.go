package state

import (
	"errors"
	"fmt"
	"testing"

	"metastore.io/metastore/server/store/mvcc"
)

// A restored keyspace has the contents of the backup. All revisions that its clients know are
// compacted.
func TestRestoreKeyspace(t *testing.T) {
	for name, opener := range testEngines() {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			open := func() *testMachine { return openMachineOf(t, opener, dir, Options{Group: FirstGroup}) }
			m := open()
			m.bootstrap()
			m.must(CreateKeyspace("one", KeyspaceSettings{QuotaBytes: 9}, false))
			source := m.Find("one")
			for i := range 9 {
				if r := m.runIn(source.ID(), KindPut, put("now", fmt.Sprint(i))); r.Err != nil {
					t.Fatal(r.Err)
				}
			}
			known := source.KV().Rev()
			m.must(RestoreKeyspace(source.ID()))
			target := m.Target(source.ID())
			if !m.IsRestoreTarget(target) || m.IsRestoreTarget(source) || m.Find("one") != source {
				t.Fatalf("the target is %+v", target.Info())
			}
			for _, c := range []Command{RestoreKeyspace(source.ID()), MoveKeyspace(source.ID(), FirstGroup)} {
				if r := m.runAll(c).Entries[0].Results[0]; !errors.Is(r.Err, ErrKeyspaceMoving) {
					t.Errorf("a second replacement: %v", r.Err)
				}
			}
			m.must(ImportRows(target.ID(), importChunk(t, target.ID(), 0, 3)))
			m.must(FreezeKeyspace(source.ID(), target.ID(), true))
			after, err := m.FindID(target.ID()).RevisionBumpChunk(known)
			if err != nil {
				t.Fatal(err)
			}
			m.must(ImportRows(target.ID(), after))
			m.must(FinishImport(target.ID()))
			m.must(SwitchKeyspace(target.ID(), 0))
			check := func() {
				t.Helper()
				k := m.Find("one")
				if k.ID() != target.ID() || !k.Ready() || k.Info().Settings.QuotaBytes != 9 || m.FindByOrigin(source.ID()) != k || m.IsRestoreTarget(k) {
					t.Fatalf("the catalogue says %+v", k.Info())
				}
				if k.KV().Rev() <= known+1 || k.KV().CompactRev() <= known+1 {
					t.Errorf("revision %d, compacted %d; clients know %d", k.KV().Rev(), k.KV().CompactRev(), known)
				}
				if _, err := k.KV().Range([]byte{0}, []byte{0}, mvcc.RangeOptions{Rev: known}); !errors.Is(err, mvcc.ErrCompacted) {
					t.Errorf("a read at a revision from before: %v", err)
				}
				r, err := k.KV().Range([]byte{0}, []byte{0}, mvcc.RangeOptions{})
				if err != nil || r.Count == 0 || string(r.KVs[0].Key) == "now" {
					t.Errorf("it holds %v, %v", r.KVs, err)
				}
			}
			check()
			m.must(AbortImport(source.ID()))
			m.settle()
			check()
			if _, err := m.Flush(); err != nil {
				t.Fatal(err)
			}
			if err := m.Close(); err != nil {
				t.Fatal(err)
			}
			m = open()
			check()
		})
	}
}

// The catalogue keeps the newest revision of a deleted keyspace, also over a restart.
func TestFormerRevisions(t *testing.T) {
	for name, opener := range testEngines() {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			m := openMachineOf(t, opener, dir, Options{Group: FirstGroup})
			m.bootstrap()
			discard := func(name string, rev int64) {
				t.Helper()
				m.must(CreateKeyspace(name, KeyspaceSettings{}, m.FormerRev(name) != 0))
				m.must(DeleteKeyspaceAtRev(m.Find(name).ID(), rev))
			}
			m.must(CreateKeyspace("lasting", KeyspaceSettings{}, false))
			discard("one", 7)
			discard("two", 8)
			if r := m.runAll(CreateKeyspace("one", KeyspaceSettings{}, false)).Entries[0].Results[0]; !errors.Is(r.Err, ErrFormerName) {
				t.Errorf("a keyspace that begins at revision 1 gets the name of a deleted one: %v", r.Err)
			}
			discard("one", 5)
			if _, err := m.Flush(); err != nil {
				t.Fatal(err)
			}
			if err := m.Close(); err != nil {
				t.Fatal(err)
			}
			m = openMachineOf(t, opener, dir, Options{Group: FirstGroup})
			for name, want := range map[string]int64{"one": 5, "two": 8, "three": 0} {
				if got := m.FormerRev(name); got != want {
					t.Errorf("%s was at revision %d, want %d", name, got, want)
				}
			}
			for i := range maxDeletedNames - 2 {
				m.catalog.deletedNames = m.catalog.deletedNames.with(deletedName{id: KeyspaceID(1e6 + i), name: fmt.Sprint(i), rev: 1, deleteIndex: 1e6})
			}
			m.must(DeleteKeyspaceAtRev(m.Find("lasting").ID(), 9)) // it has the lowest ID
			if m.FormerRev("two") != 0 || m.FormerRev("one") != 5 || m.FormerRev("lasting") != 9 {
				t.Error("beyond the limit, another name was forgotten than the one deleted first")
			}
		})
	}
}
