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

// These requests are forwarded to the leader, because only the leader can serve them. Any other member
// rejects them, and the sender retries once it knows the new leader.
const (
	callRenew     = "lease/renew"
	callRemaining = "lease/remaining"
	callChange    = "members/change"
	// callLearnerReady asks whether a learner has caught up. The body is the learner's ID.
	callReady = "members/ready"
	// The requests for a lease outside the default keyspace have a leaseRequest as their body.
	callRenewIn     = "keyspace/lease/renew"
	callRemainingIn = "keyspace/lease/remaining"
)

// idempotentCalls is the set of requests that two leaders can safely both serve.
var repeatable = map[string]bool{callRenew: true, callRemaining: true, callReady: true, callRenewIn: true, callRemainingIn: true, callClock: true}

// callResponse is the response to a forwarded request.
type callAnswer struct {
	// Error is the text of an error, or empty on success. The errors in wireErrors keep their identity.
	Error string `json:"error,omitempty"`
	// NotLeader is set if the member is not the leader and did nothing.
	NotLeader bool `json:"not_leader,omitempty"`
	// Hash is the result of callHash.
	Hash *KeysHash `json:"hash,omitempty"`
	// TTLMillis is the result of callLeaseRenew and callLeaseTTL.
	TTLMillis int64 `json:"ttl_millis,omitempty"`
	// UnixMillis is the result of callClock.
	UnixMillis int64          `json:"unix_millis,omitempty"`
	Members    []state.Member `json:"members,omitempty"`
	// Index is the index of the entry that changed Members.
	Index uint64 `json:"index,omitempty"`
	// Retried is set if the request was resent after a leader failed to respond. That leader may have
	// executed it.
	Repeated bool `json:"-"`
}

// wireErrors lists the errors that the forwarding member reconstructs from their text, so that errors.Is
// works across the peer protocol. Members of different versions run together, so these texts must never
// change.
var forwardable = []error{
	lease.ErrNotFound, state.ErrKeyspaceNotFound, state.ErrKeyspaceMoving, state.ErrGroupNotFound, state.ErrIDExists, state.ErrIDRemoved, state.ErrMemberNotFound,
	state.ErrPeerURLExists, state.ErrNotLearner, state.ErrTooManyLearners, state.ErrLastVoter, state.ErrNoCopySpace,
	replica.ErrLearnerNotReady, replica.ErrUnhealthy, replica.ErrNotEnoughStarted,
	replica.ErrTimeout, replica.ErrNoLeader, replica.ErrTooManyRequests, replica.ErrStopped,
}

// errRejectedByPeer wraps a remote error that is not in wireErrors.
var errForwarded = errors.New("driver: the leader rejected the request")

// callLeader serves a request locally if this member is the leader, and forwards it to the leader otherwise.
// If there is no leader, it waits for one until the request times out.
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

// tryLeader makes one attempt of callLeader. An idempotent request is canceled when the leader changes,
// because the old leader may never respond.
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
		return callAnswer{}, fmt.Errorf("decode the leader's response: %w", err)
	}
	return a, nil
}

// Call serves a request from another member.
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
