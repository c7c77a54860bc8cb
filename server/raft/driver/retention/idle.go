package retention

import "time"

const (
	// A quiet member applies less than IdleBytes in IdleInterval. It flushes its engine after
	// 1/IdleFlushDivisor of what a busy one waits for, but no less than IdleBytes, so that a start
	// after a crash has little to replay. A busy member would have to write too much for that.
	IdleInterval     = time.Second
	IdleBytes        = 1 << 20
	IdleFlushDivisor = 8
)

// quiet knows whether a member has applied little of late.
type quiet struct {
	is bool
	// bytes were applied since.
	since time.Time
	bytes int64
}

func (q *quiet) tick(now time.Time) {
	if q.bytes >= IdleBytes || q.since.IsZero() {
		q.since, q.bytes = now, 0
	}
	q.is = now.Sub(q.since) >= IdleInterval
}

// noteQuiet is called at each tick. It tells whether a flush may be due because the member is
// quiet.
func (u *Tracker) Tick(now time.Time) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.quiet.tick(now)
	return u.dueWhenQuiet()
}

// dueWhenQuiet tells whether the member is quiet and has applied enough for a flush. The caller
// holds mu.
func (u *Tracker) dueWhenQuiet() bool {
	return u.quiet.is && u.unflushedBytes >= max(u.Limits.FlushBytes/IdleFlushDivisor, IdleBytes)
}

func (u *Tracker) IsIdle() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.quiet.is
}
