package state

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// MaxCompactionHold is the longest time that change readers and pending responses can delay a compaction.
	KeepTime = 30 * time.Second
	// maxResponseHold is how long a compaction waits for the deferred reads of a response to start.
	answerTime = 3 * time.Second
	// maxReaderHolds limits the change readers that can delay a compaction. It applies separately to the
	// keyspace's own readers and to cluster-wide readers.
	maxKeepers = 8
)

// ChangesReader identifies a consumer of a keyspace's change feed, such as an archiver.
type ChangesReader struct {
	ID uint64
	// ClusterWide is set if the reader follows all keyspaces. A tenant's readers cannot displace such a
	// reader.
	OfCluster bool
}

// compactionHolds delays the physical removal of compacted revisions while a change reader or a pending
// response still needs them.
type keepers struct {
	mu  sync.Mutex
	all []keeper
	// waitingSince is when the pending compaction was first delayed. The apply goroutine owns it.
	waitsSince time.Time
	// responses holds, oldest first, the responses whose DeferredReads.Read may not have started. The apply
	// goroutine owns the slice.
	answers []*keptAnswer
	// activeReads counts the DeferredReads.Read calls in progress.
	reading atomic.Int64
}

// responseHold retains the rows from fromRev on for a response with deferred reads. The reads never start if
// the client has gone away, so the hold expires after MaxCompactionHold, or maxResponseHold after it first
// delays a compaction, whichever is earlier.
type keptAnswer struct {
	from  int64
	until time.Time
	begun atomic.Bool
}

// holdForResponse adds a hold for a response with deferred reads.
func (s *keepers) addAnswer(from int64) *keptAnswer {
	now := time.Now()
	s.dropAnswers(now)
	a := &keptAnswer{from: from, until: now.Add(KeepTime)}
	s.answers = append(s.answers, a)
	return a
}

// expire drops response holds that have started or timed out, up to the oldest one that is still in effect.
func (s *keepers) dropAnswers(now time.Time) {
	for len(s.answers) > 0 && (s.answers[0].begun.Load() || !now.Before(s.answers[0].until)) {
		s.answers = s.answers[1:]
	}
}

// waitsForResponse reports whether a compaction to revision to must wait for deferred reads to start. It
// shortens each blocking hold to at most maxResponseHold from now.
func (s *keepers) awaitsAnswer(to int64, now time.Time) (waits bool) {
	s.dropAnswers(now)
	limit := now.Add(answerTime)
	for _, a := range s.answers {
		if a.from >= to {
			break
		}
		waits = true
		if a.until.After(limit) {
			a.until = limit
		}
	}
	return waits
}

// readerHold retains the rows from fromRev on for a change reader, until it expires.
type keeper struct {
	reader ChangesReader
	from   int64
	until  time.Time
}

// HoldChanges delays compactions on this member from removing the rows at and after fromRev until the reader
// has read them. Clients see no difference. The reader's hold is renewed only if it is not already delaying a
// compaction.
func (k *Keyspace) KeepChanges(reader ChangesReader, from int64, now time.Time) {
	s := &k.keepers
	s.mu.Lock()
	defer s.mu.Unlock()
	if from < k.kv.CompactRev() {
		if i := slices.IndexFunc(s.all, func(o keeper) bool { return o.reader == reader }); i >= 0 {
			s.all[i].from = from
		}
		return
	}
	s.all = slices.DeleteFunc(s.all, func(o keeper) bool { return o.reader == reader || now.After(o.until) })
	alike := 0
	for _, o := range s.all {
		if o.reader.OfCluster == reader.OfCluster {
			alike++
		}
	}
	if alike < maxKeepers {
		s.all = append(s.all, keeper{reader: reader, from: from, until: now.Add(KeepTime)})
	}
}

// compactionDelayed reports whether the pending compaction must wait for a hold. All holds together delay one
// compaction by at most MaxCompactionHold.
func (k *Keyspace) keepsChanges() bool {
	to := k.kv.CompactRev()
	if to <= k.kv.SweptTo() {
		return false
	}
	s, now := &k.keepers, time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	forAnswers := s.awaitsAnswer(to, now) || s.reading.Load() > 0 // order matters: Read increments activeReads before it sets started
	if !forAnswers && !slices.ContainsFunc(s.all, func(o keeper) bool { return o.from < to && now.Before(o.until) }) {
		return false
	}
	if s.waitsSince.IsZero() {
		s.waitsSince = now
	}
	return now.Sub(s.waitsSince) < KeepTime
}
