package state

import "slices"

// Applied returns the applied index and its term. A read that starts afterwards sees all effects up to that
// index.
func (g *shared) Applied() (index, term uint64) {
	p := g.published.Load()
	return p.index, p.term
}

// clusterInfo returns the cluster-wide metadata: member names and URLs, the version and the feature level.
// Only the first Raft group stores it; the other groups store just the member IDs that Raft needs.
func (g *shared) about() *cluster {
	if g.home != nil {
		return g.home().published.Load().cluster
	}
	return g.published.Load().cluster
}

// Group returns the ID of the Raft group.
func (g *shared) Group() GroupID { return g.group }

// ClusterID returns the cluster ID, or 0 before Bootstrap.
func (g *shared) ClusterID() uint64 { return g.published.Load().cluster.id }

// ClusterVersion returns the cluster version, or "" if it has not been set.
func (g *shared) ClusterVersion() string { return g.about().version }

// Downgrade returns the target version of an enabled downgrade, or "".
func (g *shared) Downgrade() string { return g.about().downgrade }

// Level returns the cluster's feature level.
func (g *shared) Level() Level { return g.about().usedLevel() }

// Members returns copies of all members, sorted by ID.
func (g *shared) Members() []Member {
	members := slices.Clone(g.about().members)
	for i := range members {
		members[i] = members[i].Clone()
	}
	return members
}

// Member returns a copy of the member with the given ID.
func (g *shared) Member(id uint64) (Member, bool) {
	c := g.about()
	i, found := c.find(id)
	if !found {
		return Member{}, false
	}
	return c.members[i].Clone(), true
}

// IsLearner reports whether a member is a non-voter according to the applied state. An ID that is neither
// present nor removed counts as a learner, because that member joined after this state.
func (g *shared) IsLearner(id uint64) bool {
	c := g.published.Load().cluster
	i, found := c.find(id)
	if !found {
		return !c.isRemoved(id)
	}
	return c.members[i].Learner
}

// Removed reports whether the member with this ID was permanently removed.
func (g *shared) Removed(id uint64) bool { return g.published.Load().cluster.isRemoved(id) }

// ConfState returns the Raft configuration.
func (g *shared) ConfState() ConfState { return g.published.Load().cluster.confState() }

// CheckChange validates a membership change before it is proposed; Apply validates it again. Unlike Apply, it
// does not count voters that are leaving, because some voter must remain to lead their removal.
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
