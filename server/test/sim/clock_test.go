package sim

import "time"

// clock is a member's monotonic clock. It may run fast or slow, freeze, and jump. Restarting the process does
// not affect it.
type clock struct {
	// At the simulated time since, the clock read value and started to run at rate.
	since, value int64
	rate         float64
	// jumpedBack is the sum of all backward jumps.
	jumpedBack int64
	// drift is the clock's rate while it is not frozen.
	drift float64
}

func (w *world) newClock() clock {
	c := clock{since: w.now, value: w.between(0, 1000*second), drift: 1}
	if w.p.drift > 0 {
		c.drift = 1 + w.p.drift*(2*w.rng.Float64()-1)
	}
	c.rate = c.drift
	return c
}

func (c *clock) at(now int64) int64 { return c.value + int64(float64(now-c.since)*c.rate) }

// elapsed returns the clock's reading without its backward jumps. Two readings of the clock differ by at most
// the difference in elapsed, so it bounds the time that a process can believe has passed.
func (c *clock) elapsed(now int64) int64 { return c.at(now) + c.jumpedBack }

// set makes the clock jump, and changes its rate.
func (c *clock) set(now, jump int64, rate float64) {
	c.since, c.value, c.rate = now, c.at(now)+jump, rate
	c.jumpedBack += max(-jump, 0)
}

// time returns the current time on the member's clock.
func (m *member) time() time.Time {
	m.w.clockSyncs.Load() // This synchronizes with syncClock.
	return m.w.began.Add(time.Duration(m.clock.at(m.w.now) * 1000))
}

// tickInterval returns the duration of one of the member's ticks in simulated time.
func (m *member) tickInterval() int64 {
	if m.clock.rate <= 0 {
		return m.w.p.tick // The clock is frozen; check again later.
	}
	return int64(float64(m.w.p.tick) / m.clock.rate)
}

// clockReadings maps each member ID to clock.elapsed at one instant.
type clockReadings map[uint64]int64

func (w *world) readClocks() clockReadings {
	c := clockReadings{}
	for _, m := range w.members {
		c[m.id] = m.clock.elapsed(w.now)
	}
	return c
}

// jumpClock moves a member's clock forward or backward.
func jumpClock(w *world, r *process) {
	by := w.jitter(2 * second)
	if w.chance(0.5) {
		by = -by
	}
	r.m.clock.set(w.now, by, r.m.clock.rate)
	w.tracef("clock of %d jumps by %s", r.m.id, time.Duration(by*1000))
}

// freezeClock stops a member's clock for a while.
func freezeClock(w *world, r *process) {
	m := r.m
	m.clock.set(w.now, 0, 0)
	w.after(w.jitter(2*second), func() { m.clock.set(w.now, 0, m.clock.drift) })
}
