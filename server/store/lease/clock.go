package lease

import (
	"cmp"
	"slices"
	"time"
)

// retryInterval is the time between two reports of an expired lease. Its revocation is
// committed meanwhile.
const retryInterval = 3 * time.Second

const (
	// maxDeferred is how many renewed leases one call of Expired moves to their new place
	// in the queue, at most.
	maxDeferred = 4096
	// maxStarted is how many clocks startSome starts. That takes some milliseconds.
	maxStarted = 16384
)

// Promote starts the clocks of all leases: each expires after its TTL and extend. It
// gets its whole TTL, since this member does not know of renewals by the last primary.
// The caller also sends heartbeats, so that only some clocks start here, and the others with
// the next calls of Expired.
func (r *Registry) Promote(now time.Time, extend time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.primary, r.promoted, r.extension = true, now, max(extend, 0)
	r.promotions++
	clear(r.unstarted)
	r.queue, r.waiting = deadlines{}, len(r.list)
	r.startSome(now)
}

// startSome starts some of the clocks that have not started since the promotion.
func (r *Registry) startSome(now time.Time) {
	for n := 0; r.waiting > 0 && n < maxStarted; n++ {
		r.waiting--
		if e := r.list[r.waiting]; !r.runs(e) {
			r.start(e, now)
		}
	}
}

// Demote stops all clocks.
func (r *Registry) Demote() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.primary = false
	clear(r.unstarted)
	r.queue, r.waiting = deadlines{}, 0
}

// runs tells whether the clock of a lease runs. The caller holds mu.
func (r *Registry) runs(e *entry) bool { return r.primary && e.promotion == r.promotions }

// IsPrimary tells whether clocks run here.
func (r *Registry) IsPrimary() bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.primary
}

// Renew lets a lease expire a TTL from now. It returns ErrExpired if it is too late for that.
func (r *Registry) Renew(id ID, now time.Time) (ttlSeconds int64, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e, err := r.running(id, now)
	if err != nil {
		return 0, err
	}
	if e.left(now) == 0 {
		return 0, ErrExpired
	}
	// A deadline never moves back, so that the extension after a promotion stays. The
	// queue is not changed here; Expired does so when it meets the lease.
	if deadline := now.Add(e.ttl()); deadline.After(e.deadline) {
		e.deadline = deadline
	}
	r.observer.Renewed()
	return e.TTLSeconds, nil
}

// Remaining is the time until a lease expires, 0 if it has expired.
func (r *Registry) Remaining(id ID, now time.Time) (time.Duration, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e, err := r.running(id, now)
	if err != nil {
		return 0, err
	}
	return e.left(now), nil
}

// ByExpiry lists all leases by the time at which they expire, and leases with the same
// time in the order of their grants. A follower has no clocks and lists them by ID;
// etcd's followers list them in any order. Leases that are granted or revoked
// during the call may be missing.
func (r *Registry) ByExpiry(now time.Time) []ID {
	type due struct {
		id    ID
		at    time.Time
		order uint64
	}
	r.mu.RLock()
	all, primary := make([]due, 0, len(r.leases)), r.primary
	for id, e := range r.leases {
		d := due{id: id}
		if primary {
			d.at, d.order = e.deadline, e.order
			if !r.runs(e) {
				d.at = r.firstDeadline(e, now)
			}
		}
		all = append(all, d)
		if len(all)%1000 == 0 { // others need the registry, too
			r.mu.RUnlock()
			r.mu.RLock()
		}
	}
	r.mu.RUnlock()
	slices.SortFunc(all, func(a, b due) int {
		return cmp.Or(a.at.Compare(b.at), cmp.Compare(a.order, b.order), cmp.Compare(a.id, b.id))
	})
	ids := make([]ID, len(all))
	for i, d := range all {
		ids[i] = d.id
	}
	return ids
}

// left is the time until a lease expires, 0 if it has expired. A lease that was reported
// stays expired even if the clock goes back, since its revocation may be under way.
func (e *entry) left(now time.Time) time.Duration {
	if e.reported {
		return 0
	}
	return max(e.deadline.Sub(now), 0)
}

// running finds a lease and starts its clock if that has not started.
func (r *Registry) running(id ID, now time.Time) (*entry, error) {
	if !r.primary {
		return nil, ErrNotPrimary
	}
	e, ok := r.leases[id]
	if !ok {
		return nil, ErrNotFound
	}
	if !r.runs(e) {
		r.start(e, now)
	}
	return e, nil
}

func (r *Registry) start(e *entry, now time.Time) {
	e.deadline = r.firstDeadline(e, now)
	e.checkAt, e.reported, e.promotion = e.deadline, false, r.promotions
	delete(r.unstarted, e.ID)
	r.queue.push(e)
}

// firstDeadline is the deadline of a lease whose clock starts only now.
func (r *Registry) firstDeadline(e *entry, now time.Time) time.Time {
	if _, granted := r.unstarted[e.ID]; granted {
		return now.Add(e.ttl())
	}
	return r.promoted.Add(e.ttl() + r.extension)
}

// Expired lists expired leases, in the order in which they expired: up to limit leases, or fewer if
// they have more than limit keys together. keys is how many leases and keys these are, whichever is
// more for each lease. A lease that is not revoked is reported again after retryInterval. Expired also starts the clocks of leases
// that were granted since the last call. It returns none while another call holds the registry,
// since its caller, who also sends heartbeats, must not wait.
func (r *Registry) Expired(now time.Time, limit int) (ids []ID, keys int) {
	if !r.mu.TryLock() {
		return nil, 0
	}
	defer r.mu.Unlock()
	if !r.primary {
		return nil, 0
	}
	for _, e := range r.unstarted {
		r.start(e, now)
	}
	r.startSome(now)
	var due []*entry
	for deferred := 0; keys < limit && deferred < maxDeferred; {
		e := r.queue.first()
		if e == nil || now.Before(e.checkAt) {
			break
		}
		if !e.reported && now.Before(e.deadline) {
			e.checkAt = e.deadline
			r.queue.fix(e)
			deferred++
			continue
		}
		e.checkAt, e.reported = now.Add(retryInterval), true
		r.queue.fix(e)
		due = append(due, e)
		keys += max(1, len(e.keys))
	}
	// Leases that were reported before come from the queue by their retry time. The
	// answer is in the order of the deadlines.
	slices.SortFunc(due, func(a, b *entry) int {
		return cmp.Or(a.deadline.Compare(b.deadline), cmp.Compare(a.ID, b.ID))
	})
	ids = make([]ID, len(due))
	for i, e := range due {
		ids[i] = e.ID
	}
	return ids, keys
}

// NextExpiry is the time at which Expired has to be called next. It is in the past if
// there is a lease whose clock has not started. It returns false if there is no lease,
// if no clock runs here, or, as Expired, while another call holds the registry.
func (r *Registry) NextExpiry() (time.Time, bool) {
	if !r.mu.TryRLock() {
		return time.Time{}, false
	}
	defer r.mu.RUnlock()
	if len(r.unstarted) > 0 || r.waiting > 0 {
		return r.promoted, true
	}
	if e := r.queue.first(); e != nil {
		return e.checkAt, true
	}
	return time.Time{}, false
}
