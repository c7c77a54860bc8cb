package lease

import (
	"cmp"
	"slices"
	"time"
)

// retryInterval is how long PollExpired waits before it reports an expired lease again, which gives the
// revocation time to commit.
const retryInterval = 3 * time.Second

const (
	// maxRequeuedPerCall limits how many renewed leases one PollExpired call repositions in the queue.
	maxRequeuedPerCall = 4096
	// maxTimersStartedPerCall limits the work of startPendingTimers to a few milliseconds.
	maxTimersStartedPerCall = 16384
)

// Promote makes this registry the primary and starts the expiry timers. Each lease gets its full TTL plus
// extend, because this member does not know when the previous primary last renewed it. The caller also sends
// Raft heartbeats and must not stall, so Promote starts only some timers and later PollExpired calls start
// the rest.
func (r *Registry) Promote(now time.Time, extend time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.primary, r.promotedAt, r.extension = true, now, max(extend, 0)
	r.promotions++
	clear(r.unstarted)
	r.queue, r.pendingTimers = expiryQueue{}, len(r.list)
	r.startPendingTimers(now)
}

// startPendingTimers starts a bounded number of the timers that have not started since Promote.
func (r *Registry) startPendingTimers(now time.Time) {
	for n := 0; r.pendingTimers > 0 && n < maxTimersStartedPerCall; n++ {
		r.pendingTimers--
		if e := r.list[r.pendingTimers]; !r.timerRunning(e) {
			r.startTimer(e, now)
		}
	}
}

// Demote stops all expiry timers.
func (r *Registry) Demote() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.primary = false
	clear(r.unstarted)
	r.queue, r.pendingTimers = expiryQueue{}, 0
}

// timerRunning reports whether the expiry timer of a lease is running. The caller must hold mu.
func (r *Registry) timerRunning(e *entry) bool { return r.primary && e.promotion == r.promotions }

// IsPrimary reports whether this registry tracks lease expiry, which is the case between Promote and Demote.
func (r *Registry) IsPrimary() bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.primary
}

// Renew extends a lease to expire one TTL from now. It returns ErrExpired if the lease has already expired.
func (r *Registry) Renew(id ID, now time.Time) (ttlSeconds int64, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e, err := r.lookupWithTimer(id, now)
	if err != nil {
		return 0, err
	}
	if e.remaining(now) == 0 {
		return 0, ErrExpired
	}
	// Never move a deadline earlier, which would cancel the extension granted by Promote. The queue is not
	// updated here; PollExpired repositions the lease when it reaches the front.
	if deadline := now.Add(e.ttl()); deadline.After(e.deadline) {
		e.deadline = deadline
	}
	r.observer.Renewed()
	return e.TTLSeconds, nil
}

// Remaining returns the time until a lease expires, or 0 if it has expired.
func (r *Registry) Remaining(id ID, now time.Time) (time.Duration, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e, err := r.lookupWithTimer(id, now)
	if err != nil {
		return 0, err
	}
	return e.remaining(now), nil
}

// ByExpiry returns all leases sorted by expiry time, with ties in grant order. A follower has no timers and
// sorts by ID; etcd's followers use an arbitrary order. Leases granted or revoked during the call may be
// missing.
func (r *Registry) ByExpiry(now time.Time) []ID {
	type leaseExpiry struct {
		id    ID
		at    time.Time
		order uint64
	}
	r.mu.RLock()
	all, primary := make([]leaseExpiry, 0, len(r.leases)), r.primary
	for id, e := range r.leases {
		d := leaseExpiry{id: id}
		if primary {
			d.at, d.order = e.deadline, e.order
			if !r.timerRunning(e) {
				d.at = r.firstDeadline(e, now)
			}
		}
		all = append(all, d)
		if len(all)%1000 == 0 { // yield the lock to waiting writers
			r.mu.RUnlock()
			r.mu.RLock()
		}
	}
	r.mu.RUnlock()
	slices.SortFunc(all, func(a, b leaseExpiry) int {
		return cmp.Or(a.at.Compare(b.at), cmp.Compare(a.order, b.order), cmp.Compare(a.id, b.id))
	})
	ids := make([]ID, len(all))
	for i, d := range all {
		ids[i] = d.id
	}
	return ids
}

// remaining returns the time until the lease expires, or 0 if it has expired. A lease that PollExpired has
// reported stays expired even if the clock goes backward, because its revocation may be in flight.
func (e *entry) remaining(now time.Time) time.Duration {
	if e.reported {
		return 0
	}
	return max(e.deadline.Sub(now), 0)
}

// lookupWithTimer returns a lease, starting its timer if necessary.
func (r *Registry) lookupWithTimer(id ID, now time.Time) (*entry, error) {
	if !r.primary {
		return nil, ErrNotPrimary
	}
	e, ok := r.leases[id]
	if !ok {
		return nil, ErrNotFound
	}
	if !r.timerRunning(e) {
		r.startTimer(e, now)
	}
	return e, nil
}

func (r *Registry) startTimer(e *entry, now time.Time) {
	e.deadline = r.firstDeadline(e, now)
	e.checkAt, e.reported, e.promotion = e.deadline, false, r.promotions
	delete(r.unstarted, e.ID)
	r.queue.push(e)
}

// firstDeadline returns the deadline for a lease whose timer has not started yet.
func (r *Registry) firstDeadline(e *entry, now time.Time) time.Time {
	if _, granted := r.unstarted[e.ID]; granted {
		return now.Add(e.ttl())
	}
	return r.promotedAt.Add(e.ttl() + r.extension)
}

// PollExpired returns expired leases in order of expiry. Each lease costs the number of its keys, and at
// least 1; PollExpired stops once the total cost, returned in keys, reaches limit. A lease that is not
// revoked is reported again after retryInterval. PollExpired also starts the timers of leases granted since
// the last call.
//
// It returns nothing if another call holds the lock, because its caller also sends Raft heartbeats and must
// not block.
func (r *Registry) Expired(now time.Time, limit int) (ids []ID, keys int) {
	if !r.mu.TryLock() {
		return nil, 0
	}
	defer r.mu.Unlock()
	if !r.primary {
		return nil, 0
	}
	for _, e := range r.unstarted {
		r.startTimer(e, now)
	}
	r.startPendingTimers(now)
	var expired []*entry
	for requeued := 0; keys < limit && requeued < maxRequeuedPerCall; {
		e := r.queue.first()
		if e == nil || now.Before(e.checkAt) {
			break
		}
		if !e.reported && now.Before(e.deadline) {
			e.checkAt = e.deadline
			r.queue.fix(e)
			requeued++
			continue
		}
		e.checkAt, e.reported = now.Add(retryInterval), true
		r.queue.fix(e)
		expired = append(expired, e)
		keys += max(1, len(e.keys))
	}
	// Previously reported leases leave the queue in retry order, so sort the result by deadline.
	slices.SortFunc(expired, func(a, b *entry) int {
		return cmp.Or(a.deadline.Compare(b.deadline), cmp.Compare(a.ID, b.ID))
	})
	ids = make([]ID, len(expired))
	for i, e := range expired {
		ids[i] = e.ID
	}
	return ids, keys
}

// NextExpiry returns when PollExpired should be called next. The time is in the past if some timer has not
// started. It returns false if there are no leases, if the registry is not the primary, or, like PollExpired,
// if another call holds the lock.
func (r *Registry) NextExpiry() (time.Time, bool) {
	if !r.mu.TryRLock() {
		return time.Time{}, false
	}
	defer r.mu.RUnlock()
	if len(r.unstarted) > 0 || r.pendingTimers > 0 {
		return r.promotedAt, true
	}
	if e := r.queue.first(); e != nil {
		return e.checkAt, true
	}
	return time.Time{}, false
}
