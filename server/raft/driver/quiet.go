package driver

import "time"

const (
	// A quiet member applies less than quietBytes in quietTime. It flushes its engine after
	// 1/quietShare of what a busy one waits for, but no less than quietBytes, so that a start
	// after a crash has little to replay. A busy member would have to write too much for that.
	quietTime  = time.Second
	quietBytes = 1 << 20
	quietShare = 8
)

// quiet knows whether a member has applied little of late.
type quiet struct {
	is bool
	// bytes were applied since.
	since time.Time
	bytes int64
}

func (q *quiet) tick(now time.Time) {
	if q.bytes >= quietBytes || q.since.IsZero() {
		q.since, q.bytes = now, 0
	}
	q.is = now.Sub(q.since) >= quietTime
}

// noteQuiet is called at each tick. It tells whether a flush may be due because the member is
// quiet.
func (u *upkeep) noteQuiet(now time.Time) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.quiet.tick(now)
	return u.dueWhenQuiet()
}

// dueWhenQuiet tells whether the member is quiet and has applied enough for a flush. The caller
// holds mu.
func (u *upkeep) dueWhenQuiet() bool {
	return u.quiet.is && u.unflushedBytes >= max(u.limits.FlushBytes/quietShare, quietBytes)
}

func (u *upkeep) isQuiet() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.quiet.is
}
