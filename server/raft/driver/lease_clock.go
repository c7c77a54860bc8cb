package driver

import (
	"sync"
	"time"
)

// leaseStallTolerance returns how long the lease clock keeps running while renewals are blocked.
func (h *Host) leasePatience() time.Duration { return max(time.Second, 3*h.c.TickInterval) }

// leaseClock is the clock by which leases expire. It pauses while no client can renew a lease because this
// member applies nothing, for example while disks are stalled or apply waits for a flush.
type leaseClock struct {
	patience time.Duration

	mu sync.Mutex
	// A renewal that arrived at the time since is blocked until targetIndex is applied. pausedTotal is how
	// long the clock had been paused before that.
	since  time.Time
	goal   uint64
	behind time.Duration
}

// update is called on every tick with the commit index and the applied index. termApplied is set once an
// entry of the current term is applied; before that, a leader renews no leases.
func (c *leaseClock) note(now time.Time, committed, applied uint64, current bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if current && applied >= c.goal {
		c.behind += c.stoodStill(now)
		c.since, c.goal = now, committed
	}
}

// currentPause returns how long the clock has been paused since the last time that a renewal could have
// succeeded.
func (c *leaseClock) stoodStill(now time.Time) time.Duration {
	return max(0, now.Sub(c.since)-c.patience)
}

func (c *leaseClock) read(now time.Time) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return now.Add(-c.behind - c.stoodStill(now))
}

// leaseTime returns the current time of the lease clock.
func (h *Host) leaseTime() time.Time { return h.leaseClock.read(h.c.Runtime.Now()) }

func (h *Host) noteLeaseTime() {
	s := h.replica.Status()
	applied, term := h.machine.Load().Applied()
	h.leaseClock.note(h.c.Runtime.Now(), s.Committed, applied, term == s.Term)
}
