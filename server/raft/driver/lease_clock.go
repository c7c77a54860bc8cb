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
	renewalsBlockedSince time.Time
	awaitedAppliedIndex  uint64
	totalPauseDuration   time.Duration
}

// update is called on every tick with the commit index and the applied index. termApplied is set once an
// entry of the current term is applied; before that, a leader renews no leases.
func (c *leaseClock) update(now time.Time, committed, applied uint64, termApplied bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if termApplied && applied >= c.awaitedAppliedIndex {
		c.totalPauseDuration += c.currentPauseDuration(now)
		c.renewalsBlockedSince, c.awaitedAppliedIndex = now, committed
	}
}

// currentPauseDuration returns how long the clock has been paused since the last time that a renewal could have
// succeeded.
func (c *leaseClock) currentPauseDuration(now time.Time) time.Duration {
	return max(0, now.Sub(c.renewalsBlockedSince)-c.stallTolerance)
}

func (c *leaseClock) adjustedTime(now time.Time) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return now.Add(-c.totalPauseDuration - c.currentPauseDuration(now))
}

// leaseClockNow returns the current time of the lease clock.
func (d *Driver) leaseClockNow() time.Time { return d.leaseClock.adjustedTime(d.cfg.Runtime.Now()) }

func (d *Driver) updateLeaseClock() {
	s := d.replica.Status()
	applied, term := d.stateMachine.Load().AppliedIndexAndTerm()
	d.leaseClock.update(d.cfg.Runtime.Now(), s.CommitIndex, applied, term == s.Term)
}
