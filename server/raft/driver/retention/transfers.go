package retention

import (
	"slices"
	"time"
)

const (
	// A failed snapshot is retried after MinRetryDelay. Each further failure doubles the delay, up to
	// retryDurationFactor times the duration of the last attempt, and at most maxRetryDelay.
	MinRetryDelay       = time.Second
	retryDurationFactor = 10
	maxRetryDelay       = 5 * time.Minute
	// maxDisconnectedDuration is how long entries are retained for a member that disconnected before it had
	// caught up. A member with a large database may need minutes to start. The WAL's share of the volume
	// still limits the log in the meantime.
	maxDisconnectedDuration = 15 * time.Minute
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
	disconnectedSince time.Time
	// failures counts the consecutive snapshots that failed or did not let the member catch up. No snapshot
	// is sent before retryAt.
	failures int
	retryAt  time.Time
	duration time.Duration
	// requested is set if Raft has requested another snapshot during the backoff, and is waiting for its
	// outcome.
	requested bool
}

type transferState uint8

const (
	transferFailed transferState = iota
	transferRunning
	transferDone
)

// MaySendSnapshot reports whether a snapshot may be sent now to the member with the given match index. If
// not, Raft must be notified later: when the running transfer finishes, or when DueRetries returns the
// member.
func (tr *Tracker) MaySendSnapshot(id, match uint64, now time.Time) bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	t, known := tr.transfers[id]
	switch {
	case !known:
		return true
	case t.state == transferRunning:
		return false
	case t.state == transferDone && !t.dropped && match > t.index:
		delete(tr.transfers, id) // the last snapshot succeeded, and the member has fallen behind again
		return true
	case t.state == transferDone:
		t.fail(now)
	case now.Sub(t.retryAt) > maxRetryDelay:
		t.failures = 0 // these failures are too old to count
	}
	t.requested = now.Before(t.retryAt)
	tr.transfers[id] = t
	return !t.requested
}

// fail records an unsuccessful snapshot, and returns the delay before the next one.
func (t *transfer) fail(now time.Time) (delay time.Duration) {
	delay = min(MinRetryDelay<<min(t.failures, 20), max(MinRetryDelay, retryDurationFactor*t.duration), maxRetryDelay)
	t.state, t.retryAt = transferFailed, now.Add(delay)
	t.failures++
	return delay
}

// BeginTransfer records that a snapshot at or after the applied index is about to be sent to a member.
func (tr *Tracker) BeginTransfer(id uint64) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.transfers[id] = transfer{state: transferRunning, index: tr.appliedIndex, failures: tr.transfers[id].failures}
}

// RetainAfter also retains the entries after index for a member that is being sent a snapshot.
func (tr *Tracker) RetainAfter(id, index uint64) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	t := tr.transfers[id]
	t.index = min(t.index, index)
	tr.transfers[id] = t
}

// EndTransfer records the outcome of a snapshot transfer. After a failure, it returns the delay before the
// next attempt.
func (tr *Tracker) EndTransfer(id uint64, err error, now time.Time, took time.Duration) (delay time.Duration) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	t := tr.transfers[id]
	t.duration = took
	if t.state = transferDone; err != nil {
		delay = t.fail(now)
	}
	tr.transfers[id] = t
	return delay
}

// DueRetries returns the members whose backoff has elapsed, and for which Raft is waiting to retry a
// snapshot.
func (tr *Tracker) DueRetries(now time.Time) (ids []uint64) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	for id, t := range tr.transfers {
		if t.requested && !now.Before(t.retryAt) {
			t.requested = false
			tr.transfers[id] = t
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// CoveredIndex returns the last index that a member does not need from the log, either because it is at most
// match or because a snapshot covers it.
func (tr *Tracker) CoveredIndex(id, match uint64) uint64 {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if t := tr.transfers[id]; t.state != transferFailed {
		return max(t.index, match)
	}
	return match
}

// FirstNeededIndex lowers keepFrom to the first entry that any member needs after its snapshot. fits reports
// whether there is space to retain the entries after an index; if not, they are given up, and dropped lists
// the members that will need another snapshot. A transfer is forgotten once isCaughtUp returns true for the
// member's match index.
func (tr *Tracker) FirstNeededIndex(keepFrom uint64, progress map[uint64]uint64, isCaughtUp, fits func(index uint64) bool) (needed uint64, dropped []uint64) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	needed = keepFrom
	for id, t := range tr.transfers {
		match, known := progress[id] // unknown if this member is no longer the leader
		if t.state == transferDone && (!known || isCaughtUp(match)) {
			delete(tr.transfers, id)
			continue
		}
		if t.state == transferFailed || t.dropped {
			continue
		}
		if covered := max(t.index, match); covered+1 < needed {
			if fits(covered) {
				needed = covered + 1
				continue
			}
			t.dropped = true
			tr.transfers[id] = t
			dropped = append(dropped, id)
		}
	}
	tr.retaining = needed < keepFrom
	slices.Sort(dropped)
	return needed, dropped
}

// ExpireDisconnected forgets the transfers to members that have been disconnected for too long after
// receiving their snapshot.
func (tr *Tracker) ExpireDisconnected(connected func(id uint64) bool, now time.Time) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	for id, t := range tr.transfers {
		switch {
		case t.state != transferDone:
			continue
		case connected(id):
			t.disconnectedSince = time.Time{}
		case t.disconnectedSince.IsZero():
			t.disconnectedSince = now
		case now.Sub(t.disconnectedSince) > maxDisconnectedDuration:
			delete(tr.transfers, id)
			continue
		}
		tr.transfers[id] = t
	}
}

// RetainsForTransfers reports whether the log retains extra entries for snapshot transfers.
func (tr *Tracker) RetainsForTransfers() bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return tr.retaining
}

// DropRetained records that the entries retained for snapshot transfers are being truncated.
func (tr *Tracker) DropRetained() {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.retaining = false
	for id, t := range tr.transfers {
		t.dropped = true
		tr.transfers[id] = t
	}
}

// ClearTransfers forgets all transfers, so that no entries are retained for them.
func (tr *Tracker) ClearTransfers() {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	clear(tr.transfers)
}

// TransferStatus returns the number of consecutive failed snapshots for a member, and whether the entries
// that follow its last snapshot were dropped.
func (tr *Tracker) TransferStatus(id uint64) (failures int, dropped bool) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	t := tr.transfers[id]
	return t.failures, t.dropped
}
