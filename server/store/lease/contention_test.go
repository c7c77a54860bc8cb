package lease

import (
	"fmt"
	"testing"
	"time"

	"metastore.io/metastore/server/store/engine"
)

// The goroutine that polls for expired leases also sends Raft heartbeats, so it must not wait for a call that
// lists a million keys.
func TestExpiryDoesNotWait(t *testing.T) {
	r, now := NewEmptyRegistry(1), time.Now()
	r.Promote(now, 0)
	if err := r.Grant(engine.NewBatch(), 1, 1); err != nil {
		t.Fatal(err)
	}
	later := now.Add(time.Hour)
	r.PollExpired(now, 1) // starts the lease's timer
	r.mu.Lock()
	if _, any := r.NextExpiryCheckTime(); any || len(expired(r, later, 1)) > 0 {
		t.Error("there is an answer though the registry is in use")
	}
	r.mu.Unlock()
	if at, any := r.NextExpiryCheckTime(); !any || at.After(later) || len(expired(r, later, 1)) != 1 {
		t.Errorf("the next lease expires at %v, %t", at, any)
	}
}

// The goroutine that promotes a registry also sends Raft heartbeats, so timers start in batches. The
// deadlines are the same, even while leases are granted, revoked and renewed.
func TestTimersStartInBatches(t *testing.T) {
	const leases, ttl, extend = 10 * maxTimersStartedPerCall, 100, 5 * time.Second
	r, b, now := NewEmptyRegistry(1), engine.NewBatch(), time.Now()
	for id := range ID(leases) {
		if err := r.Grant(b, id+1, ttl); err != nil {
			t.Fatal(err)
		}
	}
	for range 2 { // the second promotion starts with all timers already running
		r.Promote(now, extend)
		calls := 1
		for before := r.expiryQueue.Len(); r.pendingTimerCount > 0; calls++ {
			if n := r.expiryQueue.Len() - before; n > 2*maxTimersStartedPerCall {
				t.Fatalf("%d clocks started at once", n)
			}
			before = r.expiryQueue.Len()
			for _, id := range []ID{ID(calls), leases - ID(calls)} {
				if _, err := r.Revoke(b, id); err != nil {
					t.Fatal(err)
				}
				if err := r.Grant(b, id, ttl); err != nil {
					t.Fatal(err)
				}
			}
			if left, err := r.RemainingTTL(leases/2, now.Add(time.Second)); err != nil || left != ttl*time.Second+extend-time.Second {
				t.Fatalf("%v left, %v", left, err)
			}
			if ids := expired(r, now, leases); len(ids) > 0 {
				t.Fatalf("%d leases have expired", len(ids))
			}
		}
		if calls < leases/maxTimersStartedPerCall || r.expiryQueue.Len() != leases {
			t.Errorf("%d of %d clocks run after %d calls", r.expiryQueue.Len(), leases, calls)
		}
		now = now.Add(time.Minute)
	}
	if ids := expired(r, now.Add(time.Hour), leases); len(ids) != leases {
		t.Errorf("%d leases expire, want %d", len(ids), leases)
	}
}

// A put with a lease takes the registry's lock on the apply goroutine. It must not wait until a reader has
// listed all keys of a large lease.
func TestAttachWhileListingKeys(t *testing.T) {
	const keys = 200_000
	r := NewEmptyRegistry(1)
	for id := range ID(2) {
		if err := r.Grant(engine.NewBatch(), id+1, 10); err != nil {
			t.Fatal(err)
		}
	}
	for i := range keys {
		if err := r.AttachKey(1, fmt.Append(nil, i)); err != nil {
			t.Fatal(err)
		}
	}
	// The scheduler decides how often the reader yields the lock to this goroutine.
	for range 100 {
		if attachedBeside(t, r, func() {
			if got := len(r.AttachedKeys(1)); got != keys {
				t.Errorf("%d keys, want %d", got, keys)
			}
		}) > 2 {
			return
		}
	}
	t.Error("no key was attached while somebody got all keys")
}

// attachedBeside counts the keys that were attached while read was running.
func attachedBeside(t *testing.T, r *Registry, read func()) (attached int) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		read()
	}()
	for {
		select {
		case <-done:
			return attached
		default:
		}
		if r.mu.TryLock() {
			r.mu.Unlock()
			continue
		}
		if err := r.AttachKey(2, []byte("k")); err != nil {
			t.Fatal(err)
		}
		attached++
	}
}

// A lease that is restored twice exists only once, and renewals still work.
func TestLeaseImportedTwice(t *testing.T) {
	r := NewEmptyRegistry(1)
	for range 2 {
		r.addStoredLease(Lease{ID: 1, TTLSeconds: 10})
	}
	now := time.Unix(1000, 0)
	r.Promote(now, 0)
	if _, err := r.Renew(1, now.Add(9*time.Second)); err != nil {
		t.Fatal(err)
	}
	if due := expired(r, now.Add(11*time.Second), 10); len(due) != 0 {
		t.Errorf("a renewed lease has expired: %v", due)
	}
}

// expired returns the leases that PollExpired reports.
func expired(r *Registry, now time.Time, limit int) []ID {
	ids, _ := r.PollExpired(now, limit)
	return ids
}
