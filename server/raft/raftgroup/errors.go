package raftgroup

import (
	"errors"
	"fmt"
)

// Errors of requests to a group. A write that fails with any error other than ErrTooManyRequests may still
// take effect.
//
// Members match some of these errors by text across the peer protocol (see package driver), so the texts
// must not change, including their prefix.
var (
	// ErrTooManyRequests means that this member has too many pending proposals. Nothing was proposed.
	ErrTooManyRequests = errors.New("replica: too many requests")
	// ErrStopped means that the group has stopped and serves no more requests.
	ErrStopped = errors.New("replica: stopped")
	// ErrTimeout means that the request did not complete within the server's request timeout.
	ErrTimeout = errors.New("replica: request timed out")
	// ErrConnectionLost means that the proposal was probably lost on its way to the leader.
	ErrConnectionLost = fmt.Errorf("%w: the connection to the leader was lost", ErrTimeout)
	// ErrNoLeader means that there is no leader, or that this member cannot reach it.
	ErrNoLeader = errors.New("replica: no leader")
	// ErrNotLeader means that a membership change must be proposed by another member. The change has not
	// taken effect, and never will.
	ErrNotLeader = errors.New("replica: this member is not the leader")

	// ErrLearnerNotReady means that the learner is too far behind the leader to be promoted.
	ErrLearnerNotReady = errors.New("replica: learner is not in sync with the leader")
	// ErrUnhealthyCluster means that too few voters are connected to change the membership safely.
	ErrUnhealthyCluster = errors.New("replica: unhealthy cluster")
	// ErrNotEnoughStartedMembers means that a membership change would leave fewer started members than a quorum.
	ErrNotEnoughStartedMembers = errors.New("replica: not enough started members")
	// ErrBadTransferee means that the target of a leadership transfer is not a voter.
	ErrBadTransferee = errors.New("replica: leadership cannot be transferred to this member")
	// ErrLeaderTransferTimeout means that a leadership transfer did not complete in time.
	ErrLeaderTransferTimeout = errors.New("replica: leadership transfer timed out")
)
