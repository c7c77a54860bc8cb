package replica

import (
	"errors"
	"fmt"
)

// Errors of requests to a replica. Except after ErrTooManyRequests, a write that failed
// may still take effect.
var (
	// ErrTooManyRequests: too many proposals of this member wait for a result. Nothing
	// was proposed.
	ErrTooManyRequests = errors.New("replica: too many requests")
	// ErrStopped: the replica has stopped and answers no requests.
	ErrStopped = errors.New("replica: stopped")
	// ErrTimeout: no answer within the server's own time limit.
	ErrTimeout = errors.New("replica: request timed out")
	// ErrConnectionLost: the proposal was lost on its way to the leader, as far as this
	// member can tell.
	ErrConnectionLost = fmt.Errorf("%w: the connection to the leader was lost", ErrTimeout)
	// ErrNoLeader: there is no leader, or this member cannot reach it.
	ErrNoLeader = errors.New("replica: no leader")
	// ErrNotLeader: another member has to propose the membership change. It has not taken effect,
	// and never will.
	ErrNotLeader = errors.New("replica: this member does not lead")

	// ErrLearnerNotReady: the learner is too far behind the leader to be promoted.
	ErrLearnerNotReady = errors.New("replica: learner is not in sync with the leader")
	// ErrUnhealthy: too few voters are connected to change the membership.
	ErrUnhealthy = errors.New("replica: unhealthy cluster")
	// ErrNotEnoughStarted: the change would leave fewer started members than a
	// quorum.
	ErrNotEnoughStarted = errors.New("replica: not enough started members")
	// ErrBadTransferee: leadership cannot go to this member.
	ErrBadTransferee = errors.New("replica: leadership cannot be transferred to this member")
	// ErrTransferTimeout: leadership did not move in time.
	ErrTransferTimeout = errors.New("replica: leadership transfer timed out")
)
