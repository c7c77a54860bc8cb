package state

import (
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// cluster is the membership and the cluster-wide metadata. It is immutable: a change creates a copy, so
// readers need no lock.
type cluster struct {
	id               uint64
	members          []Member // sorted by ID
	removedMemberIDs []uint64 // sorted; the ID of a removed member is never reused
	version          string   // empty until a KindClusterVersion command sets it
	// downgradeTargetVersion is the target version of an enabled downgrade, or empty.
	downgradeTargetVersion string
	// leavingMemberIDs holds the sorted IDs of the members whose removal is in progress.
	leavingMemberIDs []uint64
	// additionalGroups holds all Raft groups except FirstGroup, sorted by ID.
	additionalGroups []GroupInfo
	// storedFeatureLevel is the feature level, or 0 if it was never raised.
	storedFeatureLevel FeatureLevel
}

func (c *cluster) findMemberIndex(id uint64) (int, bool) {
	i := 0
	for i < len(c.members) && c.members[i].ID < id { // a linear search is enough for a few members
		i++
	}
	return i, i < len(c.members) && c.members[i].ID == id
}

func (c *cluster) isMemberRemoved(id uint64) bool {
	_, ok := slices.BinarySearch(c.removedMemberIDs, id)
	return ok
}

// confState derives the Raft configuration from the members. It is not stored separately, so the two cannot
// disagree.
func (c *cluster) confState() ConfState {
	var s ConfState
	for _, m := range c.members {
		if m.Learner {
			s.Learners = append(s.Learners, m.ID)
		} else {
			s.Voters = append(s.Voters, m.ID)
		}
	}
	return s
}

// checkMemberChange validates a membership change against the current members, with the checks in the same order as in
// etcd.
func (c *cluster) checkMemberChange(ch MemberChange) error {
	id := ch.Member.ID
	isAddition := ch.Kind == AddVoter || ch.Kind == AddLearner
	if id == 0 && isAddition {
		return fmt.Errorf("cannot add a member with ID 0: %w", ErrMalformedCommand)
	}
	if c.isMemberRemoved(id) {
		return ErrMemberIDRemoved
	}
	i, found := c.findMemberIndex(id)
	switch ch.Kind {
	case AddVoter, AddLearner:
		if found {
			return ErrMemberIDExists
		}
		return c.checkMemberAdd(ch)
	case PromoteLearner:
		if !found {
			return ErrMemberNotFound
		}
		if !c.members[i].Learner {
			return ErrNotLearner
		}
		return nil
	case RemoveMember:
		if !found {
			return ErrMemberNotFound
		}
		if !c.members[i].Learner && len(c.confState().Voters) == 1 {
			return ErrLastVoter
		}
		return nil
	}
	return fmt.Errorf("%v: %w", ch.Kind, ErrMalformedCommand)
}

func (c *cluster) checkMemberAdd(ch MemberChange) error {
	if c.isPeerURLInUse(ch.Member.ID, ch.Member.PeerURLs) {
		return ErrPeerURLExists
	}
	if ch.Kind == AddLearner && !ch.mayAddLearner(len(c.confState().Learners)) {
		return ErrTooManyLearners
	}
	return nil
}

// isPeerURLInUse reports whether a member other than id uses one of the URLs.
func (c *cluster) isPeerURLInUse(id uint64, urls []string) bool {
	return slices.ContainsFunc(c.members, func(m Member) bool {
		return m.ID != id && slices.ContainsFunc(m.PeerURLs, func(u string) bool { return slices.Contains(urls, u) })
	})
}

// withMember returns a copy of the cluster with m added or replaced.
func (c *cluster) withMember(m Member) *cluster {
	next := *c
	next.members = slices.Clone(c.members)
	if i, found := c.findMemberIndex(m.ID); found {
		next.members[i] = m
	} else {
		next.members = slices.Insert(next.members, i, m)
	}
	return &next
}

// withoutMember returns a copy of the cluster with the member permanently removed.
func (c *cluster) withoutMember(id uint64) *cluster {
	next := *c
	if i, found := c.findMemberIndex(id); found {
		next.members = slices.Delete(slices.Clone(c.members), i, i+1)
	}
	if i, found := slices.BinarySearch(c.removedMemberIDs, id); !found {
		next.removedMemberIDs = slices.Insert(slices.Clone(c.removedMemberIDs), i, id)
	}
	if i, found := slices.BinarySearch(c.leavingMemberIDs, id); found {
		next.leavingMemberIDs = slices.Delete(slices.Clone(c.leavingMemberIDs), i, i+1)
	}
	return &next
}

func (c *cluster) withVersion(v string) *cluster {
	next := *c
	next.version = v
	return &next
}

func (c *cluster) withDowngrade(target string) *cluster {
	next := *c
	next.downgradeTargetVersion = target
	return &next
}

func (m Member) toProto() *pb.Member {
	m = m.Clone()
	return &pb.Member{ID: m.ID, Name: m.Name, PeerURLs: m.PeerURLs, ClientURLs: m.ClientURLs, IsLearner: m.Learner}
}

func (c *cluster) protoMembers() []*pb.Member {
	out := make([]*pb.Member, len(c.members))
	for i, m := range c.members {
		out[i] = m.toProto()
	}
	return out
}
