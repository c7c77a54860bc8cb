package membership

import (
	"math"
	"slices"

	"metastore.io/metastore/server/store/state"
)

// Reconciler computes the membership changes that give a Raft group the same members as the cluster's first
// group, which is the source of truth for the membership.
type Reconciler struct {
	// DesiredMembers lists the cluster's members, as recorded in the first Raft group. CurrentConfState is
	// the Raft configuration of the group to be changed.
	DesiredMembers   []state.Member
	CurrentConfState state.ConfState
	// IsLeaving reports whether a member is leaving or has been removed, IsCaughtUp whether a learner can be
	// promoted, and IsAlive whether a member has sent a message recently.
	IsLeaving, IsCaughtUp, IsAlive func(id uint64) bool
}

// NextChange returns the next membership change, if there is one. No voter is removed while a learner that
// may replace it is still catching up.
func (s Reconciler) NextChange() (c state.MemberChange, found bool) {
	learnerCatchingUp := false
	for _, m := range s.DesiredMembers {
		c.Member.ID = m.ID
		switch {
		case s.IsLeaving(m.ID):
		case !ContainsMember(s.CurrentConfState, m.ID):
			c.Kind = state.AddLearner
			c.MaxLearners = math.MaxInt32
			return c, true
		case m.Learner || !slices.Contains(s.CurrentConfState.Learners, m.ID):
		case s.IsCaughtUp(m.ID):
			c.Kind = state.PromoteLearner
			return c, true
		case s.IsAlive(m.ID):
			learnerCatchingUp = true
		}
	}
	leaving := s.CurrentConfState.Learners
	if !learnerCatchingUp && len(s.CurrentConfState.Voters) > 1 {
		leaving = slices.Concat(leaving, s.CurrentConfState.Voters)
	}
	for _, id := range leaving {
		if s.IsLeaving(id) {
			return NewRemoveMemberChange(id), true
		}
	}
	return c, false
}

// NewRemoveMemberChange returns the change that removes a member.
func NewRemoveMemberChange(id uint64) state.MemberChange {
	return state.MemberChange{Kind: state.RemoveMember, Member: state.Member{ID: id}}
}

// ContainsMember reports whether a member is a voter or a learner in c.
func ContainsMember(c state.ConfState, id uint64) bool {
	return slices.Contains(c.Voters, id) || slices.Contains(c.Learners, id)
}
