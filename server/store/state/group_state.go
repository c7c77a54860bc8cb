package state

import "slices"

// AppliedIndexAndTerm returns the applied index and its term. A read that starts afterwards sees all effects up to that
// index.
func (g *groupState) AppliedIndexAndTerm() (index, term uint64) {
	p := g.published.Load()
	return p.appliedIndex, p.appliedTerm
}

// clusterInfo returns the cluster-wide metadata: member names and URLs, the version and the feature level.
// Only FirstGroup stores it; the other Raft groups store just the member IDs that Raft needs.
func (g *groupState) clusterInfo() *cluster {
	if g.firstGroupMachine != nil {
		return g.firstGroupMachine().published.Load().cluster
	}
	return g.published.Load().cluster
}

// Group returns the ID of the Raft group.
func (g *groupState) Group() GroupID { return g.group }

// ClusterID returns the cluster ID, or 0 before Bootstrap.
func (g *groupState) ClusterID() uint64 { return g.published.Load().cluster.id }

// ClusterVersion returns the cluster version, or "" if it has not been set.
func (g *groupState) ClusterVersion() string { return g.clusterInfo().version }

// DowngradeTargetVersion returns the target version of an enabled downgrade, or "".
func (g *groupState) DowngradeTargetVersion() string { return g.clusterInfo().downgradeTargetVersion }

// FeatureLevel returns the cluster's feature level.
func (g *groupState) FeatureLevel() FeatureLevel { return g.clusterInfo().featureLevel() }

// Members returns copies of all members, sorted by ID.
func (g *groupState) Members() []Member {
	members := slices.Clone(g.clusterInfo().members)
	for i := range members {
		members[i] = members[i].Clone()
	}
	return members
}

// Member returns a copy of the member with the given ID.
func (g *groupState) Member(id uint64) (Member, bool) {
	c := g.clusterInfo()
	i, found := c.findMemberIndex(id)
	if !found {
		return Member{}, false
	}
	return c.members[i].Clone(), true
}

// IsLearner reports whether a member is a learner according to the applied state. An unknown ID also counts
// as a learner, because that member must have been added by an entry that has not been applied yet.
func (g *groupState) IsLearner(id uint64) bool {
	c := g.published.Load().cluster
	i, found := c.findMemberIndex(id)
	if !found {
		return !c.isMemberRemoved(id)
	}
	return c.members[i].Learner
}

// IsMemberRemoved reports whether the member with this ID was permanently removed.
func (g *groupState) IsMemberRemoved(id uint64) bool {
	return g.published.Load().cluster.isMemberRemoved(id)
}

// ConfState returns the Raft configuration.
func (g *groupState) ConfState() ConfState { return g.published.Load().cluster.confState() }

// CheckMemberChange validates a membership change before it is proposed; Apply validates it again.
// CheckMemberChange has one extra rule: it rejects removing a voter if all other voters are already being
// removed, because one voter must remain to complete those removals.
func (g *groupState) CheckMemberChange(ch MemberChange) error {
	c := g.published.Load().cluster
	if err := c.checkMemberChange(ch); err != nil || ch.Kind != RemoveMember {
		return err
	}
	stays := func(id uint64) bool { return id != ch.Member.ID && !slices.Contains(c.leavingMemberIDs, id) }
	if voters := c.confState().Voters; slices.Contains(voters, ch.Member.ID) && !slices.ContainsFunc(voters, stays) {
		return ErrLastVoter
	}
	return nil
}
