package driver

import (
	"slices"
	"testing"
	"time"

	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// A group follows a change of the members without losing the quorum that it can keep.
func TestNewMembersOfAGroup(t *testing.T) {
	const old, newcomer = 3, 4
	voters := []state.Member{{ID: 1}, {ID: 2}, {ID: old}, {ID: newcomer}}
	for name, c := range map[string]struct {
		home               []state.Member
		own                state.ConfState
		gone, ready, stops []uint64
		want               state.MemberChange
		any                bool
	}{
		"a new member learns first": {
			home: voters, own: state.ConfState{Voters: []uint64{1, 2, old}},
			want: state.MemberChange{Kind: state.AddLearner, Member: state.Member{ID: newcomer}}, any: true,
		},
		"it votes once it has the log": {
			home: voters, own: state.ConfState{Voters: []uint64{1, 2, old}, Learners: []uint64{newcomer}}, ready: []uint64{newcomer}, gone: []uint64{old},
			want: state.MemberChange{Kind: state.Promote, Member: state.Member{ID: newcomer}}, any: true,
		},
		"until then, no voter leaves": {
			home: voters, own: state.ConfState{Voters: []uint64{1, 2, old}, Learners: []uint64{newcomer}}, gone: []uint64{old},
		},
		"nobody waits for one that does not run": {
			home: voters, own: state.ConfState{Voters: []uint64{1, 2, old}, Learners: []uint64{newcomer}}, gone: []uint64{old}, stops: []uint64{newcomer},
			want: removal(old), any: true,
		},
		"a learner leaves at any time": {
			home: voters, own: state.ConfState{Voters: []uint64{1, 2}, Learners: []uint64{old, newcomer}}, gone: []uint64{old},
			want: removal(old), any: true,
		},
		"the last voter stays": {
			home: voters[:1], own: state.ConfState{Voters: []uint64{1}}, gone: []uint64{1},
		},
	} {
		isIn := func(ids []uint64) func(uint64) bool { return func(id uint64) bool { return slices.Contains(ids, id) } }
		n := newMembers{home: c.home, own: c.own, gone: isIn(c.gone), ready: isIn(c.ready), runs: func(id uint64) bool { return !slices.Contains(c.stops, id) }}
		got, any := n.next()
		if any != c.any || any && (got.Kind != c.want.Kind || got.Member.ID != c.want.Member.ID) {
			t.Errorf("%s: %s of %d (%t), want %s of %d (%t)", name, got.Kind, got.Member.ID, any, c.want.Kind, c.want.Member.ID, c.any)
		}
	}
}

// A group may know a newer state of the first group than its leader does. The leader then places no keyspace. Once
// it has caught up, it does, even if the catalogue has not changed since.
func TestALaggingLeaderPlacesAKeyspaceLater(t *testing.T) {
	h := newHost(t, memdisk.New(1), 1, 1)
	home := h.Machine()
	applyNext(t, home, state.RaiseLevel(state.NewestLevel, []uint64{1}), state.AddGroup(2), state.CreateKeyspaceIn(2, "one", state.KeyspaceSettings{}, false))
	other, err := newHostOf(t, h, home.Groups()[0])
	if err != nil {
		t.Fatal(err)
	}
	seen, _ := home.Applied()
	applyNext(t, other.Machine(), state.DisplaceKeyspace(seen+1, home.Find("one").ID()+1))
	for _, places := range []bool{false, true} {
		if err := other.followCatalog(); err != nil || (other.following.waiter != nil) != places {
			t.Errorf("at index %d the leader proposes something: %t, %v; want %t", seen, other.following.waiter != nil, err, places)
		}
		applyNext(t, home, put(t, "k"))
	}
}

// After --force-new-cluster, the target of a move can count as deleted. Its keyspace takes writes again.
func TestAFreezeEndsWhenItsTargetIsRetired(t *testing.T) {
	h := newHost(t, memdisk.New(1), 1, 1)
	home := h.Machine()
	applyNext(t, home, state.RaiseLevel(state.NewestLevel, []uint64{1}), state.AddGroup(2),
		state.CreateKeyspaceIn(2, "one", state.KeyspaceSettings{}, false), state.CreateKeyspaceIn(2, "target", state.KeyspaceSettings{}, false))
	other, err := newHostOf(t, h, home.Groups()[0])
	if err != nil {
		t.Fatal(err)
	}
	seen, _ := home.Applied()
	one, target := home.Find("one"), home.Find("target").ID()
	applyNext(t, other.Machine(), state.PlaceKeyspace(seen, one.Info()))
	applyNext(t, other.Machine(), state.FreezeKeyspace(one.ID(), target, true))
	if c, any := other.nextMoveStep(home, other.Machine()); any {
		t.Errorf("the leader proposes %v during the move", c.Kind)
	}
	applyNext(t, home, state.RetireKeyspace(target, 1, time.Now()))
	if c, any := other.nextMoveStep(home, other.Machine()); !any || c.Kind != state.KindKeyspaceFreeze {
		t.Errorf("the freeze does not end: the leader proposes %v, %t", c.Kind, any)
	}
	// A keyspace that is being deleted is frozen for itself, and stays so.
	applyNext(t, other.Machine(), state.FreezeKeyspace(one.ID(), target, false), state.FreezeKeyspace(one.ID(), one.ID(), true))
	applyNext(t, home, state.RetireKeyspace(one.ID(), 1, time.Now()))
	if c, any := other.nextMoveStep(home, other.Machine()); any {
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
