package retention

import (
	"slices"
	"time"
)

const (
	// A failed snapshot is retried after MinSnapshotRetryDelay. Each further failure doubles the delay, up to
	// maxSnapshotRetryDelayFactor times the duration of the last attempt, and at most maxSnapshotRetryDelay.
	MinSnapshotRetryDelay       = time.Second
	maxSnapshotRetryDelayFactor = 10
	maxSnapshotRetryDelay       = 5 * time.Minute
	// disconnectedFollowerRetentionTimeout is how long the log retains entries for a follower that received a
	// snapshot and then disconnected before catching up. It is long because a member with a large database
	// may need minutes to restart. The size limit of the WAL still applies in the meantime.
	disconnectedFollowerRetentionTimeout = 15 * time.Minute
)

// snapshotTransfer is the last snapshot sent to a member that has not caught up since. The log retains the entries
// that follow the snapshot. Without them the member would immediately need another snapshot, and would never
// catch up if entries are written faster than snapshots are transferred.
type snapshotTransfer struct {
	state snapshotTransferState
	// minSnapshotIndex is a lower bound for the index of the snapshot that was sent. The log retains the
	// entries after it.
	minSnapshotIndex uint64
	// catchUpEntriesTruncated is set if the entries that the member needs next were truncated for lack of space.
	catchUpEntriesTruncated bool
	// disconnectedSince is when the member was first seen disconnected, or zero while it is connected.
	disconnectedSince time.Time
	// consecutiveFailures counts the consecutive snapshots that failed or did not let the follower catch up.
	consecutiveFailures int
	// retryAt is the earliest time at which the next snapshot may be sent.
	retryAt             time.Time
	lastAttemptDuration time.Duration
	// retryRequested is true if Raft tried to send another snapshot during the retry backoff. That snapshot
	// was not sent, and Raft will not try again until it is reported as failed.
	retryRequested bool
}

type snapshotTransferState uint8

const (
	transferFailed snapshotTransferState = iota
	transferRunning
	transferDone
)

// MaySendSnapshot reports whether a snapshot may be sent now to the member with the given match index. If it
// returns false, Raft keeps waiting for the snapshot's outcome. The caller must report one when the running
// transfer finishes, or when MembersDueForSnapshotRetry returns the member.
func (tr *Tracker) MaySendSnapshot(id, match uint64, now time.Time) bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	t, known := tr.transfersByMember[id]
	switch {
	case !known:
		return true
	case t.state == transferRunning:
		return false
	case t.state == transferDone && !t.catchUpEntriesTruncated && match > t.minSnapshotIndex:
		// Forget the last snapshot transfer, which succeeded; the member has fallen behind again since then.
		delete(tr.transfersByMember, id)
		return true
	case t.state == transferDone:
		t.recordFailure(now)
	case now.Sub(t.retryAt) > maxSnapshotRetryDelay:
		t.consecutiveFailures = 0 // the earlier failures were long ago, so reset the backoff
	}
	t.retryRequested = now.Before(t.retryAt)
	tr.transfersByMember[id] = t
	return !t.retryRequested
}

// recordFailure records an unsuccessful snapshot, and returns the delay before the next one.
func (t *snapshotTransfer) recordFailure(now time.Time) (delay time.Duration) {
	delay = min(MinSnapshotRetryDelay<<min(t.consecutiveFailures, 20),
		max(MinSnapshotRetryDelay, maxSnapshotRetryDelayFactor*t.lastAttemptDuration), maxSnapshotRetryDelay)
	t.state = transferFailed
	t.retryAt = now.Add(delay)
	t.consecutiveFailures++
	return delay
}

// BeginSnapshotTransfer records that a snapshot at or after the applied index is about to be sent to a member.
func (tr *Tracker) BeginSnapshotTransfer(id uint64) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.transfersByMember[id] = snapshotTransfer{
		state: transferRunning, minSnapshotIndex: tr.appliedIndex, consecutiveFailures: tr.transfersByMember[id].consecutiveFailures,
	}
}

// IsSendingSnapshot reports whether a snapshot transfer to any member is running.
func (tr *Tracker) IsSendingSnapshot() bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	for _, t := range tr.transfersByMember {
		if t.state == transferRunning {
			return true
		}
	}
	return false
}

// RetainEntriesAfter makes the log retain the entries after index for member id, which is being sent a
// snapshot, even if the snapshot covers them.
func (tr *Tracker) RetainEntriesAfter(id, index uint64) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	t := tr.transfersByMember[id]
	t.minSnapshotIndex = min(t.minSnapshotIndex, index)
	tr.transfersByMember[id] = t
}

// EndSnapshotTransfer records the outcome of a snapshot transfer. After a failure, it returns the delay before the
// next attempt.
func (tr *Tracker) EndSnapshotTransfer(id uint64, err error, now time.Time, took time.Duration) (delay time.Duration) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	t := tr.transfersByMember[id]
	t.lastAttemptDuration = took
	if t.state = transferDone; err != nil {
		delay = t.recordFailure(now)
	}
	tr.transfersByMember[id] = t
	return delay
}

// MembersDueForSnapshotRetry returns the members to which Raft asked to send a snapshot during the backoff
// after a failure, and whose backoff has now elapsed.
func (tr *Tracker) MembersDueForSnapshotRetry(now time.Time) (ids []uint64) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	for id, t := range tr.transfersByMember {
		if t.retryRequested && !now.Before(t.retryAt) {
			t.retryRequested = false
			tr.transfersByMember[id] = t
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// SafeTruncationIndexForMember returns the index up to which the log can be truncated without affecting follower id.
// The follower either has those entries already (match is its match index), or gets them in a snapshot.
func (tr *Tracker) SafeTruncationIndexForMember(id, match uint64) uint64 {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if t := tr.transfersByMember[id]; t.state != transferFailed {
		return max(t.minSnapshotIndex, match)
	}
	return match
}

// FirstNeededIndex returns the first index that the Raft log must retain. That is keepFrom, or a lower index
// if a follower still needs the entries after a snapshot that it was sent.
//
// progress holds the followers' match indexes. isCaughtUp reports whether a follower with a given match index
// no longer needs extra entries. fits reports whether there is disk space to retain all entries after an
// index. Followers whose entries do not fit are returned in dropped, and will need another snapshot.
func (tr *Tracker) FirstNeededIndex(
	keepFrom uint64, progress map[uint64]uint64, isCaughtUp, fits func(index uint64) bool,
) (needed uint64, dropped []uint64) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	needed = keepFrom
	for id, t := range tr.transfersByMember {
		match, known := progress[id] // the follower's match index is unknown if this member is no longer the leader
		if t.state == transferDone {
			if !known || isCaughtUp(match) {
				delete(tr.transfersByMember, id)
				continue
			}
		}
		if t.state == transferFailed || t.catchUpEntriesTruncated {
			continue
		}
		if covered := max(t.minSnapshotIndex, match); covered+1 < needed {
			if fits(covered) {
				needed = covered + 1
				continue
			}
			t.catchUpEntriesTruncated = true
			tr.transfersByMember[id] = t
			dropped = append(dropped, id)
		}
	}
	tr.retainsEntriesForSnapshots = needed < keepFrom
	slices.Sort(dropped)
	return needed, dropped
}

// ExpireDisconnectedTransfers forgets the transfers to members that have been disconnected for too long after
// receiving their snapshot.
func (tr *Tracker) ExpireDisconnectedTransfers(connected func(id uint64) bool, now time.Time) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	for id, t := range tr.transfersByMember {
		switch {
		case t.state != transferDone:
			continue
		case connected(id):
			t.disconnectedSince = time.Time{}
		case t.disconnectedSince.IsZero():
			t.disconnectedSince = now
		case now.Sub(t.disconnectedSince) > disconnectedFollowerRetentionTimeout:
			delete(tr.transfersByMember, id)
			continue
		}
		tr.transfersByMember[id] = t
	}
}

// RetainsEntriesForSnapshots reports whether the log retains extra entries for snapshot transfers.
func (tr *Tracker) RetainsEntriesForSnapshots() bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return tr.retainsEntriesForSnapshots
}

// MarkCatchUpEntriesTruncated records that the log is being truncated despite snapshot transfers, so that the
// followers lose the entries they need after their snapshots.
func (tr *Tracker) MarkCatchUpEntriesTruncated() {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.retainsEntriesForSnapshots = false
	for id, t := range tr.transfersByMember {
		t.catchUpEntriesTruncated = true
		tr.transfersByMember[id] = t
	}
}

// ClearSnapshotTransfers forgets all transfers, so that no entries are retained for them.
func (tr *Tracker) ClearSnapshotTransfers() {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	clear(tr.transfersByMember)
}

// SnapshotTransferStatus returns the number of consecutive failed snapshots for a member, and whether the entries
// that follow its last snapshot were dropped.
func (tr *Tracker) SnapshotTransferStatus(id uint64) (failures int, dropped bool) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	t := tr.transfersByMember[id]
	return t.consecutiveFailures, t.catchUpEntriesTruncated
}
