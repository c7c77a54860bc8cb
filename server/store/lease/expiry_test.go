package lease_test

import (
	"errors"
	"fmt"
	"math/rand"
	"slices"
	"testing"
	"time"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/lease"
)

var start = time.Now()

func at(seconds float64) time.Time {
	return start.Add(time.Duration(seconds * float64(time.Second)))
}

// expired returns the leases that PollExpired reports.
func expired(r *lease.Registry, now time.Time, limit int) []lease.ID {
	ids, _ := r.PollExpired(now, limit)
	return ids
}

func wantExpired(t *testing.T, r *lease.Registry, seconds float64, want ...lease.ID) {
	t.Helper()
	if got := expired(r, at(seconds), 100); !slices.Equal(got, want) {
		t.Errorf("at %v s: expired %v, want %v", seconds, got, want)
	}
}

func TestFollowerHasNoTimers(t *testing.T) {
	r := newRegistry(t, 1)
	check := func() {
		t.Helper()
		wantExpired(t, r, 1000)
		if _, err := r.Renew(1, at(0)); !errors.Is(err, lease.ErrNotPrimary) {
			t.Errorf("renew: %v", err)
		}
		if _, err := r.RemainingTTL(1, at(0)); !errors.Is(err, lease.ErrNotPrimary) {
			t.Errorf("remaining: %v", err)
		}
		if _, ok := r.NextExpiryCheckTime(); ok {
			t.Error("there is a next expiry")
		}
		if r.IsPrimary() {
			t.Error("it is primary")
		}
	}
	check()
	r.Promote(at(0), 0)
	grant(t, r, 2, 1)
	r.Demote()
	check()
}

// Leases are listed in order of expiry, including renewed leases and leases whose timer has not started.
func TestListByExpiry(t *testing.T) {
	r := newRegistry(t, 50, 10, 90)
	want := func(what string, ids ...lease.ID) {
		t.Helper()
		if got := r.IDsSortedByExpiry(at(0)); !slices.Equal(got, ids) {
			t.Errorf("%s: %v, want %v", what, got, ids)
		}
	}
	grant(t, r, 9, 5)
	want("a follower", 1, 2, 3, 9)
	r.Promote(at(0), 0)
	want("a leader", 9, 2, 1, 3)
	grant(t, r, 8, 30)
	grant(t, r, 7, 30)
	want("new ones", 9, 2, 8, 7, 1, 3)
	r.PollExpired(at(0), 1) // starts both timers at the same time
	want("equal ones", 9, 2, 8, 7, 1, 3)
	if _, err := r.Renew(2, at(45)); err == nil {
		t.Error("lease 2 was renewed after its end")
	}
	if _, err := r.Renew(1, at(45)); err != nil {
		t.Error(err)
	}
	want("a renewed one", 9, 2, 8, 7, 3, 1)
	r.Demote()
	want("no leader any more", 1, 2, 3, 7, 8, 9)
}

func TestPromotionExtends(t *testing.T) {
	r := newRegistry(t, 10, 5)
	r.Promote(at(0), 2*time.Second)
	if next, ok := r.NextExpiryCheckTime(); !ok || !next.Equal(at(7)) {
		t.Errorf("next expiry at %v, %v", next.Sub(start), ok)
	}
	wantExpired(t, r, 6.999)
	wantExpired(t, r, 7, 2)
	wantExpired(t, r, 11.999, 2)
	wantExpired(t, r, 12, 1)
	// A second promotion gives every lease its full TTL again.
	r.Demote()
	r.Promote(at(20), 0)
	wantExpired(t, r, 24.999)
	wantExpired(t, r, 25, 2)
}

func TestRenew(t *testing.T) {
	r := newRegistry(t, 10)
	r.Promote(at(0), 5*time.Second)
	ttl, err := r.Renew(1, at(1))
	if err != nil || ttl != 10 {
		t.Errorf("renewed %d, %v", ttl, err)
	}
	// A renewal does not cancel the TTL extension granted by Promote.
	if left, _ := r.RemainingTTL(1, at(1)); left != 14*time.Second {
		t.Errorf("%v are left", left)
	}
	if _, err := r.Renew(1, at(14.9)); err != nil {
		t.Error(err)
	}
	wantExpired(t, r, 24.8)
	wantExpired(t, r, 24.9, 1)
	if _, err := r.Renew(1, at(25)); !errors.Is(err, lease.ErrExpired) {
		t.Errorf("renewing an expired lease: %v", err)
	}
	if left, err := r.RemainingTTL(1, at(30)); err != nil || left != 0 {
		t.Errorf("an expired lease has %v left, %v", left, err)
	}
	if _, err := r.Renew(2, at(0)); !errors.Is(err, lease.ErrNotFound) {
		t.Errorf("renewing no lease: %v", err)
	}
}

// A lease has expired at its deadline even if nobody called PollExpired.
func TestRenewDoesNotRaceExpired(t *testing.T) {
	r := newRegistry(t, 10)
	r.Promote(at(0), 0)
	if _, err := r.Renew(1, at(10)); !errors.Is(err, lease.ErrExpired) {
		t.Errorf("got %v", err)
	}
}

func TestTimerStartsAtFirstCallAfterGrant(t *testing.T) {
	r := newRegistry(t)
	r.Promote(at(0), time.Minute)
	for id := range lease.ID(3) {
		grant(t, r, id+1, 10)
	}
	if next, ok := r.NextExpiryCheckTime(); !ok || next.After(at(0)) {
		t.Errorf("Expired has to be called at once, not at %v", next)
	}
	if left, _ := r.RemainingTTL(1, at(4)); left != 10*time.Second {
		t.Errorf("%v are left", left)
	}
	if _, err := r.Renew(2, at(5)); err != nil {
		t.Error(err)
	}
	wantExpired(t, r, 6)
	if next, _ := r.NextExpiryCheckTime(); !next.Equal(at(14)) {
		t.Errorf("next expiry %v", next.Sub(start))
	}
	wantExpired(t, r, 100, 1, 2, 3)
}

func TestExpiredIsReportedAgainAndOldestFirst(t *testing.T) {
	r := newRegistry(t, 3, 1, 2)
	r.Promote(at(0), 0)
	if got := expired(r, at(10), 2); !slices.Equal(got, []lease.ID{2, 3}) {
		t.Errorf("first %v", got)
	}
	wantExpired(t, r, 10, 1)
	wantExpired(t, r, 12.9)
	wantExpired(t, r, 13, 2, 3, 1)
	if _, err := r.Revoke(engine.NewBatch(), 3); err != nil {
		t.Fatal(err)
	}
	wantExpired(t, r, 16, 2, 1)
}

// A lease that was reported as expired stays expired when the clock goes back.
func TestReportedLeaseStaysExpired(t *testing.T) {
	r := newRegistry(t, 10)
	r.Promote(at(0), 0)
	wantExpired(t, r, 10, 1)
	if _, err := r.Renew(1, at(8)); !errors.Is(err, lease.ErrExpired) {
		t.Errorf("renewing it: %v", err)
	}
	if left, err := r.RemainingTTL(1, at(8)); err != nil || left != 0 {
		t.Errorf("%v are left, %v", left, err)
	}
	// After a new promotion, the registry no longer knows that the lease was reported as expired.
	r.Promote(at(8), 0)
	if _, err := r.Renew(1, at(9)); err != nil {
		t.Error(err)
	}
}

// TestManyLeases checks the heap against a plain map over a long random run.
func TestManyLeases(t *testing.T) {
	r := newRegistry(t)
	rng := rand.New(rand.NewSource(1))
	r.Promote(at(0), 0)
	deadline := map[lease.ID]time.Time{}
	for now := 0.0; now < 400; now += 0.5 {
		for range 50 {
			id, ttl := lease.ID(rng.Intn(5000)+1), int64(rng.Intn(60)+4)
			switch _, held := deadline[id]; {
			case !held:
				grant(t, r, id, ttl)
				if _, err := r.RemainingTTL(id, at(now)); err != nil {
					t.Fatal(err)
				}
				deadline[id] = at(now).Add(time.Duration(ttl) * time.Second)
			case rng.Intn(3) == 0:
				if _, err := r.Revoke(engine.NewBatch(), id); err != nil {
					t.Fatal(err)
				}
				delete(deadline, id)
			default:
				if ttl, err := r.Renew(id, at(now)); err == nil {
					deadline[id] = at(now).Add(time.Duration(ttl) * time.Second)
				}
			}
		}
		got := expired(r, at(now), 1<<20)
		var want []lease.ID
		for id, d := range deadline {
			if !at(now).Before(d) {
				want = append(want, id)
			}
		}
		slices.Sort(got)
		slices.Sort(want)
		if !slices.Equal(got, want) {
			t.Fatalf("at %v s: expired %v, want %v", now, got, want)
		}
		for _, id := range got {
			if _, err := r.Revoke(engine.NewBatch(), id); err != nil {
				t.Fatal(err)
			}
			delete(deadline, id)
		}
	}
	if r.Len() != len(deadline) {
		t.Errorf("%d leases, want %d", r.Len(), len(deadline))
	}
}

// The longest TTL does not overflow into an early expiry.
func TestLongestTTL(t *testing.T) {
	r := newRegistry(t, lease.MaxTTLSeconds)
	r.Promote(at(0), time.Hour)
	if left, err := r.RemainingTTL(1, at(0)); err != nil || left != lease.MaxTTLSeconds*time.Second+time.Hour {
		t.Errorf("%v left, %v", left, err)
	}
	wantExpired(t, r, 1e9)
}

func TestConcurrentUse(t *testing.T) {
	r := newRegistry(t, 5)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for i := range 2000 {
			r.Promote(at(float64(i)), 0)
			_, _ = r.Renew(1, at(float64(i)))
			r.PollExpired(at(float64(i)), 10)
			r.NextExpiryCheckTime()
			r.AttachedKeys(1)
			r.ListIDs()
		}
	}()
	for i := range 2000 {
		id := lease.ID(i + 2)
		grant(t, r, id, 1)
		if err := r.AttachKey(id, []byte("k")); err != nil {
			t.Fatal(err)
		}
		if _, err := r.Revoke(engine.NewBatch(), id); err != nil {
			t.Fatal(err)
		}
	}
	<-done
	if r.Len() != 1 {
		t.Errorf("%d leases", r.Len())
	}
}

func BenchmarkRenew(b *testing.B) {
	const leases = 100_000
	r := registryForBenchmark(b, leases)
	rng := rand.New(rand.NewSource(1))
	for i := 0; b.Loop(); i++ {
		if _, err := r.Renew(lease.ID(rng.Intn(leases)+1), start.Add(time.Duration(i))); err != nil {
			b.Fatal(err)
		}
	}
}

func registryForBenchmark(b *testing.B, leases int) *lease.Registry {
	b.Helper()
	e := openEngine(b, b.TempDir())
	r, err := lease.Open(e, 1)
	if err != nil {
		b.Fatal(err)
	}
	batch := engine.NewBatch()
	for i := range leases {
		if err := r.Grant(batch, lease.ID(i+1), 3600); err != nil {
			b.Fatal(err)
		}
	}
	r.Promote(start, 0)
	return r
}

// An expired lease is still reported if more renewed leases precede it in the queue than one PollExpired call
// repositions.
func TestRenewedLeasesDoNotHideAnExpiredOne(t *testing.T) {
	const renewed = 10_000
	r := newRegistry(t)
	for id := range lease.ID(renewed) {
		grant(t, r, id+1, 5)
	}
	grant(t, r, renewed+1, 6)
	r.Promote(at(0), 0)
	for id := range lease.ID(renewed) {
		if _, err := r.Renew(id+1, at(3)); err != nil {
			t.Fatal(err)
		}
	}
	var got []lease.ID
	for calls := 0; len(got) == 0; calls++ {
		if calls == 10 {
			t.Fatal("the expired lease does not show")
		}
		got = expired(r, at(7), 1)
	}
	if !slices.Equal(got, []lease.ID{renewed + 1}) {
		t.Errorf("expired at 7 s: %v", got)
	}
	for at8 := expired(r, at(8), renewed); len(at8) > 0; at8 = expired(r, at(8), renewed) {
		got = append(got, at8...)
	}
	if len(got) != renewed+1 {
		t.Errorf("%d leases expired until 8 s, want %d", len(got), renewed+1)
	}
}

// PollExpired reports fewer leases per call if they have many keys, because deleting the keys takes time.
func TestKeysCountForExpiry(t *testing.T) {
	r := newRegistry(t)
	r.Promote(at(0), 0)
	for id := range lease.ID(5) {
		grant(t, r, id+1, 10)
		for key := range 30 {
			if err := r.AttachKey(id+1, fmt.Appendf(nil, "%d/%d", id, key)); err != nil {
				t.Fatal(err)
			}
		}
	}
	r.PollExpired(at(0), 1) // starts the timers
	for want := 5; want > 0; want -= 2 {
		if ids, keys := r.PollExpired(at(11), 50); len(ids) != min(want, 2) || keys != 30*len(ids) {
			t.Errorf("with %d left, leases %v with %d keys expire", want, ids, keys)
		}
	}
}
