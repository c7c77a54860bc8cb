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
			m.must(NewCreateKeyspaceCommand("one", KeyspaceSettings{QuotaBytes: 9}, false))
			source := m.KeyspaceByName("one")
			for i := range 9 {
				if r := m.runIn(source.ID(), KindPut, put("now", fmt.Sprint(i))); r.Err != nil {
					t.Fatal(r.Err)
				}
			}
			known := source.KV().Rev()
			m.must(NewRestoreKeyspaceCommand(source.ID()))
			target := m.ReplacementKeyspace(source.ID())
			if !m.IsRestoreTarget(target) || m.IsRestoreTarget(source) || m.KeyspaceByName("one") != source {
				t.Fatalf("the target is %+v", target.Info())
			}
			for _, c := range []Command{NewRestoreKeyspaceCommand(source.ID()), NewMoveKeyspaceCommand(source.ID(), FirstGroup)} {
				if r := m.runAll(c).EntryResults[0].CommandResults[0]; !errors.Is(r.Err, ErrKeyspaceMoving) {
					t.Errorf("a second replacement: %v", r.Err)
				}
			}
			m.must(NewImportRowsCommand(target.ID(), importChunk(t, target.ID(), 0, 3)))
			m.must(NewFreezeKeyspaceCommand(source.ID(), target.ID(), true))
			after, err := m.KeyspaceByID(target.ID()).RevisionBumpChunk(known, source)
			if err != nil {
				t.Fatal(err)
			}
			m.must(NewImportRowsCommand(target.ID(), after))
			m.must(NewFinishImportCommand(target.ID()))
			m.must(NewSwitchKeyspaceCommand(target.ID(), 0))
			check := func() {
				t.Helper()
				k := m.KeyspaceByName("one")
				if k.ID() != target.ID() || !k.IsServable() || k.Info().Settings.QuotaBytes != 9 ||
					m.KeyspaceByOriginalID(source.ID()) != k || m.IsRestoreTarget(k) {
					t.Fatalf("the catalogue says %+v", k.Info())
				}
				if k.KV().Rev() <= known+1 || k.KV().CompactRev() <= known+1 {
					t.Errorf("revision %d, compacted %d; clients know %d", k.KV().Rev(), k.KV().CompactRev(), known)
				}
				want := mvcc.RevisionBump{FromRev: known, ToRev: k.KV().Rev(), CompactRev: -1}
				if bumps, err := k.KV().RevisionBumps(); len(bumps) != 1 || bumps[0] != want {
					t.Errorf("the bumps are %v, %v, want %v", bumps, err, want)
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
			m.must(NewAbortImportCommand(source.ID()))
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

// The catalog remembers the latest revision of a deleted keyspace, even across a restart.
func TestFormerRevisions(t *testing.T) {
	for name, opener := range testEngines() {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			m := openMachineOf(t, opener, dir, Options{Group: FirstGroup})
			m.bootstrap()
			discard := func(name string, rev int64) {
				t.Helper()
				m.must(NewCreateKeyspaceCommand(name, KeyspaceSettings{}, m.LastRevOfDeletedKeyspace(name) != 0))
				m.must(NewDeleteKeyspaceAtRevCommand(m.KeyspaceByName(name).ID(), rev))
			}
			m.must(NewCreateKeyspaceCommand("lasting", KeyspaceSettings{}, false))
			discard("one", 7)
			discard("two", 8)
			if r := m.runAll(NewCreateKeyspaceCommand("one", KeyspaceSettings{}, false)).EntryResults[0].CommandResults[0]; !errors.Is(
				r.Err, ErrNameUsedByDeletedKeyspace) {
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
				if got := m.LastRevOfDeletedKeyspace(name); got != want {
					t.Errorf("%s was at revision %d, want %d", name, got, want)
				}
			}
			for i := range maxDeletedKeyspaceNames - 2 {
				m.catalog.deletedByName = m.catalog.deletedByName.withRecord(deletedKeyspaceRecord{
					id: KeyspaceID(1e6 + i), name: fmt.Sprint(i), lastRev: 1, deletionRaftIndex: 1e6,
				})
			}
			// This keyspace has the lowest ID.
			m.must(NewDeleteKeyspaceAtRevCommand(m.KeyspaceByName("lasting").ID(), 9))
			if m.LastRevOfDeletedKeyspace("two") != 0 || m.LastRevOfDeletedKeyspace("one") != 5 ||
				m.LastRevOfDeletedKeyspace("lasting") != 9 {
				t.Error("beyond the limit, another name was forgotten than the one deleted first")
			}
		})
	}
}
