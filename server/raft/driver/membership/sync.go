package membership

import (
	"math"
	"slices"

	"metastore.io/metastore/server/store/state"
)

// Syncer computes the membership changes that give a group the same members as the first group.
type Syncer struct {
	// DesiredMembers lists the members of the first group, and CurrentConfState is this group's Raft
	// configuration.
	Desired []state.Member
	Current state.ConfState
	// IsLeaving reports whether a member is leaving or has been removed, IsCaughtUp whether a learner can be
	// promoted, and IsAlive whether a member has sent a message recently.
	IsLeaving, IsCaughtUp, IsAlive func(id uint64) bool
}

// NextChange returns the next membership change, if there is one. No voter is removed while a learner that
// may replace it is still catching up.
func (s Syncer) NextChange() (c state.MemberChange, found bool) {
	learnerCatchingUp := false
	for _, m := range s.Desired {
		c.Member.ID = m.ID
		switch {
		case s.IsLeaving(m.ID):
		case !Contains(s.Current, m.ID):
			c.Kind, c.MaxLearners = state.AddLearner, math.MaxInt32
			return c, true
		case m.Learner || !slices.Contains(s.Current.Learners, m.ID):
		case s.IsCaughtUp(m.ID):
			c.Kind = state.Promote
			return c, true
		case s.IsAlive(m.ID):
			learnerCatchingUp = true
		}
	}
	leaving := s.Current.Learners
	if !learnerCatchingUp && len(s.Current.Voters) > 1 {
		leaving = slices.Concat(leaving, s.Current.Voters)
	}
	for _, id := range leaving {
		if s.IsLeaving(id) {
			return Removal(id), true
		}
	}
	return c, false
}

// Removal returns the change that removes a member.
func Removal(id uint64) state.MemberChange {
	return state.MemberChange{Kind: state.Remove, Member: state.Member{ID: id}}
}

// Contains reports whether a member is a voter or a learner in c.
func Contains(c state.ConfState, id uint64) bool {
	return slices.Contains(c.Voters, id) || slices.Contains(c.Learners, id)
}
