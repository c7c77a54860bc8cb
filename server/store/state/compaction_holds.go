package state

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// MaxCompactionDelay is the longest time that change readers and pending responses can delay a compaction.
	MaxCompactionDelay = 30 * time.Second
	// maxCompactionDelayForResponse is how long a compaction waits for the deferred reads of a response to start.
	maxCompactionDelayForResponse = 3 * time.Second
	// maxCompactionHoldReaders limits the change readers that can delay a compaction. It applies separately to the
	// keyspace's own readers and to cluster-wide readers.
	maxCompactionHoldReaders = 8
)

// ChangeFeedReader identifies a consumer of a keyspace's change feed, such as an archiver.
type ChangeFeedReader struct {
	ID uint64
	// FollowsAllKeyspaces is set if the reader follows all keyspaces. A tenant's readers cannot displace such a
	// reader.
	FollowsAllKeyspaces bool
}

// compactionHolds delays the physical removal of compacted revisions while a change feed reader or a pending
// response still needs them.
type compactionHolds struct {
	mu          sync.Mutex
	readerHolds []readerCompactionHold
	// compactionDelayedSince is when the pending compaction was first delayed. The apply goroutine owns it.
	compactionDelayedSince time.Time
	// responseHolds holds, oldest first, the responses whose DeferredReads.CompleteResponse may not have started.
	// The apply goroutine owns the slice.
	responseHolds []*responseCompactionHold
	// activeReadCount counts the DeferredReads.CompleteResponse calls in progress.
	activeReadCount atomic.Int64
}

// responseCompactionHold retains the rows from fromRev on for a response with deferred reads. The reads never start if
// the client has gone away, so the hold expires after MaxCompactionDelay, or maxCompactionDelayForResponse after it first
// delays a compaction, whichever is earlier.
type responseCompactionHold struct {
	fromRev     int64
	expiresAt   time.Time
	readStarted atomic.Bool
}

// addResponseHold adds a hold for a response with deferred reads.
func (s *compactionHolds) addResponseHold(from int64) *responseCompactionHold {
	now := time.Now()
	s.expireResponseHolds(now)
	a := &responseCompactionHold{fromRev: from, expiresAt: now.Add(MaxCompactionDelay)}
	s.responseHolds = append(s.responseHolds, a)
	return a
}

// expireResponseHolds drops response holds that have started or timed out, up to the oldest one that is still in effect.
func (s *compactionHolds) expireResponseHolds(now time.Time) {
	for len(s.responseHolds) > 0 && (s.responseHolds[0].readStarted.Load() || !now.Before(s.responseHolds[0].expiresAt)) {
		s.responseHolds = s.responseHolds[1:]
	}
}

// mustWaitForResponse reports whether a compaction to revision to must wait for deferred reads to start. It
// shortens each blocking hold to at most maxCompactionDelayForResponse from now.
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

// readerCompactionHold retains the rows from fromRev on for a change reader, until it expires.
type readerCompactionHold struct {
	reader    ChangeFeedReader
	fromRev   int64
	expiresAt time.Time
}

// HoldCompactionForReader delays compactions on this member from removing the rows at and after fromRev until the reader
// has read them. Clients see no difference. The reader's hold is renewed only if it is not already delaying a
// compaction.
func (k *Keyspace) HoldCompactionForReader(reader ChangeFeedReader, fromRev int64, now time.Time) {
	s := &k.compactionHolds
	s.mu.Lock()
	defer s.mu.Unlock()
	if fromRev < k.kv.CompactRev() {
		if i := slices.IndexFunc(s.readerHolds, func(o readerCompactionHold) bool { return o.reader == reader }); i >= 0 {
			s.readerHolds[i].fromRev = fromRev
		}
		return
	}
	s.readerHolds = slices.DeleteFunc(s.readerHolds, func(o readerCompactionHold) bool { return o.reader == reader || now.After(o.expiresAt) })
	sameScope := 0
	for _, o := range s.readerHolds {
		if o.reader.FollowsAllKeyspaces == reader.FollowsAllKeyspaces {
			sameScope++
		}
	}
	if sameScope < maxCompactionHoldReaders {
		s.readerHolds = append(s.readerHolds, readerCompactionHold{reader: reader, fromRev: fromRev, expiresAt: now.Add(MaxCompactionDelay)})
	}
}

// isCompactionDelayed reports whether the pending compaction must wait for a hold. All holds together delay one
// compaction by at most MaxCompactionDelay.
func (k *Keyspace) isCompactionDelayed() bool {
	to := k.kv.CompactRev()
	if to <= k.kv.OldestRetainedRev() {
		return false
	}
	s, now := &k.compactionHolds, time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	forResponses := s.mustWaitForResponse(to, now) || s.activeReadCount.Load() > 0 // order matters: CompleteResponse increments activeReadCount before it sets readStarted
	if !forResponses && !slices.ContainsFunc(s.readerHolds, func(o readerCompactionHold) bool { return o.fromRev < to && now.Before(o.expiresAt) }) {
		return false
	}
	if s.compactionDelayedSince.IsZero() {
		s.compactionDelayedSince = now
	}
	return now.Sub(s.compactionDelayedSince) < MaxCompactionDelay
}
