package state

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// MaxCompactionDelay is the longest time that change feed readers and unfinished responses can delay the
	// removal of compacted rows.
	MaxCompactionDelay = 30 * time.Second
	// maxCompactionDelayForResponse is how long a compaction waits for a request handler to start reading the
	// old revisions that its response needs; see DeferredReads.
	maxCompactionDelayForResponse = 3 * time.Second
	// maxCompactionHoldReaders limits how many change feed readers can delay a keyspace's compaction. Readers
	// of this keyspace alone and readers of all keyspaces are counted separately.
	maxCompactionHoldReaders = 8
)

// ChangeFeedReader identifies a consumer of a keyspace's change feed, such as an archiver.
type ChangeFeedReader struct {
	ID uint64
	// FollowsAllKeyspaces is set if the reader consumes the changes of all keyspaces. Such readers have their
	// own maxCompactionHoldReaders limit, so that a tenant's readers cannot use up their slots.
	FollowsAllKeyspaces bool
}

// compactionHolds delays the physical removal of compacted revisions while a change feed reader or a pending
// response still needs them.
type compactionHolds struct {
	mu          sync.Mutex
	readerHolds []readerCompactionHold
	// compactionDelayedSince is when the pending compaction first had to wait for a reader. Only the apply
	// goroutine may access it.
	compactionDelayedSince time.Time
	// responseHolds lists the pending responses that keep compactions from removing old revisions, oldest
	// first. Only the apply goroutine may access the slice.
	responseHolds []*responseCompactionHold
	// activeReadCount counts the DeferredReads.CompleteResponse calls in progress.
	activeReadCount atomic.Int64
}

// responseCompactionHold keeps compactions from removing the revisions at or after fromRev until a request
// handler starts reading them for its response; see DeferredReads.
//
// The handler never reads them if the client has disconnected, so the hold expires after MaxCompactionDelay.
// If a compaction is waiting, it expires within maxCompactionDelayForResponse.
type responseCompactionHold struct {
	fromRev     int64
	expiresAt   time.Time
	readStarted atomic.Bool
}

// addResponseHold keeps compactions from removing the revisions at or after from, until the request handler
// starts reading them for its response.
func (s *compactionHolds) addResponseHold(from int64) *responseCompactionHold {
	now := time.Now()
	s.expireResponseHolds(now)
	a := &responseCompactionHold{fromRev: from, expiresAt: now.Add(MaxCompactionDelay)}
	s.responseHolds = append(s.responseHolds, a)
	return a
}

// expireResponseHolds stops delaying compactions for responses that have timed out or have started reading.
// It goes from oldest to newest, and stops at the first response that is still pending.
func (s *compactionHolds) expireResponseHolds(now time.Time) {
	for len(s.responseHolds) > 0 {
		isPending := !s.responseHolds[0].readStarted.Load() && now.Before(s.responseHolds[0].expiresAt)
		if isPending {
			break
		}
		s.responseHolds = s.responseHolds[1:]
	}
}

// mustWaitForResponse reports whether a compaction to the given revision must wait because a pending response
// still has to read older revisions. It also limits that wait to maxCompactionDelayForResponse.
func (s *compactionHolds) mustWaitForResponse(to int64, now time.Time) (waits bool) {
	s.expireResponseHolds(now)
	limit := now.Add(maxCompactionDelayForResponse)
	for _, a := range s.responseHolds {
		if a.fromRev >= to {
			break
		}
		waits = true
		if a.expiresAt.After(limit) {
			a.expiresAt = limit
		}
	}
	return waits
}

// readerCompactionHold keeps compactions from removing the revisions that a change feed reader has not read
// yet, those at or after fromRev. It lasts until expiresAt.
type readerCompactionHold struct {
	reader    ChangeFeedReader
	fromRev   int64
	expiresAt time.Time
}

// HoldCompactionForReader keeps compactions on this member from removing revisions at or after fromRev for a
// limited time, so that a change feed reader can read them first. Other clients still see those revisions as
// compacted. Calling it again extends the time limit, unless a compaction is already waiting for the reader.
func (k *Keyspace) HoldCompactionForReader(reader ChangeFeedReader, fromRev int64, now time.Time) {
	s := &k.compactionHolds
	s.mu.Lock()
	defer s.mu.Unlock()
	if fromRev < k.KV().CompactRev() {
		if i := slices.IndexFunc(s.readerHolds, func(o readerCompactionHold) bool { return o.reader == reader }); i >= 0 {
			s.readerHolds[i].fromRev = fromRev
		}
		return
	}
	s.readerHolds = slices.DeleteFunc(s.readerHolds, func(o readerCompactionHold) bool {
		return o.reader == reader || now.After(o.expiresAt)
	})
	sameScope := 0
	for _, o := range s.readerHolds {
		if o.reader.FollowsAllKeyspaces == reader.FollowsAllKeyspaces {
			sameScope++
		}
	}
	if sameScope < maxCompactionHoldReaders {
		s.readerHolds = append(s.readerHolds,
			readerCompactionHold{reader: reader, fromRev: fromRev, expiresAt: now.Add(MaxCompactionDelay)})
	}
}

// ReleaseReaderHolds ends the holds of the change feed readers that delay a compaction, and reports whether there were
// any.
func (k *Keyspace) ReleaseReaderHolds() bool {
	s := &k.compactionHolds
	s.mu.Lock()
	defer s.mu.Unlock()
	before := len(s.readerHolds)
	to := k.KV().CompactRev()
	now := time.Now()
	s.readerHolds = slices.DeleteFunc(s.readerHolds, func(o readerCompactionHold) bool { return o.fromRev < to && now.Before(o.expiresAt) })
	return len(s.readerHolds) < before
}

// isCompactionDelayed reports whether the pending compaction must wait because a change feed reader or an
// unfinished response still needs its rows. One compaction is delayed by at most MaxCompactionDelay in total.
func (k *Keyspace) isCompactionDelayed() bool {
	to := k.KV().CompactRev()
	if to <= k.KV().OldestRetainedRev() {
		return false
	}
	s := &k.compactionHolds
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	// Check the compaction holds before activeReadCount. CompleteResponse increments the count before
	// releasing its compaction hold, so this order cannot miss a read that is just starting.
	forResponses := s.mustWaitForResponse(to, now) || s.activeReadCount.Load() > 0
	if !forResponses && !slices.ContainsFunc(s.readerHolds, func(o readerCompactionHold) bool {
		return o.fromRev < to && now.Before(o.expiresAt)
	}) {
		return false
	}
	if s.compactionDelayedSince.IsZero() {
		s.compactionDelayedSince = now
	}
	return now.Sub(s.compactionDelayedSince) < MaxCompactionDelay
}
