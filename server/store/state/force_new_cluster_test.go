package state

import (
	"testing"
	"time"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/engine/memory"
)

// survivor holds the Raft groups of a member from which a new cluster is forced.
type survivor struct {
	*testMachine
	others []*testMachine
}

func newSurvivor(t *testing.T) *survivor {
	t.Helper()
	a := &survivor{testMachine: openMachineOf(t, memory.Opener{}, t.TempDir(), Options{Group: FirstGroup})}
	a.bootstrap()
	a.must(NewRaiseFeatureLevelCommand(MaxSupportedFeatureLevel, []uint64{10, 20, 30}))
	for g := GroupID(2); g <= 3; g++ {
		a.must(NewAddGroupCommand(g))
		o := openMachineOf(t, memory.Opener{}, t.TempDir(), Options{Group: g, FirstGroupMachine: func() *Machine { return a.Machine }})
		o.bootstrap()
		a.others = append(a.others, o)
	}
	return a
}

func (a *survivor) forceNewCluster() {
	a.t.Helper()
	var others []*Machine
	for _, o := range a.others {
		others = append(others, o.Machine)
	}
	if err := a.ReconcileGroups(others, deletedAt); err != nil {
		a.t.Fatal(err)
	}
}

// make creates a keyspace with some keys in a group.
func (a *survivor) make(name string, in *testMachine, importing bool) KeyspaceID {
	a.t.Helper()
	a.must(NewCreateKeyspaceInGroupCommand(in.group, name, KeyspaceSettings{}, importing))
	k := a.KeyspaceByName(name)
	in.must(NewPlaceKeyspaceCommand(1, k.Info()))
	if importing {
		in.must(NewFinishImportCommand(k.id))
	}
	in.mustPut(k.id)
	return k.id
}

func (m *testMachine) mustPut(id KeyspaceID) {
	m.t.Helper()
	if r := m.runIn(id, KindPut, put("k", "v")); r.Err != nil {
		m.t.Fatal(r.Err)
	}
}

// A keyspace is kept if the first group missed only the last step of its import or move.
func TestReconcileKeepsCompleteKeyspace(t *testing.T) {
	t.Parallel()
	a := newSurvivor(t)
	imported := a.make("imported", a.others[0], true)
	a.forceNewCluster()
	if k := a.KeyspaceByID(imported); k == nil || k.Info().Importing {
		t.Errorf("the first group still takes it for an import: %+v", k)
	}
	for name, c := range map[string]struct {
		after    func(source, target KeyspaceID)
		replaced bool
	}{
		"frozen":          {func(KeyspaceID, KeyspaceID) {}, true},
		"already-deleted": {func(source, _ KeyspaceID) { a.others[0].must(NewRemovePlacementCommand(1, source)) }, true},
		"given-up": {func(source, target KeyspaceID) {
			a.others[0].must(NewFreezeKeyspaceCommand(source, target, false))
			a.others[0].mustPut(source)
		}, false},
	} {
		source := a.make(name, a.others[0], false)
		m := &mover{t: t, home: a.testMachine, from: a.others[0], to: a.others[1], source: source, partBytes: 300}
		m.begin(3)
		m.copyAll()
		c.after(source, m.target)
		a.forceNewCluster()
		want := source
		if c.replaced {
			want = m.target
		}
		if k := a.KeyspaceByName(name); k == nil || k.id != want || k.Info().ReplacesID != 0 || k.Info().Importing {
			t.Errorf("%s: the first group has %+v, want the ID %d", name, k.Info(), want)
		}
	}
}

// If FirstGroup missed the deletion of a keyspace, it must not recreate the keyspace in the Raft group that
// is purging it.
func TestReconcileDropsDeletedKeyspace(t *testing.T) {
	t.Parallel()
	testReconcileDropsDeletedKeyspace(t, func(*testMachine) {})
	testReconcileDropsDeletedKeyspace(t, (*testMachine).settle) // the group has removed all rows
}

func testReconcileDropsDeletedKeyspace(t *testing.T, remove func(*testMachine)) {
	t.Helper()
	a := newSurvivor(t)
	in := a.others[0]
	live, retired, unfinished := a.make("live", in, false), a.make("retired", in, false), a.make("unfinished", in, true)
	a.must(NewSoftDeleteKeyspaceCommand(retired, 5, deletedAt))
	for _, id := range []KeyspaceID{live, retired, unfinished} {
		in.must(NewRemovePlacementCommand(900, id))
	}
	remove(in)
	a.forceNewCluster()
	for _, id := range []KeyspaceID{live, retired, unfinished} {
		if !a.IsPermanentlyDeleted(id) {
			t.Errorf("keyspace %d is placed again: %+v, %+v", id, a.KeyspaceByID(id), a.SoftDeletedKeyspaceByID(id))
		}
	}
	if at := in.MinPlacementIndex(); at >= 900 {
		t.Errorf("the group takes no keyspace before index %d", at)
	}
}

// If two keyspaces with the same name are missing from the catalog, the newer one can be undeleted under that
// name, because its clients have seen the latest revisions.
func TestNewestMissedKeyspaceCanBeUndeleted(t *testing.T) {
	t.Parallel()
	a := newSurvivor(t)
	for i, in := range a.others { // the first of the groups has the newest keyspace
		id := KeyspaceID(engine.FirstKeyspacePrefix) + KeyspaceID(20-i)
		in.must(NewPlaceKeyspaceCommand(1, &KeyspaceInfo{ID: id, Name: "one"}))
	}
	a.forceNewCluster()
	a.must(NewUndeleteKeyspaceCommand(KeyspaceID(engine.FirstKeyspacePrefix)+20, "one"))
}

// If the first group missed an undelete, the keyspace's retention period restarts.
func TestReconcileAfterMissedUndelete(t *testing.T) {
	t.Parallel()
	a := newSurvivor(t)
	in, earlier := a.others[0], deletedAt.Add(-time.Second/2)
	ids := map[string]KeyspaceID{}
	for _, name := range []string{"back", "deleted-again", "deleted"} {
		ids[name] = a.make(name, in, false)
	}
	for _, id := range ids {
		a.must(NewSoftDeleteKeyspaceCommand(id, 2, earlier))
		at, _ := a.AppliedIndexAndTerm()
		in.must(NewSoftDeletePlacementCommand(at, a.SoftDeletedKeyspaceByID(id).Info()))
	}
	for _, name := range []string{"back", "deleted-again"} {
		in.must(NewPlaceKeyspaceCommand(900, &KeyspaceInfo{ID: ids[name], Name: name}))
	}
	in.must(NewSoftDeletePlacementCommand(901, &KeyspaceInfo{ID: ids["deleted-again"], DeletedAtUnixMillis: earlier.UnixMilli() + 1}))
	a.forceNewCluster()
	for name, want := range map[string]time.Time{"back": deletedAt, "deleted-again": deletedAt, "deleted": earlier} {
		if got := a.SoftDeletedKeyspaceByID(ids[name]).Info().DeletedAtUnixMillis; got != want.UnixMilli() {
			t.Errorf("%s counts as deleted at %d, want %d", name, got, want.UnixMilli())
		}
	}
}
