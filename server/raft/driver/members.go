package driver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"metastore.io/metastore/server/raft/driver/membership"
	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/store/state"
)

const (
	// minHealthyDuration is how long a member must have been connected to count as healthy.
	healthyFor = 5 * time.Second
	// learnerWait is how long a promotion waits for a connected learner to catch up, and
	// learnerPollInterval how often it checks the learner's progress.
	learnerWait         = time.Second
	learnerPollInterval = 5 * time.Millisecond
)

// ChangeMembers has the leader validate and propose a membership change. It returns the new member list once
// this member has applied the change.
func (h *Host) ChangeMembers(ctx context.Context, c state.MemberChange) ([]state.Member, error) {
	body, err := json.Marshal(c)
	if err != nil {
		return nil, err
	}
	a, err := h.onLeader(ctx, callChange, body)
	if err != nil {
		return h.refusedChange(ctx, c, a, err)
	}
	// The leader has applied the change, but the client may query this member next. ReadBarrier would not
	// work here: it needs a quorum, which the new membership may not have yet, for example when the second
	// member of a cluster has not been started.
	if err := h.awaitApplied(ctx, a.Index); err != nil && !h.machine.Load().Removed(h.c.ID) {
		return nil, err
	}
	return a.Members, nil
}

// resolveRejectedChange handles a membership change that the leader rejected. If the request was retried, the
// first leader may have applied the change without responding, and the second leader rejected it as a
// duplicate. That counts as success.
func (h *Host) refusedChange(ctx context.Context, c state.MemberChange, a callAnswer, err error) ([]state.Member, error) {
	if !a.Repeated || h.ReadBarrier(ctx) != nil || !membership.IsApplied(h.machine.Load(), c) {
		return nil, err
	}
	return h.machine.Load().Members(), nil
}

// changeMembers performs a membership change on the leader, one at a time. A leader that is to be removed
// transfers leadership first. Otherwise it might hold entries that no other member has, and the remaining
// voter of a two-voter cluster could not be elected.
func (h *Host) changeMembers(ctx context.Context, c state.MemberChange) (answer callAnswer, err error) {
	if c.Kind == state.Promote {
		defer func() { h.c.Observer.Promoted(err) }()
		h.awaitLearner(ctx, c.Member.ID)
	}
	h.changing.Lock()
	defer h.changing.Unlock()
	if c.Kind == state.AddLearner {
		c.MaxLearners = h.c.MaxLearners
	}
	if err := h.checkChange(ctx, c); err != nil {
		return callAnswer{}, err
	}
	if c.Kind == state.Promote {
		if err := h.readyInOthers(ctx, c.Member.ID); err != nil {
			return callAnswer{}, err
		}
	}
	if c.Kind == state.Remove && c.Member.ID == h.c.ID {
		if err := h.HandOver(ctx); err != nil {
			return callAnswer{}, err
		}
		if !h.Status().IsLeader() {
			return callAnswer{}, membership.ErrLeadershipLost
		}
		if len(h.machine.Load().Groups()) > 0 { // with multiple groups, a leader cannot remove itself
			return callAnswer{}, replica.ErrUnhealthy
		}
	}
	if c.Kind == state.Remove && len(h.machine.Load().Groups()) > 0 {
		return h.removeFromAll(ctx, c.Member.ID)
	}
	w, err := h.replica.Proposals.AddChange(c)
	if err != nil {
		return callAnswer{}, err
	}
	r, err := h.await(ctx, w)
	if err != nil {
		return callAnswer{}, err
	}
	if errors.Is(r.Change.Err, state.ErrNotLeaving) {
		return h.removeFromAll(ctx, c.Member.ID)
	}
	if r.Change.Err != nil {
		return callAnswer{}, r.Change.Err
	}
	return callAnswer{Members: h.machine.Load().Members(), Index: r.Index}, nil
}

// awaitLearner gives a connected learner up to learnerWait to catch up. A learner applies committed entries
// while it is still syncing them to its WAL, so it can report that it is ready before the leader has its
// acknowledgment. In a short log, one such entry is more lag than membership.CheckLearnerReady allows.
func (h *Host) awaitLearner(ctx context.Context, id uint64) {
	ctx, cancel := context.WithTimeout(ctx, learnerWait)
	defer cancel()
	for errors.Is(membership.CheckLearnerReady(h.replica.Status(), id), replica.ErrLearnerNotReady) && !h.peers.Connected(id).IsZero() {
		if h.pause(ctx, learnerPollInterval) != nil {
			return
		}
	}
}

// checkLearnerInOtherGroups returns an error unless the learner has caught up in all groups other than the
// first.
func (h *Host) readyInOthers(ctx context.Context, learner uint64) error {
	body, err := json.Marshal(learner)
	if err != nil {
		return err
	}
	for _, o := range h.c.Groups.others() {
		if o.leaderless.Load() {
			return fmt.Errorf("group %d has no leader: %w", o.c.Group, replica.ErrLearnerNotReady)
		}
		if _, err := o.onLeader(ctx, callReady, body); err != nil {
			return fmt.Errorf("group %d: %w", o.c.Group, err)
		}
	}
	return nil
}

// removeFromAllGroups marks a member as leaving, and waits until all groups have removed it. If this member
// stops in the meantime, the next leader completes the removal.
func (h *Host) removeFromAll(ctx context.Context, id uint64) (callAnswer, error) {
	if err := h.do(ctx, state.LeaveMember(id)); err != nil {
		return callAnswer{}, err
	}
	for {
		if m := h.machine.Load(); m.Removed(id) {
			index, _ := m.Applied()
			return callAnswer{Members: m.Members(), Index: index}, nil
		}
		if err := h.pause(ctx, h.c.TickInterval); err != nil {
			return callAnswer{}, err
		}
	}
}

// checkChange validates a membership change against the state after all earlier changes. It calls ReadBarrier
// to wait until those are applied, since Raft allows only one pending change.
//
// If the current state already rejects the change, the wait is limited to an election timeout. Without a
// quorum ReadBarrier never succeeds, and the rejection is more useful to the client than a timeout.
func (h *Host) checkChange(ctx context.Context, c state.MemberChange) error {
	check := func() error {
		m := h.machine.Load()
		if err := m.CheckChange(c); err != nil {
			return err
		}
		return h.checkQuorum(m, c)
	}
	refusal := check()
	if refusal != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, h.c.TickInterval*time.Duration(h.c.ElectionTicks))
		defer cancel()
	}
	switch err := h.ReadBarrier(ctx); {
	case err != nil && refusal != nil:
		return refusal
	case err != nil:
		return err
	}
	return check()
}

// checkQuorum rejects the promotion of a learner that has not caught up. With StrictReconfigCheck, it also
// rejects a change for which too few members are started or healthy.
func (h *Host) checkQuorum(m *state.Machine, c state.MemberChange) error {
	if c.Kind == state.Promote {
		if err := membership.CheckLearnerReady(h.replica.Status(), c.Member.ID); err != nil {
			return err
		}
	}
	if !h.c.StrictReconfigCheck {
		return nil
	}
	var voters []membership.Voter
	for _, v := range m.Members() {
		if !v.Learner {
			voters = append(voters, h.voter(v))
		}
	}
	return membership.CheckStrictReconfig(c.Kind, c.Member.ID, voters)
}

func (h *Host) voter(m state.Member) membership.Voter {
	v := membership.Voter{ID: m.ID, Started: m.Name != ""}
	if m.ID == h.c.ID {
		v.Connected, v.Healthy = true, true
		return v
	}
	since := h.peers.Connected(m.ID)
	v.Connected = !since.IsZero()
	v.Healthy = v.Connected && time.Since(since) >= healthyFor
	return v
}
