package driver

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"metastore.io/metastore/server/store/lease"
)

const (
	// maxSharedRenewalCalls limits a follower's concurrent calls. With only one, a dead connection would hold up the
	// renewals of all clients.
	maxSharedRenewalCalls = 4
	// maxLeasesPerCall keeps a call and its response below the transport's limit of 1 MiB.
	maxLeasesPerCall = 8192
	// maxSingleRenewalCalls limits a follower's concurrent calls to a leader that knows no batches. Each needs a
	// connection, and many more TLS handshakes at once would delay the heartbeats.
	maxSingleRenewalCalls = 128
)

// renewalResult is the leader's response to a renewalBatch. Error is like that of a peerCallResponse.
type renewalResult struct {
	Error      string  `json:"error,omitempty"`
	TTLSeconds []int64 `json:"ttls,omitempty"`
}

// renewalForwarder sends all renewals that are waiting on a follower to the leader in one call.
type renewalForwarder struct {
	// singleCallSemaphore has maxSingleRenewalCalls slots.
	singleCallSemaphore chan struct{}

	mu    sync.Mutex
	queue []*renewalWaiter
	// callerCount is the number of goroutines that run callLeaderForQueuedRenewals.
	callerCount int
}

// renewalWaiter is a queued batch. ttlSeconds and err are valid once doneCh is closed.
type renewalWaiter struct {
	ctx        context.Context
	batch      renewalBatch
	doneCh     chan struct{}
	ttlSeconds []int64
	err        error
}

// forwardRenewals has the leader renew a batch. The leases that the shared call leaves pending get a call of their own.
func (d *Driver) forwardRenewals(ctx context.Context, b renewalBatch) (ttlSeconds []int64, err error) {
	ttlSeconds, err = d.shareRenewalCall(ctx, b)
	if err == nil && slices.Contains(ttlSeconds, ttlPending) {
		err = d.forwardPendingRenewals(ctx, b, ttlSeconds)
	}
	if errors.Is(err, errRejectedByPeer) {
		return d.forwardSingleRenewals(ctx, b)
	}
	return ttlSeconds, err
}

func (d *Driver) shareRenewalCall(ctx context.Context, b renewalBatch) (ttlSeconds []int64, err error) {
	ctx, cancel := d.withRequestTimeout(ctx)
	defer cancel()
	w := &renewalWaiter{ctx: ctx, batch: b, doneCh: make(chan struct{})}
	if needsCaller := d.renewalForwarder.add(w); needsCaller {
		go d.callLeaderForQueuedRenewals() // It returns as soon as the driver stops.
	}
	select {
	case <-w.doneCh:
		return w.ttlSeconds, w.err
	case <-ctx.Done():
		return nil, d.timeoutError()
	}
}

func (d *Driver) callLeaderForQueuedRenewals() {
	for waiters := d.renewalForwarder.take(); len(waiters) > 0; waiters = d.renewalForwarder.take() {
		results, err := d.callLeaderForWaiters(waiters)
		for i, w := range waiters {
			if w.err = err; err == nil {
				w.ttlSeconds = results[i].TTLSeconds
				w.err = errorFromPeer(results[i].Error)
			}
			close(w.doneCh)
		}
	}
}

// callLeaderForWaiters makes one call, and cancels it when the last of its waiters has given up.
func (d *Driver) callLeaderForWaiters(waiters []*renewalWaiter) ([]renewalResult, error) {
	ctx, cancel := context.WithCancel(d.ctx)
	defer cancel()
	var gone atomic.Int64
	batches := make([]renewalBatch, len(waiters))
	for i, w := range waiters {
		batches[i] = w.batch
		defer context.AfterFunc(w.ctx, func() {
			if gone.Add(1) == int64(len(waiters)) {
				cancel()
			}
		})()
	}
	return d.callLeaderForRenewals(ctx, peerCallSharedRenewals, batches)
}

// forwardPendingRenewals replaces each ttlPending in ttlSeconds.
func (d *Driver) forwardPendingRenewals(ctx context.Context, b renewalBatch, ttlSeconds []int64) error {
	pending := renewalBatch{KeyspaceID: b.KeyspaceID}
	var positions []int
	for i, ttl := range ttlSeconds {
		if ttl == ttlPending {
			pending.LeaseIDs = append(pending.LeaseIDs, b.LeaseIDs[i])
			positions = append(positions, i)
		}
	}
	results, err := d.callLeaderForRenewals(ctx, peerCallRenewals, []renewalBatch{pending})
	if err != nil {
		return err
	}
	for i, ttl := range results[0].TTLSeconds {
		ttlSeconds[positions[i]] = ttl
	}
	return nil
}

func (d *Driver) callLeaderForRenewals(ctx context.Context, kind string, batches []renewalBatch) ([]renewalResult, error) {
	body, err := json.Marshal(batches)
	if err != nil {
		return nil, err
	}
	resp, err := d.callLeader(ctx, kind, body)
	if err != nil {
		return nil, err
	}
	isComplete := func(b renewalBatch, r renewalResult) bool {
		return r.Error != "" || len(r.TTLSeconds) == len(b.LeaseIDs)
	}
	if !slices.EqualFunc(batches, resp.Renewals, isComplete) {
		return nil, fmt.Errorf("the leader's response to %s does not have a TTL for each lease", kind)
	}
	return resp.Renewals, nil
}

// forwardSingleRenewals renews a batch on a leader of version 0.5 or earlier.
func (d *Driver) forwardSingleRenewals(ctx context.Context, b renewalBatch) (ttlSeconds []int64, err error) {
	ttlSeconds = make([]int64, len(b.LeaseIDs))
	semaphore := d.renewalForwarder.singleCallSemaphore
	calls, ctx := errgroup.WithContext(ctx)
	for i, id := range b.LeaseIDs {
		select {
		case semaphore <- struct{}{}:
		case <-ctx.Done():
			return nil, cmp.Or(calls.Wait(), context.Cause(ctx))
		}
		calls.Go(func() error {
			defer func() { <-semaphore }()
			resp, err := d.forwardLeaseRequest(ctx, peerCallLeaseRenew, peerCallKeyspaceLeaseRenew, leaseRequest{b.KeyspaceID, id})
			ttlSeconds[i] = resp.LeaseTTLMillis / 1000
			if errors.Is(err, lease.ErrNotFound) {
				return nil
			}
			return err
		})
	}
	return ttlSeconds, calls.Wait()
}

// add queues a waiter, and reports whether the caller must start a goroutine that calls take.
func (f *renewalForwarder) add(w *renewalWaiter) (needsCaller bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.queue = append(f.queue, w)
	if f.callerCount == maxSharedRenewalCalls {
		return false
	}
	f.callerCount++
	return true
}

// take returns the waiters for the next call. If there are none, the calling goroutine must exit.
func (f *renewalForwarder) take() (waiters []*renewalWaiter) {
	f.mu.Lock()
	defer f.mu.Unlock()
	taken := 0
	leaseCount := 0
	for _, w := range f.queue {
		if len(waiters) > 0 && leaseCount+len(w.batch.LeaseIDs) > maxLeasesPerCall {
			break
		}
		taken++
		if w.ctx.Err() == nil {
			waiters = append(waiters, w)
			leaseCount += len(w.batch.LeaseIDs)
		}
	}
	f.queue = slices.Delete(f.queue, 0, taken)
	if len(waiters) == 0 {
		f.callerCount--
	}
	return waiters
}
