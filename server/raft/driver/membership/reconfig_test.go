package membership

import (
	"errors"
	"testing"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/store/state"
)

// The test cases describe each voter by a letter: h is healthy, c has only just connected, d is down, and u
// has never started. A removal targets the first voter.
func TestReconfigRules(t *testing.T) {
	for _, tc := range []struct {
		kind   state.MemberChangeKind
		voters string
		want   error
	}{
		{state.AddVoter, "h", nil},
		{state.AddVoter, "hh", nil},
		{state.AddVoter, "hu", raftgroup.ErrNotEnoughStartedMembers},
		{state.AddVoter, "hd", raftgroup.ErrUnhealthyCluster},
		{state.AddVoter, "hhc", raftgroup.ErrUnhealthyCluster},
		{state.AddVoter, "hhh", nil},
		{state.AddVoter, "hhhd", nil},
		{state.AddVoter, "hhuu", raftgroup.ErrNotEnoughStartedMembers},
		{state.AddLearner, "h", nil},
		{state.AddLearner, "hhd", raftgroup.ErrUnhealthyCluster},
		{state.AddLearner, "hhhd", nil},
		{state.AddLearner, "hhhdd", raftgroup.ErrUnhealthyCluster},
		{state.AddLearner, "hhhhd", nil},
		{state.PromoteLearner, "h", nil},
		{state.PromoteLearner, "hu", nil},
		{state.PromoteLearner, "huu", raftgroup.ErrNotEnoughStartedMembers},
		{state.RemoveMember, "hhh", nil},
		{state.RemoveMember, "chh", raftgroup.ErrUnhealthyCluster},
		{state.RemoveMember, "ccc", raftgroup.ErrUnhealthyCluster},
		{state.RemoveMember, "dhh", nil},
		{state.RemoveMember, "hhd", raftgroup.ErrUnhealthyCluster},
		{state.RemoveMember, "uh", nil},
		{state.RemoveMember, "hu", raftgroup.ErrNotEnoughStartedMembers},
		{state.RemoveMember, "uuh", raftgroup.ErrNotEnoughStartedMembers},
		{state.RemoveMember, "hh", nil},
	} {
		var voters []Voter
		for i, s := range tc.voters {
			voters = append(voters, Voter{ID: uint64(i + 1), HasStarted: s != 'u', IsConnected: s == 'h' || s == 'c', IsHealthy: s == 'h'})
		}
		if err := CheckStrictReconfig(tc.kind, 1, voters); !errors.Is(err, tc.want) {
			t.Errorf("%v with %s: %v, want %v", tc.kind, tc.voters, err, tc.want)
		}
	}
}

// Removing a learner or an unknown member does not affect the quorum.
func TestRemovingNonVoterIsAllowed(t *testing.T) {
	if err := CheckStrictReconfig(state.RemoveMember, 9, []Voter{{ID: 1, HasStarted: true}}); err != nil {
		t.Fatal(err)
	}
}

func TestLearnerReady(t *testing.T) {
	const self, learner = 1, 2
	for _, tc := range []struct {
		name     string
		leader   uint64
		progress map[uint64]uint64
		want     error
	}{
		{"as far as the leader", self, map[uint64]uint64{self: 100, learner: 100}, nil},
		{"close behind", self, map[uint64]uint64{self: 100, learner: 90}, nil},
		{"lags", self, map[uint64]uint64{self: 100, learner: 89}, raftgroup.ErrLearnerNotReady},
		{"never started", self, map[uint64]uint64{self: 5, learner: 0}, raftgroup.ErrLearnerNotReady},
		{"added a moment ago", self, map[uint64]uint64{self: 100}, raftgroup.ErrLearnerNotReady},
		{"another member leads now", 3, nil, ErrLeadershipLost},
	} {
		s := raftgroup.Status{ID: self, LeaderID: tc.leader, MatchIndexByMember: tc.progress}
		if err := CheckLearnerReady(s, learner); !errors.Is(err, tc.want) {
			t.Errorf("%s: %v, want %v", tc.name, err, tc.want)
		}
	}
}
