package retention

import (
	"slices"
	"time"
)

const (
	// A failed snapshot is retried after MinRetryDelay. Each further failure doubles the delay, up to
	// retryDurationFactor times the duration of the last attempt, and at most maxRetryDelay.
	MinRetryDelay = time.Second
	retryRest     = 10
	maxRetry      = 5 * time.Minute
	// maxDisconnectedDuration is how long entries are retained for a member that disconnected before it had
	// caught up. A member with a large database may need minutes to start. The WAL's share of the volume
	// still limits the log in the meantime.
	awayTime = 15 * time.Minute
)

// transfer is the last snapshot sent to a member that has not caught up since. The log retains the entries
// that follow the snapshot. Without them the member would immediately need another snapshot, and would never
// catch up if entries are written faster than snapshots are transferred.
type transfer struct {
	state transferState
	// index is a lower bound for the snapshot's index.
	index uint64
	// dropped is set if the entries that the member needs next were truncated for lack of space.
	dropped bool
	// disconnectedSince is when the member was first seen disconnected, or zero while it is connected.
	awaySince time.Time
	// failures counts the consecutive snapshots that failed or did not let the member catch up. No snapshot
	// is sent before retryAt.
	failures int
	retry    time.Time
	took     time.Duration
	// requested is set if Raft has requested another snapshot during the backoff, and is waiting for its
	// outcome.
	asked bool
}

type transferState uint8

const (
	transferFailed transferState = iota
	transferRuns
	transferDone
)

// MaySendSnapshot reports whether a snapshot may be sent now to the member with the given match index. If
// not, Raft must be notified later: when the running transfer finishes, or when DueRetries returns the
// member.
func (u *Tracker) MaySendSnapshot(id, match uint64, now time.Time) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	t, known := u.transfers[id]
	switch {
	case !known:
		return true
	case t.state == transferRuns:
		return false
	case t.state == transferDone && !t.dropped && match > t.index:
		delete(u.transfers, id) // the last snapshot succeeded, and the member has fallen behind again
		return true
	case t.state == transferDone:
		t.fail(now)
	case now.Sub(t.retry) > maxRetry:
		t.failures = 0 // these failures are too old to count
	}
	t.asked = now.Before(t.retry)
	u.transfers[id] = t
	return !t.asked
}

// fail records an unsuccessful snapshot, and returns the delay before the next one.
func (t *transfer) fail(now time.Time) (pause time.Duration) {
	pause = min(MinRetryDelay<<min(t.failures, 20), max(MinRetryDelay, retryRest*t.took), maxRetry)
	t.state, t.retry = transferFailed, now.Add(pause)
	t.failures++
	return pause
}

// BeginTransfer records that a snapshot at or after the applied index is about to be sent to a member.
func (u *Tracker) BeginTransfer(id uint64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.transfers[id] = transfer{state: transferRuns, index: u.appliedIndex, failures: u.transfers[id].failures}
}

// RetainAfter also retains the entries after index for a member that is being sent a snapshot.
func (u *Tracker) RetainAfter(id, index uint64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	t := u.transfers[id]
	t.index = min(t.index, index)
	u.transfers[id] = t
}

// EndTransfer records the outcome of a snapshot transfer. After a failure, it returns the delay before the
// next attempt.
func (u *Tracker) EndTransfer(id uint64, err error, now time.Time, took time.Duration) (pause time.Duration) {
	u.mu.Lock()
	defer u.mu.Unlock()
	t := u.transfers[id]
	t.took = took
	if t.state = transferDone; err != nil {
		pause = t.fail(now)
	}
	u.transfers[id] = t
	return pause
}

// DueRetries returns the members whose backoff has elapsed, and for which Raft is waiting to retry a
// snapshot.
func (u *Tracker) DueRetries(now time.Time) (ids []uint64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for id, t := range u.transfers {
		if t.asked && !now.Before(t.retry) {
			t.asked = false
			u.transfers[id] = t
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// CoveredIndex returns the last index that a member does not need from the log, either because it is at most
// match or because a snapshot covers it.
func (u *Tracker) CoveredIndex(id, match uint64) uint64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	if t := u.transfers[id]; t.state != transferFailed {
		return max(t.index, match)
	}
	return match
}

// FirstNeededIndex lowers keepFrom to the first entry that any member needs after its snapshot. fits reports
// whether there is space to retain the entries after an index; if not, they are given up, and dropped lists
// the members that will need another snapshot. A transfer is forgotten once isCaughtUp returns true for the
// member's match index.
func (u *Tracker) FirstNeededIndex(keepFrom uint64, progress map[uint64]uint64, keepsUp, fits func(index uint64) bool) (needed uint64, dropped []uint64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	needed = keepFrom
	for id, t := range u.transfers {
		match, known := progress[id] // unknown if this member is no longer the leader
		if t.state == transferDone && (!known || keepsUp(match)) {
			delete(u.transfers, id)
			continue
		}
		if t.state == transferFailed || t.dropped {
			continue
		}
		if has := max(t.index, match); has+1 < needed {
			if fits(has) {
				needed = has + 1
				continue
			}
			t.dropped = true
			u.transfers[id] = t
			dropped = append(dropped, id)
		}
	}
	u.keepsMore = needed < keepFrom
	slices.Sort(dropped)
	return needed, dropped
}

// ExpireDisconnected forgets the transfers to members that have been disconnected for too long after
// receiving their snapshot.
func (u *Tracker) ExpireDisconnected(connected func(id uint64) bool, now time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for id, t := range u.transfers {
		switch {
		case t.state != transferDone:
			continue
		case connected(id):
			t.awaySince = time.Time{}
		case t.awaySince.IsZero():
			t.awaySince = now
		case now.Sub(t.awaySince) > awayTime:
			delete(u.transfers, id)
			continue
		}
		u.transfers[id] = t
	}
}

// RetainsForTransfers reports whether the log retains extra entries for snapshot transfers.
func (u *Tracker) RetainsForTransfers() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.keepsMore
}

// DropRetained records that the entries retained for snapshot transfers are being truncated.
func (u *Tracker) DropRetained() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.keepsMore = false
	for id, t := range u.transfers {
		t.dropped = true
		u.transfers[id] = t
	}
}

// ClearTransfers forgets all transfers, so that no entries are retained for them.
func (u *Tracker) ClearTransfers() {
	u.mu.Lock()
	defer u.mu.Unlock()
	clear(u.transfers)
}

// TransferStatus returns the number of consecutive failed snapshots for a member, and whether the entries
// that follow its last snapshot were dropped.
func (u *Tracker) TransferStatus(id uint64) (failures int, dropped bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	t := u.transfers[id]
	return t.failures, t.dropped
}
