package lease

import (
	"cmp"
	"slices"
	"time"
)

// revokeRetryInterval is how long PollExpired waits before it reports an expired lease again, which gives the
// revocation time to commit.
const revokeRetryInterval = 3 * time.Second

const (
	// maxLeasesRequeuedPerCall limits how many renewed leases one PollExpired call moves to their new
	// position in the expiry queue.
	maxLeasesRequeuedPerCall = 4096
	// maxTimersStartedPerCall limits how many lease expiry timers one startPendingTimers call starts, so that
	// the call takes only a few milliseconds.
	maxTimersStartedPerCall = 16384
)

// Promote makes this registry the primary, the one that expires leases, and starts the expiry timers. Each
// lease gets extend plus its checkpoint or, without one, its full TTL, because this member does not know when
// the previous leader last renewed it. The calling goroutine also sends Raft heartbeats and must not stall, so
// Promote starts only some timers and later PollExpired calls start the rest.
func (r *Registry) Promote(now time.Time, extend time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.isPrimary = true
	r.promotedAt = now
	r.promotionTTLExtension = max(extend, 0)
	r.promotionCount++
	r.checkpoints.roundStartedAt = now
	r.checkpoints.unvisitedCount = 0
	clear(r.leasesAwaitingTimer)
	r.expiryQueue = expiryQueue{}
	r.pendingTimerCount = len(r.leaseList)
	r.startPendingTimers(now)
}

// startPendingTimers starts up to maxTimersStartedPerCall of the lease expiry timers that Promote left
// unstarted.
func (r *Registry) startPendingTimers(now time.Time) {
	for n := 0; r.pendingTimerCount > 0 && n < maxTimersStartedPerCall; n++ {
		r.pendingTimerCount--
		if e := r.leaseList[r.pendingTimerCount]; !r.isTimerRunning(e) {
			r.startTimer(e, now)
		}
	}
}

// Demote stops all expiry timers.
func (r *Registry) Demote() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.isPrimary = false
	clear(r.leasesAwaitingTimer)
	r.expiryQueue = expiryQueue{}
	r.pendingTimerCount = 0
}

// isTimerRunning reports whether the expiry timer of a lease is running. The caller must hold mu.
func (r *Registry) isTimerRunning(e *leaseEntry) bool {
	return r.isPrimary && e.promotionCountAtTimerStart == r.promotionCount
}

// IsPrimary reports whether this registry tracks lease expiry, which is the case between Promote and Demote.
func (r *Registry) IsPrimary() bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.isPrimary
}

// Renew extends a lease to expire one TTL from now. It returns ErrExpired if the lease has already expired,
// and ErrCheckpointed if the renewal must not be acknowledged yet.
func (r *Registry) Renew(id ID, now time.Time) (ttlSeconds int64, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e, err := r.lookupAndStartTimer(id, now)
	if err != nil {
		return 0, err
	}
	if e.remainingTTL(now) == 0 {
		return 0, ErrExpired
	}
	e.extendDeadline(now.Add(e.ttl())) // first, so that the lease does not expire while its checkpoint is cleared
	if e.RemainingTTLSeconds > 0 || r.checkpoints.inFlight[id] != nil {
		return 0, ErrCheckpointed
	}
	r.observer.Renewed()
	return e.TTLSeconds, nil
}

// extendDeadline never moves a deadline earlier, because that would cancel the TTL extension granted by Promote.
// The expiry queue is not updated here; PollExpired repositions the lease when it reaches the front.
func (e *leaseEntry) extendDeadline(to time.Time) {
	if to.After(e.deadline) {
		e.deadline = to
	}
}

// RemainingTTL returns the time until a lease expires, or 0 if it has expired.
func (r *Registry) RemainingTTL(id ID, now time.Time) (time.Duration, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e, err := r.lookupAndStartTimer(id, now)
	if err != nil {
		return 0, err
	}
	return e.remainingTTL(now), nil
}

// IDsSortedByExpiry returns all leases sorted by expiry time, with ties in grant order. A follower has no timers and
// sorts by ID; etcd's followers use an arbitrary order. Leases granted or revoked during the call may be
// missing.
func (r *Registry) IDsSortedByExpiry(now time.Time) []ID {
	type leaseExpiry struct {
		id    ID
		at    time.Time
		order uint64
	}
	r.mu.RLock()
	all := make([]leaseExpiry, 0, len(r.leasesByID))
	primary := r.isPrimary
	for id, e := range r.leasesByID {
		d := leaseExpiry{id: id}
		if primary {
			d.at = e.deadline
			d.order = e.grantSeq
			if !r.isTimerRunning(e) {
				d.at = r.initialDeadline(e, now)
			}
		}
		all = append(all, d)
		if len(all)%1000 == 0 { // release the lock briefly, so that waiting writers can proceed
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

// remainingTTL returns the time until the lease expires, or 0 if it has expired. A lease that PollExpired has
// reported stays expired even if the clock goes backward, because its revocation may be in flight.
func (e *leaseEntry) remainingTTL(now time.Time) time.Duration {
	if e.reportedExpired {
		return 0
	}
	return max(e.deadline.Sub(now), 0)
}

// lookupAndStartTimer returns the lease with the given ID, and starts its expiry timer if that is not running
// yet.
func (r *Registry) lookupAndStartTimer(id ID, now time.Time) (*leaseEntry, error) {
	if !r.isPrimary {
		return nil, ErrNotPrimary
	}
	e, ok := r.leasesByID[id]
	if !ok {
		return nil, ErrNotFound
	}
	if !r.isTimerRunning(e) {
		r.startTimer(e, now)
	}
	return e, nil
}

func (r *Registry) startTimer(e *leaseEntry, now time.Time) {
	e.deadline = r.initialDeadline(e, now)
	e.nextCheckAt = e.deadline
	e.reportedExpired = false
	e.promotionCountAtTimerStart = r.promotionCount
	delete(r.leasesAwaitingTimer, e.ID)
	r.expiryQueue.push(e)
}

// initialDeadline returns the deadline for a lease whose timer has not started yet.
func (r *Registry) initialDeadline(e *leaseEntry, now time.Time) time.Time {
	if _, granted := r.leasesAwaitingTimer[e.ID]; granted {
		return now.Add(e.ttl())
	}
	seconds := min(cmp.Or(e.RemainingTTLSeconds, e.TTLSeconds), MaxTTLSeconds)
	return r.promotedAt.Add(time.Duration(seconds)*time.Second + r.promotionTTLExtension)
}

// PollExpired returns expired leases in order of expiry, and the total number of their attached keys. It
// stops once that total reaches limit; a lease without keys counts as one key. A lease that is not revoked is
// returned again after revokeRetryInterval.
//
// PollExpired also starts the timers of newly granted leases. It returns nothing if the registry is locked,
// because the calling goroutine also sends Raft heartbeats and must not block.
func (r *Registry) PollExpired(now time.Time, limit int) (ids []ID, keys int) {
	if !r.mu.TryLock() {
		return nil, 0
	}
	defer r.mu.Unlock()
	if !r.isPrimary {
		return nil, 0
	}
	for _, e := range r.leasesAwaitingTimer {
		r.startTimer(e, now)
	}
	r.startPendingTimers(now)
	var expired []*leaseEntry
	for requeued := 0; keys < limit && requeued < maxLeasesRequeuedPerCall; {
		e := r.expiryQueue.peek()
		if e == nil || now.Before(e.nextCheckAt) {
			break
		}
		if !e.reportedExpired && now.Before(e.deadline) {
			e.nextCheckAt = e.deadline
			r.expiryQueue.fix(e)
			requeued++
			continue
		}
		e.nextCheckAt = now.Add(revokeRetryInterval)
		e.reportedExpired = true
		r.expiryQueue.fix(e)
		expired = append(expired, e)
		keys += max(1, len(e.attachedKeys))
	}
	// Sort the expired leases by deadline. They may have left the queue in a different order, because a lease
	// that was already reported as expired is queued by its retry time.
	slices.SortFunc(expired, func(a, b *leaseEntry) int {
		return cmp.Or(a.deadline.Compare(b.deadline), cmp.Compare(a.ID, b.ID))
	})
	ids = make([]ID, len(expired))
	for i, e := range expired {
		ids[i] = e.ID
	}
	return ids, keys
}

// NextExpiryCheckTime returns when PollExpired should be called next. The time is in the past if some lease's
// timer still has to be started. It returns false if there are no leases, if the registry is not the primary,
// or if the registry is locked.
func (r *Registry) NextExpiryCheckTime() (time.Time, bool) {
	if !r.mu.TryRLock() {
		return time.Time{}, false
	}
	defer r.mu.RUnlock()
	if len(r.leasesAwaitingTimer) > 0 || r.pendingTimerCount > 0 {
		return r.promotedAt, true
	}
	if e := r.expiryQueue.peek(); e != nil {
		return e.nextCheckAt, true
	}
	return time.Time{}, false
}
