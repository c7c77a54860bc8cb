package membership

import (
	"errors"
	"slices"

	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/store/state"
)

// readyPercent is how much of the leader's log a learner must have to be promoted.
const readyPercent = 90

// voter describes a voting member before a change, as the leader sees it.
type Voter struct {
	ID uint64
	// started: the member has run at least once. connected: it is connected now.
	// healthy: it has been connected for healthyFor.
	Started, Connected, Healthy bool
}

// CheckStrictReconfig applies etcd's rules for --strict-reconfig-check: a quorum of the voters after
// the change must have been started. To add a member, or to remove a connected one, a quorum
// must also be healthy.
func CheckStrictReconfig(kind state.MemberChangeKind, target uint64, voters []Voter) error {
	n, started, healthy := len(voters), 0, 0
	var leaving *Voter
	for i, v := range voters {
		if v.ID == target {
			leaving = &voters[i]
		}
		if v.Started {
			started++
		}
		if v.Healthy {
			healthy++
		}
	}
	switch kind {
	case state.AddVoter:
		// A single member may always add a second one. The second cannot have started.
		if started < quorum(n+1) && (started != 1 || n != 1) {
			return replica.ErrNotEnoughStarted
		}
		return checkGrowth(n, healthy)
	case state.AddLearner:
		return checkGrowth(n, healthy)
	case state.Promote:
		if started+1 < quorum(n+1) { // the learner counts as started
			return replica.ErrNotEnoughStarted
		}
	case state.Remove:
		if leaving != nil {
			return checkRemoval(*leaving, n, started, healthy)
		}
	}
	return nil
}

// checkGrowth requires a quorum of healthy voters even if the new member never starts.
func checkGrowth(n, healthy int) error {
	if n > 1 && healthy < quorum(n+1) {
		return replica.ErrUnhealthy
	}
	return nil
}

// checkRemoval allows the removal of a member that is not connected. It allows the
// removal of a connected member only if the other healthy voters are a quorum without
// it.
func checkRemoval(leaving Voter, n, started, healthy int) error {
	if leaving.Started {
		started--
	}
	switch {
	case n > 1 && started < quorum(n-1):
		return replica.ErrNotEnoughStarted
	case !leaving.Connected:
		return nil
	case healthy-1 < quorum(n-1):
		return replica.ErrUnhealthy
	}
	return nil
}

// CheckLearnerReady refuses to promote a learner that lags behind. The leader's status does not
// know a learner that was added a moment ago; such a learner is not ready either.
func CheckLearnerReady(s replica.Status, learner uint64) error {
	if !s.IsLeader() {
		return ErrLeadershipLost
	}
	match, known := s.Progress[learner]
	if !known || match*100 < s.Progress[s.ID]*readyPercent {
		return replica.ErrLearnerNotReady
	}
	return nil
}

func quorum(voters int) int { return voters/2 + 1 }

// ErrLeadershipLost means that this member stopped being the leader before it did anything.
var ErrLeadershipLost = errors.New("host: leadership has moved")

// IsApplied tells whether nothing is left to do for a change.
func IsApplied(m *state.Machine, c state.MemberChange) bool {
	member, ok := m.Member(c.Member.ID)
	switch c.Kind {
	case state.Remove:
		return m.Removed(c.Member.ID)
	case state.Promote:
		return ok && !member.Learner
	}
	return ok && slices.Equal(member.PeerURLs, c.Member.PeerURLs)
}
