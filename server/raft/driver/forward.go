package driver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"metastore.io/metastore/server/raft/driver/membership"
	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/state"
)

// These requests are forwarded to the leader, because only the leader can serve them. Any other member
// rejects them, and the sender retries once it knows the new leader.
const (
	peerCallLeaseRenew   = "lease/renew"
	peerCallLeaseTTL     = "lease/remaining"
	peerCallMemberChange = "members/change"
	// peerCallLearnerReady asks the leader whether a learner has caught up enough to be promoted. The request
	// body is the learner's ID.
	peerCallLearnerReady = "members/ready"
	// These two requests are for leases outside the default keyspace. Their body is a leaseRequest.
	peerCallKeyspaceLeaseRenew = "keyspace/lease/renew"
	peerCallKeyspaceLeaseTTL   = "keyspace/lease/remaining"
	// The body of these two is a list of renewalBatch. Only the second waits for the commits that a renewal may need,
	// and it takes one batch.
	peerCallSharedRenewals = "leases/try-renew"
	peerCallRenewals       = "leases/renew"
)

// idempotentPeerCalls is the set of forwarded requests that are safe to execute twice, on the old and on the
// new leader.
var idempotentPeerCalls = map[string]bool{
	peerCallLeaseRenew: true, peerCallLeaseTTL: true, peerCallLearnerReady: true, peerCallKeyspaceLeaseRenew: true,
	peerCallKeyspaceLeaseTTL: true, peerCallLeaderTime: true, peerCallSharedRenewals: true, peerCallRenewals: true,
}

// peerCallResponse is the response to a forwarded request.
type peerCallResponse struct {
	// Error is the text of an error, or empty on success. If the text is that of an error in
	// knownRemoteErrors, the receiver converts it back to that error value.
	Error string `json:"error,omitempty"`
	// NotLeader is set if the member is not the leader and did nothing.
	NotLeader bool `json:"not_leader,omitempty"`
	// Hash is the result of peerCallHashKV.
	Hash *KeysHash `json:"hash,omitempty"`
	// LeaseTTLMillis is the result of peerCallLeaseRenew and peerCallLeaseTTL.
	LeaseTTLMillis int64 `json:"ttl_millis,omitempty"`
	// Renewals is the result of peerCallSharedRenewals and peerCallRenewals.
	Renewals []renewalResult `json:"renewals,omitempty"`
	// LeaderTimeUnixMillis is the result of peerCallLeaderTime.
	LeaderTimeUnixMillis int64          `json:"unix_millis,omitempty"`
	Members              []state.Member `json:"members,omitempty"`
	// MemberChangeIndex is the Raft index at which the requested membership change was applied.
	MemberChangeIndex uint64 `json:"index,omitempty"`
	// WasRetried is true if the request was resent because a leader did not respond. That leader may
	// nevertheless have executed the request.
	WasRetried bool `json:"-"`
}

// knownRemoteErrors lists the errors that the forwarding member reconstructs from their text, so that
// errors.Is works across the peer protocol. Members of different versions run together, so these texts must
// never change.
var knownRemoteErrors = []error{
	lease.ErrNotFound, state.ErrKeyspaceNotFound, state.ErrKeyspaceMoving, state.ErrGroupNotFound,
	state.ErrMemberIDExists, state.ErrMemberIDRemoved, state.ErrMemberNotFound,
	state.ErrPeerURLExists, state.ErrNotLearner, state.ErrTooManyLearners, state.ErrLastVoter,
	state.ErrNoSpaceForKeyspaceCopy, state.ErrFenced,
	raftgroup.ErrLearnerNotReady, raftgroup.ErrUnhealthyCluster, raftgroup.ErrNotEnoughStartedMembers,
	raftgroup.ErrTimeout, raftgroup.ErrNoLeader, raftgroup.ErrTooManyRequests, raftgroup.ErrStopped,
}

// errRejectedByPeer wraps a remote error that is not in knownRemoteErrors.
var errRejectedByPeer = errors.New("driver: the leader rejected the request")

// callLeader serves a request locally if this member is the leader, and forwards it to the leader otherwise.
// If there is no leader, it waits for one until the request times out.
func (d *Driver) callLeader(ctx context.Context, kind string, body []byte) (peerCallResponse, error) {
	ctx, cancel := d.withRequestTimeout(ctx)
	defer cancel()
	retried := false
	for {
		changed := d.LeaderChanged()
		resp, err := d.tryCallLeader(ctx, kind, body, changed)
		if err == nil && !resp.NotLeader {
			resp.WasRetried = retried
			return resp, resp.err()
		}
		retried = retried || err != nil
		select {
		case <-changed:
		case <-time.After(d.cfg.TickInterval):
		case <-ctx.Done():
			return peerCallResponse{}, d.timeoutError()
		case <-d.ctx.Done():
			return peerCallResponse{}, raftgroup.ErrStopped
		}
	}
}

// tryCallLeader makes one attempt to have the current leader serve a request. It cancels an idempotent
// request when the leader changes, because the old leader may never respond.
func (d *Driver) tryCallLeader(ctx context.Context, kind string, body []byte, changed <-chan struct{}) (peerCallResponse, error) {
	s := d.raftGroup.Status()
	switch s.LeaderID {
	case 0:
		return peerCallResponse{NotLeader: true}, nil
	case d.cfg.ID:
		return d.serveAsLeader(ctx, kind, body), nil
	}
	if idempotentPeerCalls[kind] {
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
	b, err := d.transport.Call(ctx, s.LeaderID, kind, body)
	if err != nil {
		return peerCallResponse{}, err
	}
	var resp peerCallResponse
	if err := json.Unmarshal(b, &resp); err != nil {
		return peerCallResponse{}, fmt.Errorf("decode the leader's response: %w", err)
	}
	return resp, nil
}

// ServeCall serves a request from another member.
func (d *Driver) ServeCall(ctx context.Context, kind string, body []byte) ([]byte, error) {
	switch kind {
	case peerCallHashKV, peerCallKeyspaceHashKV:
		return json.Marshal(d.serveHashKV(ctx, kind, body))
	case peerCallFeatureLevel:
		return json.Marshal(d.serveFeatureLevel(body))
	case peerCallFileFormat:
		return json.Marshal(fileFormatResponse{d.cfg.Engines.FileFormat()})
	case peerCallListImports:
		return json.Marshal(d.cfg.Groups.catalog.imports.importingKeyspaceNames())
	}
	return json.Marshal(d.serveAsLeader(ctx, kind, body))
}

func (d *Driver) serveAsLeader(ctx context.Context, kind string, body []byte) peerCallResponse {
	if !d.raftGroup.Status().IsLeader() {
		return peerCallResponse{NotLeader: true}
	}
	var resp peerCallResponse
	var err error
	switch kind {
	case peerCallLeaseRenew, peerCallLeaseTTL:
		var r leaseRequest
		if err = json.Unmarshal(body, &r.LeaseID); err == nil {
			resp, err = d.serveLeaseRequest(ctx, kind, r)
		}
	case peerCallKeyspaceLeaseRenew, peerCallKeyspaceLeaseTTL:
		var r leaseRequest
		if err = json.Unmarshal(body, &r); err == nil {
			resp, err = d.serveLeaseRequest(ctx, kind, r)
		}
	case peerCallSharedRenewals:
		var batches []renewalBatch
		if err = json.Unmarshal(body, &batches); err == nil {
			resp.Renewals, err = d.serveSharedRenewals(ctx, batches)
		}
	case peerCallRenewals:
		var batches [1]renewalBatch
		if err = json.Unmarshal(body, &batches); err == nil {
			resp.Renewals = make([]renewalResult, 1)
			resp.Renewals[0].TTLSeconds, err = d.serveRenewals(ctx, batches[0])
		}
	case peerCallMemberChange:
		var c state.MemberChange
		if err = json.Unmarshal(body, &c); err == nil {
			resp, err = d.changeMembers(ctx, c)
		}
	case peerCallMoveKeyspace:
		var r keyspaceMoveRequest
		if err = json.Unmarshal(body, &r); err == nil {
			err = d.cfg.Groups.catalog.beginKeyspaceMove(ctx, r)
		}
	case peerCallGetMoveError:
		var source state.KeyspaceID
		if err = json.Unmarshal(body, &source); err == nil {
			err = d.cfg.Groups.catalog.moves.lastError(source)
		}
	case peerCallLeaderTime:
		resp.LeaderTimeUnixMillis = d.cfg.Runtime.Now().UnixMilli()
	case peerCallLearnerReady:
		var id uint64
		if err = json.Unmarshal(body, &id); err == nil {
			d.awaitLearnerCatchUp(ctx, id)
			err = d.checkLearnerReady(id)
		}
	default:
		err = fmt.Errorf("unknown request %q", kind)
	}
	if errors.Is(err, lease.ErrNotPrimary) || errors.Is(err, raftgroup.ErrNotLeader) || errors.Is(err, membership.ErrLeadershipLost) {
		return peerCallResponse{NotLeader: true}
	}
	if err != nil {
		return peerCallResponse{Error: errorTextForPeer(err)}
	}
	return resp
}

func (d *Driver) serveLeaseRequest(ctx context.Context, kind string, r leaseRequest) (peerCallResponse, error) {
	serve := d.serveLeaseTTL
	if kind == peerCallLeaseRenew || kind == peerCallKeyspaceLeaseRenew {
		serve = d.serveSingleRenewal
	}
	ttl, err := serve(ctx, r)
	return peerCallResponse{LeaseTTLMillis: ttl.Milliseconds()}, err
}

func errorTextForPeer(err error) string {
	for _, f := range knownRemoteErrors {
		if errors.Is(err, f) {
			return f.Error()
		}
	}
	return err.Error()
}

func (a peerCallResponse) err() error { return errorFromPeer(a.Error) }

// errorFromPeer is the inverse of errorTextForPeer.
func errorFromPeer(text string) error {
	if text == "" {
		return nil
	}
	for _, f := range knownRemoteErrors {
		if f.Error() == text {
			return f
		}
	}
	return fmt.Errorf("%w: %s", errRejectedByPeer, text)
}
