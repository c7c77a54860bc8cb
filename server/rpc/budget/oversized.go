package budget

import (
	"context"
	"errors"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// An oversized response is one that exceeds an eighth of the budget, such as a page of 10,000 pods on a small
// member. A Budget admits one such response at a time in addition to its limit, from the moment it outgrows
// the budget until it has been sent. Other responses continue meanwhile. A complete response that fits into the
// budget after all moves back into it, so that the next one need not wait until it has been sent.
//
// An RPC that has to queue discards what it has read, and reads it again when it is admitted. If it kept that
// memory instead, two or three queued RPCs would exhaust the budget.

// defaultOversizedSendTimeout is the default for Budget.OversizedSendTimeout. It is long, so that clients on a
// slow network do not abort each other's lists, but shorter than the time that the next RPC waits in the queue.
const defaultOversizedSendTimeout = 25 * time.Second

// errQueued aborts a read whose response is oversized and has not been admitted yet.
var errQueued = errors.New("budget: queued behind another oversized response")

// oversizedResponse is an element of Budget.oversizedQueue.
type oversizedResponse struct {
	keyspaceID uint32
	// admittedCh is closed when the response reaches the head of the queue.
	admittedCh chan struct{}
	// abort terminates the RPC, which releases its reservation.
	abort func()
	// sendTimer enforces Budget.OversizedSendTimeout. It is nil until the response is complete. Budget.mu
	// guards it.
	sendTimer *time.Timer
}

// ReadOversized builds a response of up to maxBytes, which may exceed the budget. It calls read with a function
// to use in place of Grow. If that function fails, read must discard its result and return the error; it may
// then be called a second time.
//
// abort is called from another goroutine if the client reads an oversized response so slowly that it blocks
// others. It must cause the reservation to be released.
func (d *Reservation) ReadOversized(maxBytes int64, abort func(), read func(grow func(sizeBytes int) error) error) error {
	if maxBytes <= d.budget.MaxReservationBytes() {
		return read(d.Grow)
	}
	grow := func(sizeBytes int) error {
		// The threshold is well below MaxReservationBytes, so that an RPC reaches it even while many others
		// hold memory and wait for largeResponsePermit.
		if d.oversized == nil && d.requestedBytes+int64(sizeBytes) <= d.budget.limitBytes/8 {
			return d.Grow(sizeBytes)
		}
		if err := d.addRequestedBytes(maxBytes, sizeBytes); err != nil {
			return err
		}
		// No memory is set aside for an oversized response. The key index or the memory engine may be using it.
		if limit := d.budget.MaxReservationBytes(); d.requestedBytes > limit && d.budget.isHeapExhausted() {
			return errResponseTooLarge(d.requestedBytes, limit)
		}
		if d.oversized == nil {
			d.Release()
			if !d.enqueueOversized(abort) {
				return errQueued
			}
		}
		return d.pauseLongRead()
	}
	if err := read(grow); !errors.Is(err, errQueued) {
		return err
	}
	select {
	case <-d.oversized.admittedCh:
	case <-time.After(queuedWaitFactor * d.budget.WaitTimeout):
		return rpctypes.ErrGRPCRequestTooManyRequests
	case <-d.ctx.Done():
		return context.Cause(d.ctx)
	}
	d.requestedBytes = 0
	d.pacer = nil
	return read(grow)
}

// enqueueOversized adds d to the queue of oversized responses, and reports whether d is admitted immediately.
func (d *Reservation) enqueueOversized(abort func()) (admitted bool) {
	b := d.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	d.needsRelease = true
	d.oversized = &oversizedResponse{keyspaceID: d.keyspaceID, admittedCh: make(chan struct{}), abort: abort}
	b.oversizedQueue = append(b.oversizedQueue, d.oversized)
	return len(b.oversizedQueue) == 1
}

// armSendTimeout aborts the admitted response r at the first multiple of OversizedSendTimeout at which others
// are queued. The transport's own timeout is not enough, because a client can avoid it by reading a few bytes
// at a time. The caller holds mu.
func (b *Budget) armSendTimeout(r *oversizedResponse) {
	r.sendTimer = time.AfterFunc(b.OversizedSendTimeout, func() {
		b.mu.Lock()
		unsent := slices.Contains(b.oversizedQueue, r)
		othersQueued := len(b.oversizedQueue) > 1
		if unsent && !othersQueued {
			b.armSendTimeout(r)
		}
		b.mu.Unlock()
		if unsent && othersQueued {
			r.abort()
		}
	})
}

// dequeueOversized removes r from the queue. If r was admitted, the next response is admitted. Keyspaces take
// turns: the other responses of r's keyspace first move to the end of the queue. The caller holds mu.
func (b *Budget) dequeueOversized(r *oversizedResponse) {
	i := slices.Index(b.oversizedQueue, r)
	b.oversizedQueue = slices.Delete(b.oversizedQueue, i, i+1)
	if r.sendTimer != nil {
		r.sendTimer.Stop()
	}
	if i > 0 || len(b.oversizedQueue) == 0 {
		return
	}
	var others, same []*oversizedResponse
	for _, queued := range b.oversizedQueue {
		if queued.keyspaceID == r.keyspaceID {
			same = append(same, queued)
		} else {
			others = append(others, queued)
		}
	}
	b.oversizedQueue = append(others, same...)
	close(b.oversizedQueue[0].admittedCh)
}
