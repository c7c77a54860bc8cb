package retention

import "time"

const (
	// A member counts as idle if it applies less than IdleThresholdBytes of entries in IdleDetectionInterval.
	// An idle member flushes its storage engine sooner, so that a restart after a crash has little to replay:
	// its flush threshold is divided by IdleFlushDivisor, but is at least IdleThresholdBytes. A busy member
	// cannot afford the I/O of flushing that often.
	IdleDetectionInterval = time.Second
	IdleThresholdBytes    = 1 << 20
	IdleFlushDivisor      = 8
)

// idleDetector detects that a member is idle, meaning that it has recently applied only a small volume of
// entries.
type idleDetector struct {
	isIdle bool
	// intervalStartedAt is the start of the current measurement interval, and appliedBytesInInterval is the
	// size of the entries that were applied since then.
	intervalStartedAt      time.Time
	appliedBytesInInterval int64
}

func (q *idleDetector) tick(now time.Time) {
	if q.appliedBytesInInterval >= IdleThresholdBytes || q.intervalStartedAt.IsZero() {
		q.intervalStartedAt = now
		q.appliedBytesInInterval = 0
	}
	q.isIdle = now.Sub(q.intervalStartedAt) >= IdleDetectionInterval
}

// Tick updates the idle state, and reports whether a flush may be due because the member is idle. It is
// called on every Raft tick.
func (tr *Tracker) Tick(now time.Time) bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.idleDetector.tick(now)
	return tr.isIdleFlushDue()
}

// isIdleFlushDue reports whether the member is idle and has applied enough for an early flush. The caller
// must hold mu.
func (tr *Tracker) isIdleFlushDue() bool {
	return tr.idleDetector.isIdle && tr.unflushedBytes >= max(tr.Limits.FlushThresholdBytes/IdleFlushDivisor, IdleThresholdBytes)
}

// IsIdle reports whether the member was idle at the last Tick.
func (tr *Tracker) IsIdle() bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return tr.idleDetector.isIdle
}
