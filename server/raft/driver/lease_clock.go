package driver

import (
	"sync"
	"time"
)

// leaseStallTolerance returns how long the lease clock keeps running while renewals are blocked.
func (d *Driver) leaseStallTolerance() time.Duration { return max(time.Second, 3*d.cfg.TickInterval) }

// leaseClock is the clock by which leases expire. It pauses while no client can renew a lease because this
// member applies nothing, for example while disks are stalled or apply waits for a flush.
type leaseClock struct {
	stallTolerance time.Duration

	mu sync.Mutex
	// A renewal that arrived at renewalsBlockedSince is blocked until awaitedAppliedIndex is applied.
	// totalPauseDuration is how long the clock had been paused before that.
	since       time.Time
	targetIndex uint64
	pausedTotal time.Duration
}

// update is called on every tick with the commit index and the applied index. termApplied is set once an
// entry of the current term is applied; before that, a leader renews no leases.
func (c *leaseClock) update(now time.Time, committed, applied uint64, termApplied bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if termApplied && applied >= c.targetIndex {
		c.pausedTotal += c.currentPause(now)
		c.since, c.targetIndex = now, committed
	}
}

// currentPause returns how long the clock has been paused since the last time that a renewal could have
// succeeded.
func (c *leaseClock) currentPause(now time.Time) time.Duration {
	return max(0, now.Sub(c.since)-c.stallTolerance)
}

func (c *leaseClock) read(now time.Time) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return now.Add(-c.pausedTotal - c.currentPause(now))
}

// leaseTime returns the current time of the lease clock.
func (d *Driver) leaseTime() time.Time { return d.leaseClock.read(d.cfg.Runtime.Now()) }

func (d *Driver) updateLeaseClock() {
	s := d.replica.Status()
	applied, term := d.machine.Load().Applied()
	d.leaseClock.update(d.cfg.Runtime.Now(), s.Committed, applied, term == s.Term)
}
