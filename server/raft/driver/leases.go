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
	maxExpiriesPerSecond = 40_000
	maxExpiriesPerEntry  = 5_000
)

// expireLeases proposes the revocation of expired leases. The proposal carries the term, and has no effect if
// another member is the leader when it commits, because only the current leader's expiry times are valid.
func (d *Driver) expireLeases() {
	budget := min(maxExpiriesPerEntry, max(1, int(maxExpiriesPerSecond*d.cfg.TickInterval/time.Second)))
	now, first := d.leaseTime(), d.leader.nextLeases
	for i := range d.leader.leases {
		at := (first + i) % len(d.leader.leases)
		if budget <= 0 {
			d.leader.nextLeases = at // resume here on the next tick
			return
		}
		r := d.leader.leases[at]
		if next, found := r.NextExpiry(); !found || next.After(now) {
			continue
		}
		ids, keys := r.Expired(now, budget)
		if len(ids) == 0 {
			continue
		}
		budget -= keys
		d.cfg.Observer.LeasesExpired(r.keyspace, d.leader.term, ids)
		c := state.LeaseExpire(d.leader.term, ids)
		c.Keyspace = r.keyspace
		// The result is not needed: Expired returns the leases again if they still exist.
		if _, err := d.replica.Proposals.Add(c); err != nil {
			d.cfg.Logger.Warn("failed to propose the revocation of expired leases; will retry", "leases", len(ids), "error", err)
		}
	}
}

// leaseRequest identifies a lease in a request to the leader.
type leaseRequest struct {
	Keyspace state.KeyspaceID `json:"keyspace"`
	Lease    lease.ID         `json:"lease"`
}

// revokePollInterval is the time between checks whether an expired lease has been revoked.
const revokePollInterval = 20 * time.Millisecond

// serveLease serves a lease request on the leader. As in etcd, the response to a keep-alive for an expired
// lease is delayed until the lease and its keys are deleted. If the leader changes first, the new leader
// responds.
func (d *Driver) serveLease(ctx context.Context, kind string, r leaseRequest) (callResponse, error) {
	for {
		a, err := d.tryServeLease(ctx, kind, r)
		if !errors.Is(err, lease.ErrExpired) {
			return a, err
		}
		select {
		case <-time.After(revokePollInterval):
		case <-ctx.Done():
			return callResponse{}, ctx.Err()
		}
	}
}

func (d *Driver) tryServeLease(ctx context.Context, kind string, r leaseRequest) (callResponse, error) {
	if err := d.awaitLeasePrimary(ctx); err != nil {
		return callResponse{}, err
	}
	k := d.machine.Load().FindID(r.Keyspace)
	if k == nil || !k.Ready() || k.Info().FrozenFor != 0 { // the target group of a move may already be expiring its leases
		return callResponse{}, state.ErrKeyspaceNotFound
	}
	if kind == callLeaseRenew || kind == callKeyspaceLeaseRenew {
		ttl, err := k.Leases().Renew(r.Lease, d.leaseTime())
		return callResponse{TTLMillis: ttl * 1000}, err
	}
	remaining, err := k.Leases().Remaining(r.Lease, d.leaseTime())
	return callResponse{TTLMillis: remaining.Milliseconds()}, err
}

// awaitLeasePrimary returns once this member is authoritative for lease expiry. It starts with a linearizable
// read, because a deposed leader that does not know it yet must not renew leases. That read may have started
// before this member was elected, in which case the log may still hold a revocation from the previous leader,
// and the read is repeated. If this leader's disk is stalled, the read returns only when leadership is
// transferred, and the request has to go to the new leader.
func (d *Driver) awaitLeasePrimary(ctx context.Context) error {
	for {
		changed := d.LeaderChanged()
		if !d.replica.Status().IsLeader() {
			return lease.ErrNotPrimary
		}
		if err := d.readBarrier(ctx, changed); errors.Is(err, errLeaderChanged) {
			continue
		} else if err != nil {
			return err
		}
		s := d.replica.Status()
		if !s.IsLeader() {
			return lease.ErrNotPrimary
		}
		if _, term := d.machine.Load().Applied(); term == s.Term {
			return nil
		}
	}
}

// RenewLease resets a lease to its full TTL, and returns the TTL.
func (d *Driver) RenewLease(ctx context.Context, id lease.ID) (ttlSeconds int64, err error) {
	return d.renewLease(ctx, state.DefaultKeyspace, id)
}

// renewLease renews a lease in a keyspace. The leader, which ultimately serves all renewals, skips encoding
// the request.
func (d *Driver) renewLease(ctx context.Context, keyspace state.KeyspaceID, id lease.ID) (ttlSeconds int64, err error) {
	if d.replica.Status().IsLeader() {
		a, err := d.serveLease(ctx, callLeaseRenew, leaseRequest{keyspace, id})
		if !errors.Is(err, lease.ErrNotPrimary) {
			return a.TTLMillis / 1000, err
		}
	}
	a, err := d.callLease(ctx, callLeaseRenew, callKeyspaceLeaseRenew, leaseRequest{keyspace, id})
	return a.TTLMillis / 1000, err
}

// TryRenewLease renews a lease if that is possible without blocking, which is the case when this member is
// the leader and the only voter. ok reports whether the lease was renewed.
func (d *Driver) TryRenewLease(id lease.ID) (ttlSeconds int64, ok bool) {
	return d.tryRenewLease(d.machine.Load().Leases(), id)
}

func (d *Driver) tryRenewLease(leases *lease.Registry, id lease.ID) (ttlSeconds int64, ok bool) {
	if !d.CanReadNow() {
		return 0, false
	}
	ttl, err := leases.Renew(id, d.leaseTime())
	return ttl, err == nil
}

// LeaseRemaining returns the remaining TTL of a lease.
func (d *Driver) LeaseRemaining(ctx context.Context, id lease.ID) (time.Duration, error) {
	return d.leaseRemaining(ctx, state.DefaultKeyspace, id)
}

func (d *Driver) leaseRemaining(ctx context.Context, keyspace state.KeyspaceID, id lease.ID) (time.Duration, error) {
	a, err := d.callLease(ctx, callLeaseTTL, callKeyspaceLeaseTTL, leaseRequest{keyspace, id})
	return time.Duration(a.TTLMillis) * time.Millisecond, err
}

// callLease sends a lease request to the leader. Older versions support only the requests for the default
// keyspace, whose body is just the lease ID.
func (d *Driver) callLease(ctx context.Context, kind, keyspaceKind string, r leaseRequest) (callResponse, error) {
	var request any = r
	if r.Keyspace == state.DefaultKeyspace {
		request = r.Lease
	} else {
		kind = keyspaceKind
	}
	body, err := json.Marshal(request)
	if err != nil {
		return callResponse{}, err
	}
	return d.callLeader(ctx, kind, body)
}
