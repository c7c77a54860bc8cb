package driver

import (
	"sync"
	"time"
)

// leaseStallTolerance returns how long lease renewals may be blocked, for example by a stalled disk, before
// the countdown of all leases is paused.
func (d *Driver) leaseStallTolerance() time.Duration { return max(time.Second, 3*d.cfg.TickInterval) }

// leaseClock is the clock against which lease TTLs count down. It pauses while this member applies no
// entries, for example because disks are stalled or apply waits for a flush. Clients cannot renew their
// leases then, so the leases must not expire.
type leaseClock struct {
	stallTolerance time.Duration

	mu sync.Mutex
	// renewalsBlockedSince is when this member last recorded its commit index as commitIndexToApply. Until
	// that index is applied, lease renewals count as blocked since this time.
	renewalsBlockedSince time.Time
	commitIndexToApply   uint64
	// totalPauseDuration is the total length of the lease clock's earlier pauses, excluding the current one.
	totalPauseDuration time.Duration
}

// update records whether apply is making progress, and is called on every tick with the commit index and the
// applied index. termApplied is true once an entry of the current term has been applied; before that, a
// leader renews no leases.
func (c *leaseClock) update(now time.Time, committed, applied uint64, termApplied bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if termApplied && applied >= c.commitIndexToApply {
		c.totalPauseDuration += c.currentPauseDuration(now)
		c.renewalsBlockedSince = now
		c.commitIndexToApply = committed
	}
}

// currentPauseDuration returns the length of the clock's current pause, which is the time for which lease
// renewals have been blocked beyond stallTolerance.
func (c *leaseClock) currentPauseDuration(now time.Time) time.Duration {
	return max(0, now.Sub(c.renewalsBlockedSince)-c.stallTolerance)
}

func (c *leaseClock) adjustedTime(now time.Time) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return now.Add(-c.totalPauseDuration - c.currentPauseDuration(now))
}

// leaseClockNow returns the current time for lease expiry, which excludes the periods in which renewals were
// blocked.
func (d *Driver) leaseClockNow() time.Time { return d.leaseClock.adjustedTime(d.cfg.Runtime.Now()) }

func (d *Driver) updateLeaseClock() {
	s := d.raftGroup.Status()
	applied, term := d.stateMachine.Load().AppliedIndexAndTerm()
	d.leaseClock.update(d.cfg.Runtime.Now(), s.CommitIndex, applied, term == s.Term)
}
