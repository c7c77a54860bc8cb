package service

import (
	"context"
	"sync"
	"sync/atomic"

	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/lease"
)

// maxQueuedRenewals limits how many leases a stream renews in one round trip.
const maxQueuedRenewals = 4096

// renewalQueue passes lease IDs from the goroutine that receives a stream's requests to the one that responds. Unlike
// a buffered channel, it takes no memory while it is empty.
type renewalQueue struct {
	// addedCh and takenCh hold a signal after each add and take.
	addedCh, takenCh chan struct{}
	// unanswered counts the IDs between add and markAnswered.
	unanswered atomic.Int64

	mu  sync.Mutex
	ids []lease.ID
}

func newRenewalQueue() *renewalQueue {
	return &renewalQueue{addedCh: make(chan struct{}, 1), takenCh: make(chan struct{}, 1)}
}

// add blocks while the queue is full.
func (q *renewalQueue) add(ctx context.Context, id lease.ID) error {
	q.unanswered.Add(1)
	for !q.tryAdd(id) {
		select {
		case <-q.takenCh:
		case <-ctx.Done():
			return rpcerr.FromContext(ctx)
		}
	}
	signal(q.addedCh)
	return nil
}

func (q *renewalQueue) tryAdd(id lease.ID) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.ids) == maxQueuedRenewals {
		return false
	}
	q.ids = append(q.ids, id)
	return true
}

// take removes and returns all IDs.
func (q *renewalQueue) take() []lease.ID {
	q.mu.Lock()
	defer q.mu.Unlock()
	ids := q.ids
	q.ids = nil
	signal(q.takenCh)
	return ids
}

func (q *renewalQueue) markAnswered(count int) { q.unanswered.Add(-int64(count)) }

func (q *renewalQueue) isIdle() bool { return q.unanswered.Load() == 0 }

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default: // A signal is already pending.
	}
}
