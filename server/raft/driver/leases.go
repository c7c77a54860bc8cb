package driver

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/state"
)

const (
	// maxExpiriesPerSecond limits how many leases, or keys attached to them, expire per second, and
	// maxExpiriesPerEntry how many expire in one Raft entry. Writes wait while such an entry is applied.
	expireRate  = 40_000
	expireBatch = 5_000
)

// expireLeases proposes the revocation of expired leases. The proposal carries the term, and has no effect if
// another member is the leader when it commits, because only the current leader's expiry times are valid.
func (h *Host) expireLeases() {
	due := min(expireBatch, max(1, int(expireRate*h.c.TickInterval/time.Second)))
	now, first := h.leaseTime(), h.leader.nextLeases
	for i := range h.leader.leases {
		at := (first + i) % len(h.leader.leases)
		if due <= 0 {
			h.leader.nextLeases = at // resume here on the next tick
			return
		}
		r := h.leader.leases[at]
		if next, any := r.NextExpiry(); !any || next.After(now) {
			continue
		}
		ids, keys := r.Expired(now, due)
		if len(ids) == 0 {
			continue
		}
		due -= keys
		h.c.Observer.Expiring(r.keyspace, h.leader.term, ids)
		c := state.LeaseExpire(h.leader.term, ids)
		c.Keyspace = r.keyspace
		// The result is not needed: Expired returns the leases again if they still exist.
		if _, err := h.replica.Proposals.Add(c); err != nil {
			h.c.Logger.Warn("failed to propose the revocation of expired leases; will retry", "leases", len(ids), "error", err)
		}
	}
}

// leaseRequest identifies a lease in a request to the leader.
type leaseRequest struct {
	Keyspace state.KeyspaceID `json:"keyspace"`
	Lease    lease.ID         `json:"lease"`
}

// revokePollInterval is the time between checks whether an expired lease has been revoked.
const revokeWait = 20 * time.Millisecond

// serveLease serves a lease request on the leader. As in etcd, the response to a keep-alive for an expired
// lease is delayed until the lease and its keys are deleted. If the leader changes first, the new leader
// responds.
func (h *Host) answerLease(ctx context.Context, kind string, r leaseRequest) (callAnswer, error) {
	for {
		a, err := h.answerLeaseNow(ctx, kind, r)
		if !errors.Is(err, lease.ErrExpired) {
			return a, err
		}
		select {
		case <-time.After(revokeWait):
		case <-ctx.Done():
			return callAnswer{}, ctx.Err()
		}
	}
}

func (h *Host) answerLeaseNow(ctx context.Context, kind string, r leaseRequest) (callAnswer, error) {
	if err := h.awaitClocks(ctx); err != nil {
		return callAnswer{}, err
	}
	k := h.machine.Load().FindID(r.Keyspace)
	if k == nil || !k.Ready() || k.Info().Frozen != 0 { // the target group of a move may already be expiring its leases
		return callAnswer{}, state.ErrKeyspaceNotFound
	}
	if kind == callRenew || kind == callRenewIn {
		ttl, err := k.Leases().Renew(r.Lease, h.leaseTime())
		return callAnswer{TTLMillis: ttl * 1000}, err
	}
	left, err := k.Leases().Remaining(r.Lease, h.leaseTime())
	return callAnswer{TTLMillis: left.Milliseconds()}, err
}

// awaitLeasePrimary returns once this member is authoritative for lease expiry. It starts with a linearizable
// read, because a deposed leader that does not know it yet must not renew leases. That read may have started
// before this member was elected, in which case the log may still hold a revocation from the previous leader,
// and the read is repeated. If this leader's disk is stalled, the read returns only when leadership is
// transferred, and the request has to go to the new leader.
func (h *Host) awaitClocks(ctx context.Context) error {
	for {
		changed := h.LeaderChanged()
		if !h.replica.Status().IsLeader() {
			return lease.ErrNotPrimary
		}
		if err := h.readBarrier(ctx, changed); errors.Is(err, errLeaderChanged) {
			continue
		} else if err != nil {
			return err
		}
		s := h.replica.Status()
		if !s.IsLeader() {
			return lease.ErrNotPrimary
		}
		if _, term := h.machine.Load().Applied(); term == s.Term {
			return nil
		}
	}
}

// RenewLease resets a lease to its full TTL, and returns the TTL.
func (h *Host) RenewLease(ctx context.Context, id lease.ID) (ttlSeconds int64, err error) {
	return h.renewLease(ctx, state.DefaultKeyspace, id)
}

// renewLease renews a lease in a keyspace. The leader, which ultimately serves all renewals, skips encoding
// the request.
func (h *Host) renewLease(ctx context.Context, in state.KeyspaceID, id lease.ID) (ttlSeconds int64, err error) {
	if h.replica.Status().IsLeader() {
		a, err := h.answerLease(ctx, callRenew, leaseRequest{in, id})
		if !errors.Is(err, lease.ErrNotPrimary) {
			return a.TTLMillis / 1000, err
		}
	}
	a, err := h.leaseCall(ctx, callRenew, callRenewIn, leaseRequest{in, id})
	return a.TTLMillis / 1000, err
}

// TryRenewLease renews a lease if that is possible without blocking, which is the case when this member is
// the leader and the only voter. ok reports whether the lease was renewed.
func (h *Host) RenewLeaseAtOnce(id lease.ID) (ttlSeconds int64, ok bool) {
	return h.renewLeaseAtOnce(h.machine.Load().Leases(), id)
}

func (h *Host) renewLeaseAtOnce(of *lease.Registry, id lease.ID) (ttlSeconds int64, ok bool) {
	if !h.CanReadNow() {
		return 0, false
	}
	ttl, err := of.Renew(id, h.leaseTime())
	return ttl, err == nil
}

// LeaseRemaining returns the remaining TTL of a lease.
func (h *Host) LeaseRemaining(ctx context.Context, id lease.ID) (time.Duration, error) {
	return h.leaseRemaining(ctx, state.DefaultKeyspace, id)
}

func (h *Host) leaseRemaining(ctx context.Context, in state.KeyspaceID, id lease.ID) (time.Duration, error) {
	a, err := h.leaseCall(ctx, callRemaining, callRemainingIn, leaseRequest{in, id})
	return time.Duration(a.TTLMillis) * time.Millisecond, err
}

// callLease sends a lease request to the leader. Older versions support only the requests for the default
// keyspace, whose body is just the lease ID.
func (h *Host) leaseCall(ctx context.Context, kind, kindIn string, r leaseRequest) (callAnswer, error) {
	var request any = r
	if r.Keyspace == state.DefaultKeyspace {
		request = r.Lease
	} else {
		kind = kindIn
	}
	body, err := json.Marshal(request)
	if err != nil {
		return callAnswer{}, err
	}
	return h.onLeader(ctx, kind, body)
}
