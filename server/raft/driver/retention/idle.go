package retention

import "time"

const (
	// A member is idle if it applies less than IdleBytes in IdleInterval. An idle member flushes after
	// 1/IdleFlushDivisor of the usual amount, but at least IdleBytes, so that a restart after a crash has
	// little to replay. Flushing that often would cost a busy member too much I/O.
	IdleInterval     = time.Second
	IdleBytes        = 1 << 20
	IdleFlushDivisor = 8
)

// idleDetector detects that a member has applied little recently.
type quiet struct {
	is bool
	// bytes is the size of the entries that were applied after since.
	since time.Time
	bytes int64
}

func (q *quiet) tick(now time.Time) {
	if q.bytes >= IdleBytes || q.since.IsZero() {
		q.since, q.bytes = now, 0
	}
	q.is = now.Sub(q.since) >= IdleInterval
}

// Tick updates the idle state, and reports whether a flush may be due because the member is idle. It is
// called on every Raft tick.
func (u *Tracker) Tick(now time.Time) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.quiet.tick(now)
	return u.dueWhenQuiet()
}

// isIdleFlushDue reports whether the member is idle and has applied enough for an early flush. The caller
// must hold mu.
func (u *Tracker) dueWhenQuiet() bool {
	return u.quiet.is && u.unflushedBytes >= max(u.Limits.FlushBytes/IdleFlushDivisor, IdleBytes)
}

// IsIdle reports whether the member was idle at the last Tick.
func (u *Tracker) IsIdle() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.quiet.is
}
