package driver

import (
	"testing"
	"time"

	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// A group's state may be based on a newer keyspace catalog than its leader has applied. The leader then
// creates no keyspace until its catalog has caught up, and does so afterwards even if the catalog's contents
// have not changed.
func TestLaggingLeaderCreatesKeyspaceAfterCatchingUp(t *testing.T) {
	d := newDriver(t, memdisk.New(1), 1, 1)
	catalog := d.Machine()
	applyNext(t, catalog, state.NewRaiseFeatureLevelCommand(state.MaxSupportedFeatureLevel, []uint64{1}),
		state.NewAddGroupCommand(2), state.NewCreateKeyspaceInGroupCommand(2, "one", state.KeyspaceSettings{}, false))
	other, err := newGroupDriver(t, d, catalog.AdditionalGroups()[0])
	if err != nil {
		t.Fatal(err)
	}
	seen, _ := catalog.AppliedIndexAndTerm()
	applyNext(t, other.Machine(), state.NewRemovePlacementCommand(seen+1, catalog.KeyspaceByName("one").ID()+1))
	for _, places := range []bool{false, true} {
		if err := other.syncKeyspaces(); err != nil || (other.groupSync.proposalWaiter != nil) != places {
			t.Errorf("at index %d the leader proposes something: %t, %v; want %t", seen, other.groupSync.proposalWaiter != nil, err, places)
		}
		applyNext(t, catalog, put(t, "k"))
	}
}

// After --force-new-cluster, the target of a move may be soft-deleted. The source must then accept writes
// again.
func TestSourceUnfreezesWhenTargetIsSoftDeleted(t *testing.T) {
	d := newDriver(t, memdisk.New(1), 1, 1)
	catalog := d.Machine()
	applyNext(t, catalog, state.NewRaiseFeatureLevelCommand(state.MaxSupportedFeatureLevel, []uint64{1}), state.NewAddGroupCommand(2),
		state.NewCreateKeyspaceInGroupCommand(2, "one", state.KeyspaceSettings{}, false),
		state.NewCreateKeyspaceCommand("target", state.KeyspaceSettings{}, false))
	other, err := newGroupDriver(t, d, catalog.AdditionalGroups()[0])
	if err != nil {
		t.Fatal(err)
	}
	seen, _ := catalog.AppliedIndexAndTerm()
	one, target := catalog.KeyspaceByName("one"), catalog.KeyspaceByName("target").ID()
	applyNext(t, other.Machine(), state.NewPlaceKeyspaceCommand(seen, one.Info()))
	applyNext(t, other.Machine(), state.NewFreezeKeyspaceCommand(one.ID(), target, true))
	if c, found := other.nextKeyspaceCommand(catalog, other.Machine()); found {
		t.Errorf("the leader proposes %v during the move", c.Kind)
	}
	applyNext(t, catalog, state.NewSoftDeleteKeyspaceCommand(target, 1, time.Now()))
	if c, found := other.nextKeyspaceCommand(catalog, other.Machine()); !found || c.Kind != state.KindKeyspaceFreeze {
		t.Errorf("the freeze does not end: the leader proposes %v, %t", c.Kind, found)
	}
	// A keyspace that is being deleted has its own ID in FrozenForTargetID, and stays frozen.
	applyNext(t, other.Machine(), state.NewFreezeKeyspaceCommand(one.ID(), target, false),
		state.NewFreezeKeyspaceCommand(one.ID(), one.ID(), true))
	applyNext(t, catalog, state.NewSoftDeleteKeyspaceCommand(one.ID(), 1, time.Now()))
	if c, found := other.nextKeyspaceCommand(catalog, other.Machine()); !found || c.Kind != state.KindPlacementSoftDelete {
		t.Errorf("the leader proposes %v, %t during the deletion", c.Kind, found)
	}
}

// applyNext applies commands as the next entry.
func applyNext(t *testing.T, m *state.Machine, commands ...state.Command) {
	t.Helper()
	index, term := m.AppliedIndexAndTerm()
	out, err := m.Apply([]state.Entry{{Index: index + 1, Term: term, Commands: commands}})
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range out.EntryResults[0].CommandResults {
		if r.Err != nil {
			t.Fatal(r.Err)
		}
	}
}
