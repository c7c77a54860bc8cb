package membership

import (
	"math"
	"slices"

	"metastore.io/metastore/server/store/state"
)

// Syncer decides by which changes a group gets the members of the first one.
type Syncer struct {
	Desired []state.Member
	Current state.ConfState
	// gone tells whether a member leaves or has left, ready whether a learner has the group's log,
	// and runs whether a member was heard from lately.
	IsLeaving, IsCaughtUp, IsAlive func(id uint64) bool
}

// next returns the next change. No voter leaves while a newcomer that may replace it is still
// getting the group's log.
func (n Syncer) NextChange() (c state.MemberChange, any bool) {
	catchesUp := false
	for _, m := range n.Desired {
		c.Member.ID = m.ID
		switch {
		case n.IsLeaving(m.ID):
		case !Contains(n.Current, m.ID):
			c.Kind, c.MaxLearners = state.AddLearner, math.MaxInt32
			return c, true
		case m.Learner || !slices.Contains(n.Current.Learners, m.ID):
		case n.IsCaughtUp(m.ID):
			c.Kind = state.Promote
			return c, true
		case n.IsAlive(m.ID):
			catchesUp = true
		}
	}
	leaving := n.Current.Learners
	if !catchesUp && len(n.Current.Voters) > 1 {
		leaving = slices.Concat(leaving, n.Current.Voters)
	}
	for _, id := range leaving {
		if n.IsLeaving(id) {
			return Removal(id), true
		}
	}
	return c, false
}

func Removal(id uint64) state.MemberChange {
	return state.MemberChange{Kind: state.Remove, Member: state.Member{ID: id}}
}

func Contains(c state.ConfState, id uint64) bool {
	return slices.Contains(c.Voters, id) || slices.Contains(c.Learners, id)
}
