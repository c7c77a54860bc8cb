package state

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// MaxCompactionHold is the longest time that change readers and pending responses can delay a compaction.
	MaxCompactionHold = 30 * time.Second
	// maxResponseHold is how long a compaction waits for the deferred reads of a response to start.
	maxResponseHold = 3 * time.Second
	// maxReaderHolds limits the change readers that can delay a compaction. It applies separately to the
	// keyspace's own readers and to cluster-wide readers.
	maxReaderHolds = 8
)

// ChangesReader identifies a consumer of a keyspace's change feed, such as an archiver.
type ChangesReader struct {
	ID uint64
	// ClusterWide is set if the reader follows all keyspaces. A tenant's readers cannot displace such a
	// reader.
	ClusterWide bool
}

// compactionHolds delays the physical removal of compacted revisions while a change feed reader or a pending
// response still needs them.
type compactionHolds struct {
	mu      sync.Mutex
	readers []readerHold
	// waitingSince is when the pending compaction was first delayed. The apply goroutine owns it.
	waitingSince time.Time
	// responses holds, oldest first, the responses whose DeferredReads.CompleteResponse may not have started.
	// The apply goroutine owns the slice.
	responses []*responseHold
	// activeReads counts the DeferredReads.CompleteResponse calls in progress.
	activeReads atomic.Int64
}

// responseHold retains the rows from fromRev on for a response with deferred reads. The reads never start if
// the client has gone away, so the hold expires after MaxCompactionHold, or maxResponseHold after it first
// delays a compaction, whichever is earlier.
type responseHold struct {
	fromRev   int64
	expiresAt time.Time
	started   atomic.Bool
}

// holdForResponse adds a hold for a response with deferred reads.
func (s *compactionHolds) holdForResponse(from int64) *responseHold {
	now := time.Now()
	s.expire(now)
	a := &responseHold{fromRev: from, expiresAt: now.Add(MaxCompactionHold)}
	s.responses = append(s.responses, a)
	return a
}

// expire drops response holds that have started or timed out, up to the oldest one that is still in effect.
func (s *compactionHolds) expire(now time.Time) {
	for len(s.responses) > 0 && (s.responses[0].started.Load() || !now.Before(s.responses[0].expiresAt)) {
		s.responses = s.responses[1:]
	}
}

// waitsForResponse reports whether a compaction to revision to must wait for deferred reads to start. It
// shortens each blocking hold to at most maxResponseHold from now.
func (s *compactionHolds) waitsForResponse(to int64, now time.Time) (waits bool) {
	s.expire(now)
	limit := now.Add(maxResponseHold)
	for _, a := range s.responses {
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

// readerHold retains the rows from fromRev on for a change reader, until it expires.
type readerHold struct {
	reader    ChangesReader
	fromRev   int64
	expiresAt time.Time
}

// HoldChanges delays compactions on this member from removing the rows at and after fromRev until the reader
// has read them. Clients see no difference. The reader's hold is renewed only if it is not already delaying a
// compaction.
func (k *Keyspace) HoldChanges(reader ChangesReader, fromRev int64, now time.Time) {
	s := &k.holds
	s.mu.Lock()
	defer s.mu.Unlock()
	if fromRev < k.kv.CompactRev() {
		if i := slices.IndexFunc(s.readers, func(o readerHold) bool { return o.reader == reader }); i >= 0 {
			s.readers[i].fromRev = fromRev
		}
		return
	}
	s.readers = slices.DeleteFunc(s.readers, func(o readerHold) bool { return o.reader == reader || now.After(o.expiresAt) })
	sameScope := 0
	for _, o := range s.readers {
		if o.reader.ClusterWide == reader.ClusterWide {
			sameScope++
		}
	}
	if sameScope < maxReaderHolds {
		s.readers = append(s.readers, readerHold{reader: reader, fromRev: fromRev, expiresAt: now.Add(MaxCompactionHold)})
	}
}

// compactionDelayed reports whether the pending compaction must wait for a hold. All holds together delay one
// compaction by at most MaxCompactionHold.
func (k *Keyspace) compactionDelayed() bool {
	to := k.kv.CompactRev()
	if to <= k.kv.OldestRetainedRev() {
		return false
	}
	s, now := &k.holds, time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	forResponses := s.waitsForResponse(to, now) || s.activeReads.Load() > 0 // order matters: CompleteResponse increments activeReads before it sets readStarted
	if !forResponses && !slices.ContainsFunc(s.readers, func(o readerHold) bool { return o.fromRev < to && now.Before(o.expiresAt) }) {
		return false
	}
	if s.waitingSince.IsZero() {
		s.waitingSince = now
	}
	return now.Sub(s.waitingSince) < MaxCompactionHold
}
