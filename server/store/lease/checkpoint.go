package lease

import (
	"errors"
	"slices"
	"time"

	"metastore.io/metastore/server/store/engine"
)

// A checkpoint replicates the remaining TTL of a lease, so that the next leader resumes the countdown instead
// of restarting it. A stale checkpoint would expire a renewed lease early. Three rules prevent that:
//
//   - Renew succeeds only while the lease has no checkpoint, either applied or in flight. Every later
//     checkpoint is therefore computed from the renewed deadline.
//   - A checkpoint takes effect only in the term in which it was computed, which package state enforces. It is
//     therefore no longer in flight once an entry of a later term is applied.
//   - A new leader is promoted before it has applied its whole log, so ApplyCheckpoint corrects its timers.
//     No lease expires before then, because the driver's lease clock pauses.

// maxLeasesVisitedPerCall limits how many leases one PollCheckpoints call examines.
const maxLeasesVisitedPerCall = 16384

// ErrCheckpointed means that a renewal would not survive a leader change. The caller must commit a Checkpoint
// that clears the remaining TTL, and then renew the lease again.
var ErrCheckpointed = errors.New("lease has a checkpoint")

// Checkpoint is the remaining TTL of a lease, rounded up. 0 clears the lease's checkpoint.
type Checkpoint struct {
	ID                  ID
	RemainingTTLSeconds int64
}

// checkpointState is the primary's progress in checkpointing its leases. Registry.mu guards it.
type checkpointState struct {
	// roundStartedAt is when the last round over all leases began, or the time of the promotion.
	roundStartedAt time.Time
	// unvisitedCount is the number of leases that the round has yet to visit. They are at the start of
	// Registry.leaseList.
	unvisitedCount int
	// inFlight holds the leases whose checkpoints were polled but not applied. It is nil except between
	// PollCheckpoints and FinishCheckpoints. Demote keeps it, because the proposal may still commit.
	inFlight map[ID]*leaseEntry
	// corrections clears checkpoints that were applied to the wrong lease, because its ID was revoked and
	// granted again while they were in flight.
	corrections []Checkpoint
}

// WithCheckpoint returns l with the given remaining TTL, or without a checkpoint if that does not shorten the
// lease.
func (l Lease) WithCheckpoint(remainingTTLSeconds int64) Lease {
	l.RemainingTTLSeconds = 0
	if 0 < remainingTTLSeconds && remainingTTLSeconds < l.TTLSeconds {
		l.RemainingTTLSeconds = remainingTTLSeconds
	}
	return l
}

// PollCheckpoints returns about limit checkpoints to propose. Each lease is due once per interval, unless its
// TTL is no longer than that, as in etcd. After a call that returns any, there are no more until
// FinishCheckpoints. Like PollExpired, it returns nothing if the registry is locked.
//
// The caller must have applied an entry of its own term.
func (r *Registry) PollCheckpoints(now time.Time, interval time.Duration, limit int) (due []Checkpoint) {
	if !r.mu.TryLock() {
		return nil
	}
	defer r.mu.Unlock()
	s := &r.checkpoints
	if !r.isPrimary || s.inFlight != nil {
		return nil
	}
	if s.unvisitedCount == 0 && now.Sub(s.roundStartedAt) >= interval {
		s.roundStartedAt = now
		s.unvisitedCount = len(r.leaseList)
	}
	due = s.corrections
	s.corrections = nil
	s.unvisitedCount = min(s.unvisitedCount, len(r.leaseList))
	for n := 0; s.unvisitedCount > 0 && n < maxLeasesVisitedPerCall && len(due) < limit; n++ {
		s.unvisitedCount--
		e := r.leaseList[s.unvisitedCount]
		if e.ttl() <= interval || !r.isTimerRunning(e) {
			continue
		}
		seconds := int64((e.remainingTTL(now) + time.Second - 1) / time.Second)
		if 0 < seconds && seconds < e.TTLSeconds {
			due = append(due, Checkpoint{e.ID, seconds})
		}
	}
	if len(due) > 0 {
		s.inFlight = make(map[ID]*leaseEntry, len(due))
	}
	for _, c := range due {
		if c.RemainingTTLSeconds > 0 {
			s.inFlight[c.ID] = r.leasesByID[c.ID]
		}
	}
	return due
}

// HasCheckpoints reports whether any lease has a checkpoint. It may visit all leases.
func (r *Registry) HasCheckpoints() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.leaseList, func(e *leaseEntry) bool { return e.RemainingTTLSeconds > 0 })
}

// FinishCheckpoints reports that the result of the last PollCheckpoints call was applied, or never will be. It
// returns false, and must be called again, if the registry is locked.
func (r *Registry) FinishCheckpoints() bool {
	if !r.mu.TryLock() {
		return false
	}
	defer r.mu.Unlock()
	r.checkpoints.inFlight = nil
	return true
}

// ApplyCheckpoint sets or clears the checkpoint of a lease, and adds its row to b if that changes. It does
// nothing if the lease does not exist.
func (r *Registry) ApplyCheckpoint(b *engine.Batch, c Checkpoint) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.leasesByID[c.ID]
	if e == nil {
		return
	}
	if l := e.WithCheckpoint(c.RemainingTTLSeconds); l != e.Lease {
		e.Lease = l
		l.WriteToBatch(b, r.prefix)
	}
	s := &r.checkpoints
	switch polled := s.inFlight[c.ID]; {
	case polled != nil && c.RemainingTTLSeconds > 0:
		// This member computed the checkpoint from its own timer, which stays as it is.
		delete(s.inFlight, c.ID)
		if polled != e {
			s.corrections = append(s.corrections, Checkpoint{ID: c.ID})
		}
	case r.isPrimary && e.RemainingTTLSeconds > 0:
		// An earlier leader's checkpoint is applied after the promotion.
		if r.isTimerRunning(e) {
			r.expiryQueue.remove(e)
		}
		delete(r.leasesAwaitingTimer, e.ID)
		r.startTimer(e, r.promotedAt)
	case r.isTimerRunning(e):
		// An earlier leader may have renewed the lease, and the timer have started from the cleared checkpoint.
		e.extendDeadline(r.initialDeadline(e, r.promotedAt))
	}
}
