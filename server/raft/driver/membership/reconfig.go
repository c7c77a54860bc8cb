package membership

import (
	"errors"
	"slices"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/store/state"
)

// minLearnerProgressPercent is the percentage of the leader's log that a learner must have before it can be
// promoted.
const minLearnerProgressPercent = 90

// Voter is the leader's view of a voting member before a membership change.
type Voter struct {
	ID uint64
	// HasStarted is set if the member has run at least once, IsConnected if it is connected now, and
	// IsHealthy if it has been connected for several seconds.
	HasStarted, IsConnected, IsHealthy bool
}

// CheckStrictReconfig applies etcd's rules for --strict-reconfig-check: a quorum of the voters after the
// change must have been started. To add a member, or to remove a connected one, a quorum must also be
// healthy.
func CheckStrictReconfig(kind state.MemberChangeKind, target uint64, voters []Voter) error {
	n := len(voters)
	started := 0
	healthy := 0
	var leaving *Voter
	for i, v := range voters {
		if v.ID == target {
			leaving = &voters[i]
		}
		if v.HasStarted {
			started++
		}
		if v.IsHealthy {
			healthy++
		}
	}
	switch kind {
	case state.AddVoter:
		// A single-member cluster may always add a second member, although the new member has not started
		// yet.
		isSingleMember := started == 1 && n == 1
		if started < quorumSize(n+1) && !isSingleMember {
			return raftgroup.ErrNotEnoughStartedMembers
		}
		return checkQuorumForAddition(n, healthy)
	case state.AddLearner:
		return checkQuorumForAddition(n, healthy)
	case state.PromoteLearner:
		// Count the learner that is being promoted as started (+1), since it has caught up with the leader.
		if started+1 < quorumSize(n+1) {
			return raftgroup.ErrNotEnoughStartedMembers
		}
	case state.RemoveMember:
		if leaving != nil {
			return checkQuorumForRemoval(*leaving, n, started, healthy)
		}
	}
	return nil
}

// checkQuorumForAddition requires that the healthy voters form a quorum even if the new member never starts.
func checkQuorumForAddition(n, healthy int) error {
	if n > 1 && healthy < quorumSize(n+1) {
		return raftgroup.ErrUnhealthyCluster
	}
	return nil
}

// checkQuorumForRemoval allows removing a disconnected member. It allows removing a connected member only if the
// remaining healthy voters form a quorum.
func checkQuorumForRemoval(leaving Voter, n, started, healthy int) error {
	if leaving.HasStarted {
		started--
	}
	switch {
	case n > 1 && started < quorumSize(n-1):
		return raftgroup.ErrNotEnoughStartedMembers
	case !leaving.IsConnected:
		return nil
	case healthy-1 < quorumSize(n-1):
		return raftgroup.ErrUnhealthyCluster
	}
	return nil
}

// CheckLearnerReady returns an error if a learner lags too far behind the leader to be promoted. A learner
// that was just added and is not in the leader's status yet is not ready either. Nor is a silent one, which would raise
// the quorum without contributing to it.
func CheckLearnerReady(s raftgroup.Status, learner uint64) error {
	if !s.IsLeader() {
		return ErrLeadershipLost
	}
	match, known := s.MatchIndexByMember[learner]
	isBehind := match*100 < s.MatchIndexByMember[s.ID]*minLearnerProgressPercent
	if !known || isBehind || slices.Contains(s.SilentLearnerIDs, learner) {
		return raftgroup.ErrLearnerNotReady
	}
	return nil
}

func quorumSize(voters int) int { return voters/2 + 1 }

// ErrLeadershipLost means that this member lost leadership before it changed anything, so the request can
// be retried on the new leader.
var ErrLeadershipLost = errors.New("driver: this member is no longer the leader")

// IsChangeApplied reports whether the state machine already reflects a membership change.
func IsChangeApplied(m *state.Machine, c state.MemberChange) bool {
	member, ok := m.Member(c.Member.ID)
	switch c.Kind {
	case state.RemoveMember:
		return m.IsMemberRemoved(c.Member.ID)
	case state.PromoteLearner:
		return ok && !member.Learner
	}
	return ok && slices.Equal(member.PeerURLs, c.Member.PeerURLs)
}
