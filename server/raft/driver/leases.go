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
	// maxLeaseExpiriesPerSecond limits how many leases, or keys attached to them, expire per second, and
	// maxLeaseExpiriesPerEntry how many expire in one Raft entry. Writes wait while such an entry is applied.
	maxLeaseExpiriesPerSecond = 40_000
	maxLeaseExpiriesPerEntry  = 5_000
)

// expireLeases proposes the revocation of expired leases. The proposal carries the term, and has no effect if
// another member is the leader when it commits, because only the current leader's expiry times are valid.
func (d *Driver) expireLeases() {
	budget := min(maxLeaseExpiriesPerEntry, max(1, int(maxLeaseExpiriesPerSecond*d.cfg.TickInterval/time.Second)))
	now := d.leaseClockNow()
	first := d.leaderState.nextLeaseRegistryIndex
	for i := range d.leaderState.leaseRegistries {
		at := (first + i) % len(d.leaderState.leaseRegistries)
		if budget <= 0 {
			// The limit on lease expiries for this tick is reached, so resume with this keyspace on the next
			// tick.
			d.leaderState.nextLeaseRegistryIndex = at
			return
		}
		r := d.leaderState.leaseRegistries[at]
		if next, found := r.NextExpiryCheckTime(); !found || next.After(now) {
			continue
		}
		ids, keys := r.PollExpired(now, budget)
		if len(ids) == 0 {
			continue
		}
		budget -= keys
		d.cfg.Observer.ObserveExpiredLeases(r.keyspaceID, d.leaderState.leaderTerm, ids)
		c := state.NewLeaseExpireCommand(d.leaderState.leaderTerm, ids)
		c.Keyspace = r.keyspaceID
		// There is no need to wait for the result: if the proposal is lost, PollExpired returns the leases
		// again later.
		if _, err := d.raftGroup.Proposals.Add(c); err != nil {
			d.cfg.Logger.Warn("failed to propose the revocation of expired leases; will retry", "leases", len(ids), "error", err)
		}
	}
}

// leaseRequest identifies a lease in a request to the leader.
type leaseRequest struct {
	KeyspaceID state.KeyspaceID `json:"keyspace"`
	LeaseID    lease.ID         `json:"lease"`
}

// serveLeaseTTL returns the remaining TTL of a lease, on the leader.
func (d *Driver) serveLeaseTTL(ctx context.Context, r leaseRequest) (time.Duration, error) {
	if err := d.confirmLeadershipForLeases(ctx); err != nil {
		return 0, err
	}
	leases, err := d.runningLeases(r.KeyspaceID)
	if err != nil {
		return 0, err
	}
	return leases.RemainingTTL(r.LeaseID, d.leaseClockNow())
}

// runningLeases returns the leases of a keyspace, or an error if they do not count down in this group.
func (d *Driver) runningLeases(id state.KeyspaceID) (*lease.Registry, error) {
	k := d.stateMachine.Load().KeyspaceByID(id)
	// A keyspace that is frozen for a move counts as not found, because its leases may already be counting down
	// in the target group, where a renewal here would have no effect.
	if k == nil || !k.IsServable() || k.Stage() != state.StageLive {
		return nil, state.ErrKeyspaceNotFound
	}
	if k.Replication().IsFenced() {
		return nil, state.ErrFenced
	}
	return k.Leases(), nil
}

// confirmLeadershipForLeases returns once this member has confirmed that it is the leader and may renew leases, or
// returns lease.ErrNotPrimary. It performs a linearizable read, because a deposed leader that does not know
// it yet must not renew leases. It repeats the read until an entry of the current term is applied, because
// until then the log may still hold a revocation from the previous leader. If this leader's disk is stalled,
// the read returns only when leadership is transferred, and the request has to go to the new leader.
func (d *Driver) confirmLeadershipForLeases(ctx context.Context) error {
	for {
		changed := d.LeaderChanged()
		if !d.raftGroup.Status().IsLeader() {
			return lease.ErrNotPrimary
		}
		if err := d.readBarrier(ctx, changed); errors.Is(err, errLeaderChanged) {
			continue
		} else if err != nil {
			return err
		}
		s := d.raftGroup.Status()
		if !s.IsLeader() {
			return lease.ErrNotPrimary
		}
		if _, term := d.stateMachine.Load().AppliedIndexAndTerm(); term == s.Term {
			return nil
		}
	}
}

// LeaseRemaining returns the remaining TTL of a lease.
func (d *Driver) LeaseRemaining(ctx context.Context, id lease.ID) (time.Duration, error) {
	return d.leaseRemaining(ctx, state.DefaultKeyspace, id)
}

func (d *Driver) leaseRemaining(ctx context.Context, keyspace state.KeyspaceID, id lease.ID) (time.Duration, error) {
	a, err := d.forwardLeaseRequest(ctx, peerCallLeaseTTL, peerCallKeyspaceLeaseTTL, leaseRequest{keyspace, id})
	return time.Duration(a.LeaseTTLMillis) * time.Millisecond, err
}

// forwardLeaseRequest sends a lease request to the leader. For the default keyspace it uses the request type
// kind with only the lease ID as the body, which older versions understand. For other keyspaces it uses
// keyspaceKind.
func (d *Driver) forwardLeaseRequest(ctx context.Context, kind, keyspaceKind string, r leaseRequest) (peerCallResponse, error) {
	var request any = r
	if r.KeyspaceID == state.DefaultKeyspace {
		request = r.LeaseID
	} else {
		kind = keyspaceKind
	}
	body, err := json.Marshal(request)
	if err != nil {
		return peerCallResponse{}, err
	}
	return d.callLeader(ctx, kind, body)
}
