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
	callLeaseRenew   = "lease/renew"
	callLeaseTTL     = "lease/remaining"
	callMemberChange = "members/change"
	// callLearnerReady asks whether a learner has caught up. The body is the learner's ID.
	callLearnerReady = "members/ready"
	// The requests for a lease outside the default keyspace have a leaseRequest as their body.
	callKeyspaceLeaseRenew = "keyspace/lease/renew"
	callKeyspaceLeaseTTL   = "keyspace/lease/remaining"
)

// idempotentCalls is the set of requests that two leaders can safely both serve.
var idempotentCalls = map[string]bool{callLeaseRenew: true, callLeaseTTL: true, callLearnerReady: true, callKeyspaceLeaseRenew: true, callKeyspaceLeaseTTL: true, callClock: true}

// callResponse is the response to a forwarded request.
type callResponse struct {
	// Error is the text of an error, or empty on success. The receiver converts the texts of
	// errorsMatchedByText back to those errors.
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
	Retried bool `json:"-"`
}

// errorsMatchedByText lists the errors that the forwarding member reconstructs from their text, so that
// errors.Is works across the peer protocol. Members of different versions run together, so these texts must
// never change.
var wireErrors = []error{
	lease.ErrNotFound, state.ErrKeyspaceNotFound, state.ErrKeyspaceMoving, state.ErrGroupNotFound, state.ErrIDExists, state.ErrIDRemoved, state.ErrMemberNotFound,
	state.ErrPeerURLExists, state.ErrNotLearner, state.ErrTooManyLearners, state.ErrLastVoter, state.ErrNoCopySpace,
	replica.ErrLearnerNotReady, replica.ErrUnhealthy, replica.ErrNotEnoughStarted,
	replica.ErrTimeout, replica.ErrNoLeader, replica.ErrTooManyRequests, replica.ErrStopped,
}

// errRejectedByPeer wraps a remote error that is not in errorsMatchedByText.
var errRejectedByPeer = errors.New("driver: the leader rejected the request")

// callLeader serves a request locally if this member is the leader, and forwards it to the leader otherwise.
// If there is no leader, it waits for one until the request times out.
func (d *Driver) callLeader(ctx context.Context, kind string, body []byte) (callResponse, error) {
	ctx, cancel := d.withRequestTimeout(ctx)
	defer cancel()
	retried := false
	for {
		changed := d.LeaderChanged()
		resp, err := d.tryLeader(ctx, kind, body, changed)
		if err == nil && !resp.NotLeader {
			resp.Retried = retried
			return resp, resp.err()
		}
		retried = retried || err != nil
		select {
		case <-changed:
		case <-time.After(d.cfg.TickInterval):
		case <-ctx.Done():
			return callResponse{}, d.timeoutError()
		case <-d.ctx.Done():
			return callResponse{}, replica.ErrStopped
		}
	}
}

// tryLeader makes one attempt of callLeader. An idempotent request is canceled when the leader changes,
// because the old leader may never respond.
func (d *Driver) tryLeader(ctx context.Context, kind string, body []byte, changed <-chan struct{}) (callResponse, error) {
	s := d.replica.Status()
	switch s.Leader {
	case 0:
		return callResponse{NotLeader: true}, nil
	case d.cfg.ID:
		return d.serveAsLeader(ctx, kind, body), nil
	}
	if idempotentCalls[kind] {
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
	b, err := d.peers.Call(ctx, s.Leader, kind, body)
	if err != nil {
		return callResponse{}, err
	}
	var resp callResponse
	if err := json.Unmarshal(b, &resp); err != nil {
		return callResponse{}, fmt.Errorf("decode the leader's response: %w", err)
	}
	return resp, nil
}

// Call serves a request from another member.
func (d *Driver) Call(ctx context.Context, kind string, body []byte) ([]byte, error) {
	switch kind {
	case callHash, callKeyspaceHash:
		return json.Marshal(d.serveHash(ctx, kind, body))
	case callLevel:
		return json.Marshal(d.serveLevel(body))
	case callImports:
		return json.Marshal(d.cfg.Groups.imports.names())
	}
	return json.Marshal(d.serveAsLeader(ctx, kind, body))
}

func (d *Driver) serveAsLeader(ctx context.Context, kind string, body []byte) callResponse {
	if !d.replica.Status().IsLeader() {
		return callResponse{NotLeader: true}
	}
	var resp callResponse
	var err error
	switch kind {
	case callLeaseRenew, callLeaseTTL:
		var r leaseRequest
		if err = json.Unmarshal(body, &r.Lease); err == nil {
			resp, err = d.serveLease(ctx, kind, r)
		}
	case callKeyspaceLeaseRenew, callKeyspaceLeaseTTL:
		var r leaseRequest
		if err = json.Unmarshal(body, &r); err == nil {
			resp, err = d.serveLease(ctx, kind, r)
		}
	case callMemberChange:
		var c state.MemberChange
		if err = json.Unmarshal(body, &c); err == nil {
			resp, err = d.changeMembers(ctx, c)
		}
	case callMove:
		var r moveRequest
		if err = json.Unmarshal(body, &r); err == nil {
			err = d.beginMove(ctx, r)
		}
	case callMoveFailure:
		var source state.KeyspaceID
		if err = json.Unmarshal(body, &source); err == nil {
			err = d.cfg.Groups.moves.failure(source)
		}
	case callClock:
		resp.UnixMillis = d.cfg.Runtime.Now().UnixMilli()
	case callLearnerReady:
		var id uint64
		if err = json.Unmarshal(body, &id); err == nil {
			d.awaitLearner(ctx, id)
			err = membership.CheckLearnerReady(d.replica.Status(), id)
		}
	default:
		err = fmt.Errorf("unknown request %q", kind)
	}
	if errors.Is(err, lease.ErrNotPrimary) || errors.Is(err, replica.ErrNotLeader) || errors.Is(err, membership.ErrLeadershipLost) {
		return callResponse{NotLeader: true}
	}
	if err != nil {
		return callResponse{Error: wireErrorText(err)}
	}
	return resp
}

func wireErrorText(err error) string {
	for _, f := range wireErrors {
		if errors.Is(err, f) {
			return f.Error()
		}
	}
	return err.Error()
}

func (a callResponse) err() error {
	if a.Error == "" {
		return nil
	}
	for _, f := range wireErrors {
		if f.Error() == a.Error {
			return f
		}
	}
	return fmt.Errorf("%w: %s", errRejectedByPeer, a.Error)
}
