package lease_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/lease"
)

// newPrimary returns a registry that was promoted at 0 s with lease 1 of 100 s and lease 2 of 10 s.
func newPrimary(t *testing.T) *lease.Registry {
	t.Helper()
	r := lease.NewEmptyRegistry(1)
	if err := errors.Join(r.Grant(engine.NewBatch(), 1, 100), r.Grant(engine.NewBatch(), 2, 10)); err != nil {
		t.Fatal(err)
	}
	r.Promote(at(0), 0)
	return r
}

func wantCheckpoints(t *testing.T, r *lease.Registry, seconds float64, want ...lease.Checkpoint) {
	t.Helper()
	if got := r.PollCheckpoints(at(seconds), 10*time.Second, 100); !slices.Equal(got, want) {
		t.Fatalf("at %v s: checkpoints %v, want %v", seconds, got, want)
	}
}

func wantRemaining(t *testing.T, r *lease.Registry, seconds float64, want time.Duration) {
	t.Helper()
	if got, err := r.RemainingTTL(1, at(seconds)); err != nil || got != want {
		t.Fatalf("at %v s: %v remain, want %v: %v", seconds, got, want, err)
	}
}

func checkpoint(seconds int64) lease.Checkpoint {
	return lease.Checkpoint{ID: 1, RemainingTTLSeconds: seconds}
}

func TestCheckpointSurvivesPromotion(t *testing.T) {
	r := newPrimary(t)
	wantCheckpoints(t, r, 9)
	wantCheckpoints(t, r, 10.5, checkpoint(90))
	wantCheckpoints(t, r, 30) // one is in flight
	r.ApplyCheckpoint(engine.NewBatch(), checkpoint(90))
	wantRemaining(t, r, 30, 70*time.Second)
	r.Demote()
	r.Promote(at(50), time.Second)
	wantRemaining(t, r, 50, 91*time.Second)
}

// A renewal is not acknowledged while an older checkpoint exists or may still be applied, even if a command that
// clears it overtakes it.
func TestRenewalWaitsForCheckpoint(t *testing.T) {
	r := newPrimary(t)
	wantCheckpoints(t, r, 60, checkpoint(40))
	for _, seconds := range []int64{0, 40, 0} {
		if _, err := r.Renew(1, at(61)); !errors.Is(err, lease.ErrCheckpointed) {
			t.Fatalf("before the checkpoint of %d s: %v", seconds, err)
		}
		r.ApplyCheckpoint(engine.NewBatch(), checkpoint(seconds))
	}
	if _, err := r.Renew(1, at(61)); err != nil {
		t.Fatal(err)
	}
	r.Promote(at(62), 0)
	wantRemaining(t, r, 62, 100*time.Second)
}

// A new leader may apply its predecessor's checkpoints only after its own promotion.
func TestCheckpointAppliedAfterPromotion(t *testing.T) {
	r := newPrimary(t)
	r.ApplyCheckpoint(engine.NewBatch(), checkpoint(5))
	wantRemaining(t, r, 1, 4*time.Second)
	r.ApplyCheckpoint(engine.NewBatch(), checkpoint(0))
	wantExpired(t, r, 99, 2)
	wantRemaining(t, r, 99, time.Second)
}

func TestCheckpointOfReusedIDIsCleared(t *testing.T) {
	r, b := newPrimary(t), engine.NewBatch()
	wantCheckpoints(t, r, 60, checkpoint(40))
	_, err := r.Revoke(b, 1)
	if err := errors.Join(err, r.Grant(b, 1, 100)); err != nil {
		t.Fatal(err)
	}
	r.ApplyCheckpoint(b, checkpoint(40))
	r.FinishCheckpoints()
	wantRemaining(t, r, 61, 100*time.Second)
	wantCheckpoints(t, r, 61, checkpoint(0))
}
