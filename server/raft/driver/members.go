package driver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"metastore.io/metastore/server/raft/driver/membership"
	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/store/state"
)

const (
	// minHealthyConnectionAge is how long a member must have been connected to count as healthy.
	minHealthyConnectionAge = 5 * time.Second
	// learnerCatchUpTimeout is how long a promotion waits for a connected learner to catch up, and
	// learnerPollInterval how often it checks the learner's progress.
	learnerCatchUpTimeout = time.Second
	learnerPollInterval   = 5 * time.Millisecond
)

// ChangeMembers has the leader validate and propose a membership change. It returns the new member list once
// this member has applied the change.
func (d *Driver) ChangeMembers(ctx context.Context, c state.MemberChange) ([]state.Member, error) {
	body, err := json.Marshal(c)
	if err != nil {
		return nil, err
	}
	a, err := d.callLeader(ctx, peerCallMemberChange, body)
	if err != nil {
		return d.checkIfRejectedChangeWasApplied(ctx, c, a, err)
	}
	// The leader has applied the change, but the client may query this member next. ReadBarrier would not
	// work here: it needs a quorum, which the new membership may not have yet, for example when the second
	// member of a cluster has not been started.
	if err := d.awaitApplied(ctx, a.MemberChangeIndex); err != nil && !d.stateMachine.Load().IsMemberRemoved(d.cfg.ID) {
		return nil, err
	}
	return a.Members, nil
}

// checkIfRejectedChangeWasApplied decides whether a membership change that the leader rejected with err has in
// fact succeeded. That happens if an earlier leader applied the change without responding, and the next
// leader rejected the retry as a duplicate. It returns the member list in that case, and err otherwise.
func (d *Driver) checkIfRejectedChangeWasApplied(
	ctx context.Context, c state.MemberChange, a peerCallResponse, err error,
) ([]state.Member, error) {
	if !a.WasRetried || d.ReadBarrier(ctx) != nil || !membership.IsChangeApplied(d.stateMachine.Load(), c) {
		return nil, err
	}
	return d.stateMachine.Load().Members(), nil
}

// changeMembers performs a membership change on the leader, one at a time. A leader that is to be removed
// transfers leadership first. Otherwise it might hold entries that no other member has, and the remaining
// voter of a two-voter cluster could not be elected.
func (d *Driver) changeMembers(ctx context.Context, c state.MemberChange) (response peerCallResponse, err error) {
	if c.Kind == state.PromoteLearner {
		defer func() { d.cfg.Observer.ObserveLearnerPromotion(err) }()
		d.awaitLearnerCatchUp(ctx, c.Member.ID)
	}
	d.memberChangeMu.Lock()
	defer d.memberChangeMu.Unlock()
	if c.Kind == state.AddLearner {
		c.MaxLearners = d.cfg.MaxLearners
	}
	if err := d.validateMemberChange(ctx, c); err != nil {
		return peerCallResponse{}, err
	}
	if c.Kind == state.PromoteLearner {
		if err := d.checkLearnerReadyInOtherGroups(ctx, c.Member.ID); err != nil {
			return peerCallResponse{}, err
		}
	}
	if c.Kind == state.RemoveMember && c.Member.ID == d.cfg.ID {
		if err := d.TransferLeadership(ctx); err != nil {
			return peerCallResponse{}, err
		}
		if !d.Status().IsLeader() {
			return peerCallResponse{}, membership.ErrLeadershipLost
		}
		// This member is still the leader, because no other voter could take over. With several Raft groups, a
		// leader cannot remove itself.
		if len(d.stateMachine.Load().AdditionalGroups()) > 0 {
			return peerCallResponse{}, raftgroup.ErrUnhealthyCluster
		}
	}
	if c.Kind == state.RemoveMember && len(d.stateMachine.Load().AdditionalGroups()) > 0 {
		return d.removeFromAllGroups(ctx, c.Member.ID)
	}
	w, err := d.raftGroup.Proposals.AddMemberChange(c)
	if err != nil {
		return peerCallResponse{}, err
	}
	r, err := d.awaitProposal(ctx, w)
	if err != nil {
		return peerCallResponse{}, err
	}
	if errors.Is(r.MemberChangeResult.Err, state.ErrMemberStillInOtherGroups) {
		return d.removeFromAllGroups(ctx, c.Member.ID)
	}
	if r.MemberChangeResult.Err != nil {
		return peerCallResponse{}, r.MemberChangeResult.Err
	}
	return peerCallResponse{Members: d.stateMachine.Load().Members(), MemberChangeIndex: r.Index}, nil
}

// awaitLearnerCatchUp gives a connected learner up to learnerCatchUpTimeout to catch up before it is
// promoted. A learner applies committed entries while it is still syncing them to its WAL, so it can report
// that it is ready before the leader has its acknowledgment. If the log is short, even one unacknowledged
// entry would make membership.CheckLearnerReady reject the promotion.
func (d *Driver) awaitLearnerCatchUp(ctx context.Context, id uint64) {
	ctx, cancel := context.WithTimeout(ctx, learnerCatchUpTimeout)
	defer cancel()
	for errors.Is(membership.CheckLearnerReady(d.raftGroup.Status(), id), raftgroup.ErrLearnerNotReady) &&
		!d.transport.ConnectedSince(id).IsZero() {
		if d.sleep(ctx, learnerPollInterval) != nil {
			return
		}
	}
}

// checkLearnerReady returns an error unless a learner is connected, responds and has caught up in this group.
func (d *Driver) checkLearnerReady(id uint64) error {
	err := membership.CheckLearnerReady(d.raftGroup.Status(), id)
	if err == nil && d.transport.ConnectedSince(id).IsZero() {
		return raftgroup.ErrLearnerNotReady
	}
	return err
}

// checkLearnerReadyInOtherGroups returns an error unless the learner has also caught up in all of the cluster's
// other Raft groups.
func (d *Driver) checkLearnerReadyInOtherGroups(ctx context.Context, learner uint64) error {
	body, err := json.Marshal(learner)
	if err != nil {
		return err
	}
	for _, o := range d.cfg.Groups.driversExceptFirst() {
		if o.isLeaderless.Load() {
			return fmt.Errorf("group %d has no leader: %w", o.cfg.GroupID, raftgroup.ErrLearnerNotReady)
		}
		if _, err := o.callLeader(ctx, peerCallLearnerReady, body); err != nil {
			return fmt.Errorf("group %d: %w", o.cfg.GroupID, err)
		}
	}
	return nil
}

// removeFromAllGroups marks a member as leaving, and waits until all groups have removed it. If this member
// stops in the meantime, the next leader completes the removal.
func (d *Driver) removeFromAllGroups(ctx context.Context, id uint64) (peerCallResponse, error) {
	if err := d.proposeAndCheckResult(ctx, state.NewMemberLeaveCommand(id)); err != nil {
		return peerCallResponse{}, err
	}
	for {
		if m := d.stateMachine.Load(); m.IsMemberRemoved(id) {
			index, _ := m.AppliedIndexAndTerm()
			return peerCallResponse{Members: m.Members(), MemberChangeIndex: index}, nil
		}
		if err := d.sleep(ctx, d.cfg.TickInterval); err != nil {
			return peerCallResponse{}, err
		}
	}
}

// validateMemberChange validates a membership change against the state after all earlier changes. It calls ReadBarrier
// to wait until those are applied, since Raft allows only one pending change.
//
// If the current state already rejects the change, the wait is limited to an election timeout. Without a
// quorum ReadBarrier never succeeds, and the rejection is more useful to the client than a timeout.
func (d *Driver) validateMemberChange(ctx context.Context, c state.MemberChange) error {
	check := func() error {
		m := d.stateMachine.Load()
		if err := m.CheckMemberChange(c); err != nil {
			return err
		}
		return d.checkMemberChangeSafety(m, c)
	}
	rejection := check()
	if rejection != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, d.ElectionTimeout())
		defer cancel()
	}
	switch err := d.ReadBarrier(ctx); {
	case err != nil && rejection != nil:
		return rejection
	case err != nil:
		return err
	}
	return check()
}

// checkMemberChangeSafety rejects the promotion of a learner that has not caught up. With StrictReconfigCheck, it also
// rejects a change for which too few members are started or healthy.
func (d *Driver) checkMemberChangeSafety(m *state.Machine, c state.MemberChange) error {
	if c.Kind == state.PromoteLearner {
		if err := d.checkLearnerReady(c.Member.ID); err != nil {
			return err
		}
	}
	if !d.cfg.StrictReconfigCheck {
		return nil
	}
	var voters []membership.Voter
	for _, v := range m.Members() {
		if !v.Learner {
			voters = append(voters, d.describeVoter(v))
		}
	}
	return membership.CheckStrictReconfig(c.Kind, c.Member.ID, voters)
}

func (d *Driver) describeVoter(m state.Member) membership.Voter {
	v := membership.Voter{ID: m.ID, HasStarted: m.Name != ""}
	if m.ID == d.cfg.ID {
		v.IsConnected = true
		v.IsHealthy = true
		return v
	}
	since := d.transport.ConnectedSince(m.ID)
	v.IsConnected = !since.IsZero()
	v.IsHealthy = v.IsConnected && time.Since(since) >= minHealthyConnectionAge
	return v
}
