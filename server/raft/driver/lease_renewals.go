package driver

import (
	"context"
	"errors"
	"slices"
	"time"

	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/state"
)

const (
	// leaseRevokePollInterval is how often the renewal of an expired lease checks whether the lease has been revoked.
	leaseRevokePollInterval = 20 * time.Millisecond
	// ttlPending stands for the TTL of a lease whose renewal must wait for a commit.
	ttlPending = -1
)

// renewalBatch lists leases of one keyspace that are renewed after one quorum round.
type renewalBatch struct {
	KeyspaceID state.KeyspaceID `json:"keyspace"`
	LeaseIDs   []lease.ID       `json:"leases"`
}

func (b renewalBatch) pendingTTLs() []int64 {
	return slices.Repeat([]int64{ttlPending}, len(b.LeaseIDs))
}

// RenewLeases resets leases to their full TTLs, and returns these. The TTL of a lease that does not exist is 0.
func (d *Driver) RenewLeases(ctx context.Context, ids []lease.ID) (ttlSeconds []int64, err error) {
	return d.renewLeases(ctx, renewalBatch{state.DefaultKeyspace, ids})
}

func (d *Driver) renewLeases(ctx context.Context, b renewalBatch) (ttlSeconds []int64, err error) {
	if d.raftGroup.Status().IsLeader() {
		if ttlSeconds, err = d.serveRenewals(ctx, b); !errors.Is(err, lease.ErrNotPrimary) {
			return ttlSeconds, err
		}
	}
	return d.forwardRenewals(ctx, b)
}

// TryRenewLease renews a lease if that is possible without blocking, which is the case when this member is
// the leader and the only voter. ok reports whether the lease was renewed.
func (d *Driver) TryRenewLease(id lease.ID) (ttlSeconds int64, ok bool) {
	return d.tryRenewLease(d.stateMachine.Load().Leases(), id)
}

func (d *Driver) tryRenewLease(leases *lease.Registry, id lease.ID) (ttlSeconds int64, ok bool) {
	if !d.CanReadNow() {
		return 0, false
	}
	ttl, err := leases.Renew(id, d.leaseClockNow())
	return ttl, err == nil
}

// serveRenewals renews leases on the leader. As in etcd, the response for an expired lease is delayed until the lease
// and its keys are deleted. If the leader changes first, the new leader responds. The checkpoint of a lease is cleared
// before the response.
func (d *Driver) serveRenewals(ctx context.Context, b renewalBatch) (ttlSeconds []int64, err error) {
	ttlSeconds = b.pendingTTLs()
	for {
		if err := d.confirmLeadershipForLeases(ctx); err != nil {
			return nil, err
		}
		checkpointed, err := d.renewPending(b, ttlSeconds)
		switch {
		case err != nil:
		case len(checkpointed) > 0:
			err = d.clearLeaseCheckpoints(ctx, b.KeyspaceID, checkpointed)
		case slices.Contains(ttlSeconds, ttlPending):
			err = d.sleep(ctx, leaseRevokePollInterval)
		default:
			return ttlSeconds, nil
		}
		if err != nil {
			return nil, err
		}
	}
}

// serveSingleRenewal serves a follower of version 0.5 or earlier.
func (d *Driver) serveSingleRenewal(ctx context.Context, r leaseRequest) (time.Duration, error) {
	ttlSeconds, err := d.serveRenewals(ctx, renewalBatch{r.KeyspaceID, []lease.ID{r.LeaseID}})
	if err != nil {
		return 0, err
	}
	if ttlSeconds[0] == 0 {
		return 0, lease.ErrNotFound
	}
	return time.Duration(ttlSeconds[0]) * time.Second, nil
}

// serveSharedRenewals renews the leases of many clients on the leader. It waits for no commit, because one client's
// expired lease must not delay the others.
func (d *Driver) serveSharedRenewals(ctx context.Context, batches []renewalBatch) ([]renewalResult, error) {
	if err := d.confirmLeadershipForLeases(ctx); err != nil {
		return nil, err
	}
	results := make([]renewalResult, len(batches))
	for i, b := range batches {
		results[i].TTLSeconds = b.pendingTTLs()
		if _, err := d.renewPending(b, results[i].TTLSeconds); errors.Is(err, lease.ErrNotPrimary) {
			return nil, err
		} else if err != nil {
			results[i] = renewalResult{Error: errorTextForPeer(err)}
		}
	}
	return results, nil
}

// renewPending renews the leases whose TTL is ttlPending, and replaces that unless the lease has expired or has a
// checkpoint. The caller must have confirmed its leadership.
func (d *Driver) renewPending(b renewalBatch, ttlSeconds []int64) (checkpointed []lease.ID, err error) {
	leases, err := d.runningLeases(b.KeyspaceID)
	if err != nil {
		return nil, err
	}
	now := d.leaseClockNow()
	for i, id := range b.LeaseIDs {
		if ttlSeconds[i] != ttlPending {
			continue
		}
		switch ttl, err := leases.Renew(id, now); {
		case err == nil, errors.Is(err, lease.ErrNotFound):
			ttlSeconds[i] = ttl
		case errors.Is(err, lease.ErrCheckpointed):
			checkpointed = append(checkpointed, id)
		case !errors.Is(err, lease.ErrExpired):
			return nil, err
		}
	}
	return checkpointed, nil
}
