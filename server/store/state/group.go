package state

import "slices"

// Applied is the last applied index and its term. A read that begins after it
// was seen sees all its effects.
func (g *shared) Applied() (index, term uint64) {
	p := g.published.Load()
	return p.index, p.term
}

// about returns what is known about the cluster: names and URLs of the members, version and
// level. Only the first group knows all that; the others have IDs for their own use.
func (g *shared) about() *cluster {
	if g.home != nil {
		return g.home().published.Load().cluster
	}
	return g.published.Load().cluster
}

// Group is the group that has this state.
func (g *shared) Group() GroupID { return g.group }

// ClusterID is 0 before Bootstrap.
func (g *shared) ClusterID() uint64 { return g.published.Load().cluster.id }

// ClusterVersion is empty until it was set.
func (g *shared) ClusterVersion() string { return g.about().version }

// Downgrade is the version to which the cluster may be downgraded; empty if it may not.
func (g *shared) Downgrade() string { return g.about().downgrade }

// Level is the level that the cluster uses.
func (g *shared) Level() Level { return g.about().usedLevel() }

// Members lists the members by ID.
func (g *shared) Members() []Member {
	members := slices.Clone(g.about().members)
	for i := range members {
		members[i] = members[i].Clone()
	}
	return members
}

// Member finds a member.
func (g *shared) Member(id uint64) (Member, bool) {
	c := g.about()
	i, found := c.find(id)
	if !found {
		return Member{}, false
	}
	return c.members[i].Clone(), true
}

// IsLearner tells whether a member has no vote as far as this state knows: it is a
// learner, or it is neither here nor removed, since it joined after this state.
func (g *shared) IsLearner(id uint64) bool {
	c := g.published.Load().cluster
	i, found := c.find(id)
	if !found {
		return !c.isRemoved(id)
	}
	return c.members[i].Learner
}

// Removed tells whether a member with this ID was removed for ever.
func (g *shared) Removed(id uint64) bool { return g.published.Load().cluster.isRemoved(id) }

// ConfState is the membership as raft needs it.
func (g *shared) ConfState() ConfState { return g.published.Load().cluster.confState() }

// CheckChange says whether a change would be valid now; apply checks it again. Unlike apply, it
// does not count voters that are leaving: if all leave, none can lead their removal.
func (g *shared) CheckChange(ch MemberChange) error {
	c := g.published.Load().cluster
	if err := c.check(ch); err != nil || ch.Kind != Remove {
		return err
	}
	stays := func(id uint64) bool { return id != ch.Member.ID && !slices.Contains(c.leaving, id) }
	if voters := c.confState().Voters; slices.Contains(voters, ch.Member.ID) && !slices.ContainsFunc(voters, stays) {
		return ErrLastVoter
	}
	return nil
}
