package driver

import (
	"sync"
	"time"
)

// leasePatience is how long the clock of leases runs on while a renewal would have to wait.
func (h *Host) leasePatience() time.Duration { return max(time.Second, 3*h.c.TickInterval) }

// leaseClock has the time by which leases expire. It stands still while nobody could renew one,
// because this member applies nothing: the disks hang, or it waits for a flush.
type leaseClock struct {
	patience time.Duration

	mu sync.Mutex
	// A renewal that came at the time since waits until the entry goal is applied. behind is how
	// long the clock had stood still before that.
	since  time.Time
	goal   uint64
	behind time.Duration
}

// note is called at each tick with the commit index and the applied index. current: an entry of
// this term is applied. Before that, a leader renews nothing.
func (c *leaseClock) note(now time.Time, committed, applied uint64, current bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if current && applied >= c.goal {
		c.behind += c.stoodStill(now)
		c.since, c.goal = now, committed
	}
}

// stoodStill is for how long the clock has stood still since the last renewal that could work.
func (c *leaseClock) stoodStill(now time.Time) time.Duration {
	return max(0, now.Sub(c.since)-c.patience)
}

func (c *leaseClock) read(now time.Time) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return now.Add(-c.behind - c.stoodStill(now))
}

// leaseTime is the time that counts for leases.
func (h *Host) leaseTime() time.Time { return h.leaseClock.read(h.c.Runtime.Now()) }

func (h *Host) noteLeaseTime() {
	s := h.replica.Status()
	applied, term := h.machine.Load().Applied()
	h.leaseClock.note(h.c.Runtime.Now(), s.Committed, applied, term == s.Term)
}
