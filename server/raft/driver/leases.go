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
	// expireRate is how many leases, or keys of leases, may expire in a second, and expireBatch how
	// many in one log entry. Writes wait until such an entry is applied.
	expireRate  = 40_000
	expireBatch = 5_000
)

// expireLeases proposes to revoke expired leases. The proposal carries the term: if
// another member leads by the time it is committed, it has no effect, since that leader's
// clocks count.
func (h *Host) expireLeases() {
	due := min(expireBatch, max(1, int(expireRate*h.c.TickInterval/time.Second)))
	now, first := h.leaseTime(), h.leader.nextLeases
	for i := range h.leader.leases {
		at := (first + i) % len(h.leader.leases)
		if due <= 0 {
			h.leader.nextLeases = at // the next tick goes on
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
		// Nobody waits for the result: Expired returns the leases again if they remain.
		if _, err := h.replica.Proposals.Add(c); err != nil {
			h.c.Logger.Warn("expired leases could not be revoked yet; this is tried again", "leases", len(ids), "error", err)
		}
	}
}

// leaseRequest names a lease to the leader.
type leaseRequest struct {
	Keyspace state.KeyspaceID `json:"keyspace"`
	Lease    lease.ID         `json:"lease"`
}

// revokeWait is the time between two looks at a lease that has expired.
const revokeWait = 20 * time.Millisecond

// answerLease runs on the leader. A client that wants to renew an expired lease gets its answer, as in
// etcd, when the lease and its keys are gone. If another leader comes first, that one answers.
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
	if k == nil || !k.Ready() || k.Info().Frozen != 0 { // the clocks of its new place may run already
		return callAnswer{}, state.ErrKeyspaceNotFound
	}
	if kind == callRenew || kind == callRenewIn {
		ttl, err := k.Leases().Renew(r.Lease, h.leaseTime())
		return callAnswer{TTLMillis: ttl * 1000}, err
	}
	left, err := k.Leases().Remaining(r.Lease, h.leaseTime())
	return callAnswer{TTLMillis: left.Milliseconds()}, err
}

// awaitClocks returns once this member's clocks decide about leases. It begins with a
// linearizable read, since a leader that was replaced and does not know it must not renew leases.
// Such a read may have begun before this member was elected. Then the log may still have a
// revocation of the last leader, and the read is repeated. If this leader's disk hangs, the read
// ends only when it hands over. Then the next leader has to be asked.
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

// RenewLease gives a lease its full TTL again, and returns the TTL.
func (h *Host) RenewLease(ctx context.Context, id lease.ID) (ttlSeconds int64, err error) {
	return h.renewLease(ctx, state.DefaultKeyspace, id)
}

// renewLease skips the encoding on the leader, which answers all renewals in the end.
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

// RenewLeaseAtOnce renews a lease if it need not wait: when this member is the leader
// and the only voter. ok tells whether the lease was renewed.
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

// LeaseRemaining is the time that a lease has left.
func (h *Host) LeaseRemaining(ctx context.Context, id lease.ID) (time.Duration, error) {
	return h.leaseRemaining(ctx, state.DefaultKeyspace, id)
}

func (h *Host) leaseRemaining(ctx context.Context, in state.KeyspaceID, id lease.ID) (time.Duration, error) {
	a, err := h.leaseCall(ctx, callRemaining, callRemainingIn, leaseRequest{in, id})
	return time.Duration(a.TTLMillis) * time.Millisecond, err
}

// leaseCall asks the leader. Members of older versions only know the calls for the
// default keyspace, whose body is just the lease.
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
