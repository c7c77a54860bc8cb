package driver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"metastore.io/metastore/server/raft/driver/membership"
	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/state"
)

// These requests are forwarded to the leader, since only the leader can answer them. A
// member that gets one and does not lead refuses it, and the sender tries again once it
// knows the new leader.
const (
	callRenew     = "lease/renew"
	callRemaining = "lease/remaining"
	callChange    = "members/change"
	// callReady asks whether a learner, which is the body, has the group's log.
	callReady = "members/ready"
	// The calls for a lease in a keyspace have a leaseRequest as their body.
	callRenewIn     = "keyspace/lease/renew"
	callRemainingIn = "keyspace/lease/remaining"
)

// repeatable has the requests that do no harm if two leaders answer them.
var repeatable = map[string]bool{callRenew: true, callRemaining: true, callReady: true, callRenewIn: true, callRemainingIn: true, callClock: true}

// callAnswer is the leader's answer to any forwarded request.
type callAnswer struct {
	// Error is the text of an error; empty: no error. Errors in forwardable keep their
	// identity.
	Error string `json:"error,omitempty"`
	// NotLeader: this member does not lead, and did nothing.
	NotLeader bool `json:"not_leader,omitempty"`
	// Hash answers callHash.
	Hash *KeysHash `json:"hash,omitempty"`
	// TTLMillis answers callRenew and callRemaining.
	TTLMillis int64 `json:"ttl_millis,omitempty"`
	// UnixMillis answers callClock: milliseconds since 1970.
	UnixMillis int64          `json:"unix_millis,omitempty"`
	Members    []state.Member `json:"members,omitempty"`
	// Index is the index of the entry that changed Members.
	Index uint64 `json:"index,omitempty"`
	// Repeated: the request was sent again after a leader had not answered. That leader may
	// have carried it out.
	Repeated bool `json:"-"`
}

// forwardable lists the errors that the forwarding member restores, so that errors.Is
// recognizes them there.
var forwardable = []error{
	lease.ErrNotFound, state.ErrKeyspaceNotFound, state.ErrKeyspaceMoving, state.ErrGroupNotFound, state.ErrIDExists, state.ErrIDRemoved, state.ErrMemberNotFound,
	state.ErrPeerURLExists, state.ErrNotLearner, state.ErrTooManyLearners, state.ErrLastVoter, state.ErrNoCopySpace,
	replica.ErrLearnerNotReady, replica.ErrUnhealthy, replica.ErrNotEnoughStarted,
	replica.ErrTimeout, replica.ErrNoLeader, replica.ErrTooManyRequests, replica.ErrStopped,
}

// errForwarded wraps errors of the leader that are not in forwardable.
var errForwarded = errors.New("host: the leader refused")

// onLeader answers a request here if this member leads, and forwards it to the leader
// otherwise. If there is no leader, it waits for one until the context ends.
func (h *Host) onLeader(ctx context.Context, kind string, body []byte) (callAnswer, error) {
	ctx, cancel := h.limit(ctx)
	defer cancel()
	repeated := false
	for {
		changed := h.LeaderChanged()
		a, err := h.tryLeader(ctx, kind, body, changed)
		if err == nil && !a.NotLeader {
			a.Repeated = repeated
			return a, a.err()
		}
		repeated = repeated || err != nil
		select {
		case <-changed:
		case <-time.After(h.c.TickInterval):
		case <-ctx.Done():
			return callAnswer{}, h.timeoutError()
		case <-h.ctx.Done():
			return callAnswer{}, replica.ErrStopped
		}
	}
}

// tryLeader makes one attempt. A request that may be repeated is given up when the leader
// changes: the old one may never answer.
func (h *Host) tryLeader(ctx context.Context, kind string, body []byte, changed <-chan struct{}) (callAnswer, error) {
	s := h.replica.Status()
	switch s.Leader {
	case 0:
		return callAnswer{NotLeader: true}, nil
	case h.c.ID:
		return h.answer(ctx, kind, body), nil
	}
	if repeatable[kind] {
		attempt, cancel := context.WithCancel(ctx)
		defer cancel()
		ctx = attempt
		go func() {
			select {
			case <-changed:
				cancel()
			case <-attempt.Done():
			}
		}()
	}
	b, err := h.peers.Call(ctx, s.Leader, kind, body)
	if err != nil {
		return callAnswer{}, err
	}
	var a callAnswer
	if err := json.Unmarshal(b, &a); err != nil {
		return callAnswer{}, fmt.Errorf("decode the leader's answer: %w", err)
	}
	return a, nil
}

// Call answers a request of another member.
func (h *Host) Call(ctx context.Context, kind string, body []byte) ([]byte, error) {
	switch kind {
	case callHash, callHashIn:
		return json.Marshal(h.answerHash(ctx, kind, body))
	case callLevel:
		return json.Marshal(h.answerLevel(body))
	case callImports:
		return json.Marshal(h.c.Groups.imports.names())
	}
	return json.Marshal(h.answer(ctx, kind, body))
}

func (h *Host) answer(ctx context.Context, kind string, body []byte) callAnswer {
	if !h.replica.Status().IsLeader() {
		return callAnswer{NotLeader: true}
	}
	var a callAnswer
	var err error
	switch kind {
	case callRenew, callRemaining:
		var r leaseRequest
		if err = json.Unmarshal(body, &r.Lease); err == nil {
			a, err = h.answerLease(ctx, kind, r)
		}
	case callRenewIn, callRemainingIn:
		var r leaseRequest
		if err = json.Unmarshal(body, &r); err == nil {
			a, err = h.answerLease(ctx, kind, r)
		}
	case callChange:
		var c state.MemberChange
		if err = json.Unmarshal(body, &c); err == nil {
			a, err = h.changeMembers(ctx, c)
		}
	case callMove:
		var r moveRequest
		if err = json.Unmarshal(body, &r); err == nil {
			err = h.beginMove(ctx, r)
		}
	case callMoveFailure:
		var source state.KeyspaceID
		if err = json.Unmarshal(body, &source); err == nil {
			err = h.c.Groups.moves.failure(source)
		}
	case callClock:
		a.UnixMillis = h.c.Runtime.Now().UnixMilli()
	case callReady:
		var id uint64
		if err = json.Unmarshal(body, &id); err == nil {
			h.awaitLearner(ctx, id)
			err = membership.CheckLearnerReady(h.replica.Status(), id)
		}
	default:
		err = fmt.Errorf("unknown request %q", kind)
	}
	if errors.Is(err, lease.ErrNotPrimary) || errors.Is(err, replica.ErrNotLeader) || errors.Is(err, membership.ErrLeadershipLost) {
		return callAnswer{NotLeader: true}
	}
	if err != nil {
		return callAnswer{Error: errorName(err)}
	}
	return a
}

func errorName(err error) string {
	for _, f := range forwardable {
		if errors.Is(err, f) {
			return f.Error()
		}
	}
	return err.Error()
}

func (a callAnswer) err() error {
	if a.Error == "" {
		return nil
	}
	for _, f := range forwardable {
		if f.Error() == a.Error {
			return f
		}
	}
	return fmt.Errorf("%w: %s", errForwarded, a.Error)
}
