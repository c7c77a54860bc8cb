package driver

import (
	"testing"
	"time"

	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// A group may reflect a newer state of the first group than its leader has applied. The leader then creates
// no keyspace until it has caught up, and does so afterwards even if the catalog has not changed.
func TestLaggingLeaderCreatesKeyspaceAfterCatchingUp(t *testing.T) {
	d := newDriver(t, memdisk.New(1), 1, 1)
	catalog := d.Machine()
	applyNext(t, catalog, state.RaiseLevel(state.NewestLevel, []uint64{1}), state.AddGroup(2), state.CreateKeyspaceIn(2, "one", state.KeyspaceSettings{}, false))
	other, err := newGroupDriver(t, d, catalog.Groups()[0])
	if err != nil {
		t.Fatal(err)
	}
	seen, _ := catalog.Applied()
	applyNext(t, other.Machine(), state.RemovePlacement(seen+1, catalog.Find("one").ID()+1))
	for _, places := range []bool{false, true} {
		if err := other.syncKeyspaces(); err != nil || (other.groupSync.waiter != nil) != places {
			t.Errorf("at index %d the leader proposes something: %t, %v; want %t", seen, other.groupSync.waiter != nil, err, places)
		}
		applyNext(t, catalog, put(t, "k"))
	}
}

// After --force-new-cluster, the target of a move may be soft-deleted. The source must then accept writes
// again.
func TestSourceUnfreezesWhenTargetIsSoftDeleted(t *testing.T) {
	d := newDriver(t, memdisk.New(1), 1, 1)
	catalog := d.Machine()
	applyNext(t, catalog, state.RaiseLevel(state.NewestLevel, []uint64{1}), state.AddGroup(2),
		state.CreateKeyspaceIn(2, "one", state.KeyspaceSettings{}, false), state.CreateKeyspaceIn(2, "target", state.KeyspaceSettings{}, false))
	other, err := newGroupDriver(t, d, catalog.Groups()[0])
	if err != nil {
		t.Fatal(err)
	}
	seen, _ := catalog.Applied()
	one, target := catalog.Find("one"), catalog.Find("target").ID()
	applyNext(t, other.Machine(), state.PlaceKeyspace(seen, one.Info()))
	applyNext(t, other.Machine(), state.FreezeKeyspace(one.ID(), target, true))
	if c, found := other.nextCleanupCommand(catalog, other.Machine()); found {
		t.Errorf("the leader proposes %v during the move", c.Kind)
	}
	applyNext(t, catalog, state.SoftDeleteKeyspace(target, 1, time.Now()))
	if c, found := other.nextCleanupCommand(catalog, other.Machine()); !found || c.Kind != state.KindKeyspaceFreeze {
		t.Errorf("the freeze does not end: the leader proposes %v, %t", c.Kind, found)
	}
	// A keyspace that is being deleted has its own ID in Frozen, and stays frozen.
	applyNext(t, other.Machine(), state.FreezeKeyspace(one.ID(), target, false), state.FreezeKeyspace(one.ID(), one.ID(), true))
	applyNext(t, catalog, state.SoftDeleteKeyspace(one.ID(), 1, time.Now()))
	if c, found := other.nextCleanupCommand(catalog, other.Machine()); found {
		t.Errorf("the leader proposes %v during the deletion", c.Kind)
	}
}

// applyNext applies commands as the next entry.
func applyNext(t *testing.T, m *state.Machine, commands ...state.Command) {
	t.Helper()
	index, term := m.Applied()
	out, err := m.Apply([]state.Entry{{Index: index + 1, Term: term, Commands: commands}})
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range out.Entries[0].Results {
		if r.Err != nil {
			t.Fatal(r.Err)
		}
	}
}
