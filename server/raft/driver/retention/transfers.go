package retention

import (
	"slices"
	"time"
)

const (
	// A snapshot that failed is sent again after MinRetryDelay. Each further failure doubles the
	// pause, up to retryRest times as long as the last snapshot took, and up to maxRetry.
	MinRetryDelay = time.Second
	retryRest     = 10
	maxRetry      = 5 * time.Minute
	// awayTime is for how long the log keeps entries for a member that went away before it had
	// caught up. A large member may need minutes for its start. Config.LogRoom limits the log
	// meanwhile.
	awayTime = 15 * time.Minute
)

// transfer is the last snapshot for a member that has not caught up since. The log keeps the
// entries that follow the snapshot. Without them the member would need another snapshot at
// once. If entries come faster than snapshots arrive, this would never end.
type transfer struct {
	state transferState
	// index is the snapshot's index, or lower.
	index uint64
	// dropped: the log had no room for what the member needs next.
	dropped bool
	// awaySince is when the member was first found to be away; zero: it is there.
	awaySince time.Time
	// failures counts the snapshots in a row that did not help. There is no other one before
	// retry.
	failures int
	retry    time.Time
	took     time.Duration
	// asked: raft wants to send another one, and waits to be told how that ends.
	asked bool
}

type transferState uint8

const (
	transferFailed transferState = iota
	transferRuns
	transferDone
)

// maySend tells whether a snapshot may be sent to a member now. The member's log is known to have
// everything up to match. If a snapshot has to wait, raft is told later: when the one that is
// under way ends, or after a pause.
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
		delete(u.transfers, id) // that one helped, and the member has fallen behind again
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

// fail notes that a snapshot was in vain, and returns the pause before the next one.
func (t *transfer) fail(now time.Time) (pause time.Duration) {
	pause = min(MinRetryDelay<<min(t.failures, 20), max(MinRetryDelay, retryRest*t.took), maxRetry)
	t.state, t.retry = transferFailed, now.Add(pause)
	t.failures++
	return pause
}

// sending notes that a snapshot of the current state, or a newer one, will be sent to a
// member.
func (u *Tracker) BeginTransfer(id uint64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.transfers[id] = transfer{state: transferRuns, index: u.appliedIndex, failures: u.transfers[id].failures}
}

// keepAfter makes the log also keep the entries after index, for a member that is being sent
// a snapshot.
func (u *Tracker) RetainAfter(id, index uint64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	t := u.transfers[id]
	t.index = min(t.index, index)
	u.transfers[id] = t
}

// sent notes that a snapshot has reached its member, or failed to. Then it returns the pause
// before the next one.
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

// retries returns the members for which raft may try another snapshot, since their pause is over.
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

// has returns the last index that a member does not need from the log: its log has all up to
// match, or a snapshot brings it.
func (u *Tracker) CoveredIndex(id, match uint64) uint64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	if t := u.transfers[id]; t.state != transferFailed {
		return max(t.index, match)
	}
	return match
}

// neededFrom lowers keepFrom to the first entry that a member needs after its snapshot. fits
// tells whether the log has room for the entries after an index; if not, they are removed,
// and dropped has the members that will need another snapshot. A member no longer counts
// once it keeps up by itself.
func (u *Tracker) FirstNeededIndex(keepFrom uint64, progress map[uint64]uint64, keepsUp, fits func(index uint64) bool) (needed uint64, dropped []uint64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	needed = keepFrom
	for id, t := range u.transfers {
		match, known := progress[id] // unknown if this member no longer leads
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

// forgetAway ends the transfers to members that went away after their snapshot, and stay away.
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

// keepsForTransfers tells whether the log is longer than usual for transfers.
func (u *Tracker) RetainsForTransfers() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.keepsMore
}

// dropAll notes that the log keeps nothing for transfers.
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
