package membership

import (
	"slices"
	"testing"

	"metastore.io/metastore/server/store/state"
)

// The Syncer orders the changes that follow the cluster's membership so that it does not needlessly risk the
// group's quorum.
func TestSyncerNextChange(t *testing.T) {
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
			home: voters, own: state.ConfState{Voters: []uint64{1, 2, old}, Learners: []uint64{newcomer}},
			ready: []uint64{newcomer}, gone: []uint64{old},
			want: state.MemberChange{Kind: state.PromoteLearner, Member: state.Member{ID: newcomer}}, any: true,
		},
		"until then, no voter leaves": {
			home: voters, own: state.ConfState{Voters: []uint64{1, 2, old}, Learners: []uint64{newcomer}}, gone: []uint64{old},
		},
		"nobody waits for one that does not run": {
			home: voters, own: state.ConfState{Voters: []uint64{1, 2, old}, Learners: []uint64{newcomer}},
			gone: []uint64{old}, stops: []uint64{newcomer},
			want: NewRemoveMemberChange(old), any: true,
		},
		"a learner leaves at any time": {
			home: voters, own: state.ConfState{Voters: []uint64{1, 2}, Learners: []uint64{old, newcomer}}, gone: []uint64{old},
			want: NewRemoveMemberChange(old), any: true,
		},
		"the last voter stays": {
			home: voters[:1], own: state.ConfState{Voters: []uint64{1}}, gone: []uint64{1},
		},
	} {
		isIn := func(ids []uint64) func(uint64) bool { return func(id uint64) bool { return slices.Contains(ids, id) } }
		n := Reconciler{
			DesiredMembers: c.home, CurrentConfState: c.own, IsLeaving: isIn(c.gone), IsCaughtUp: isIn(c.ready),
			IsAlive: func(id uint64) bool { return !slices.Contains(c.stops, id) },
		}
		got, any := n.NextChange()
		if any != c.any || any && (got.Kind != c.want.Kind || got.Member.ID != c.want.Member.ID) {
			t.Errorf("%s: %s of %d (%t), want %s of %d (%t)", name, got.Kind, got.Member.ID, any, c.want.Kind, c.want.Member.ID, c.any)
		}
	}
}
