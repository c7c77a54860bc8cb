package state

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// KeepTime is how long a compaction waits at most for readers of changes and answers.
	KeepTime = 30 * time.Second
	// answerTime is how long a compaction waits for the reading of an answer to begin.
	answerTime = 3 * time.Second
	// maxKeepers is for how many readers a compaction waits: so many of the keyspace alone, and so many of the
	// whole cluster.
	maxKeepers = 8
)

// ChangesReader is somebody who reads the changes of a keyspace.
type ChangesReader struct {
	ID uint64
	// OfCluster says that it reads all keyspaces. A tenant's readers cannot take its place.
	OfCluster bool
}

// keepers are the readers that compactions wait for: they read a keyspace's changes, or answers.
type keepers struct {
	mu  sync.Mutex
	all []keeper
	// waitsSince is when the next compaction first waited for a reader. It belongs to Apply's goroutine.
	waitsSince time.Time
	// answers are those whose Unread.Read may not have begun, the oldest first. The slice belongs to Apply's
	// goroutine.
	answers []*keptAnswer
	// reading counts the calls of Unread.Read that are under way.
	reading atomic.Int64
}

// keptAnswer is an answer that needs the rows from a revision on. If its client has given up, its reading
// never begins. So it keeps the rows for at most KeepTime, and at most answerTime after a compaction first
// waits for it.
type keptAnswer struct {
	from  int64
	until time.Time
	begun atomic.Bool
}

// addAnswer notes an answer that is read later.
func (s *keepers) addAnswer(from int64) *keptAnswer {
	now := time.Now()
	s.dropAnswers(now)
	a := &keptAnswer{from: from, until: now.Add(KeepTime)}
	s.answers = append(s.answers, a)
	return a
}

// dropAnswers drops the oldest answers, up to the first one that still keeps rows.
func (s *keepers) dropAnswers(now time.Time) {
	for len(s.answers) > 0 && (s.answers[0].begun.Load() || !now.Before(s.answers[0].until)) {
		s.answers = s.answers[1:]
	}
}

// awaitsAnswer tells whether a compaction to a revision waits for the reading of an answer to begin.
// It leaves each such answer at most answerTime.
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

// keeper is a reader that needs the rows from a revision on, until some time.
type keeper struct {
	reader ChangesReader
	from   int64
	until  time.Time
}

// KeepChanges makes compactions on this member wait until a reader has the rows from a revision on. No
// client sees a difference. The time of a reader begins anew only if no compaction is waiting for it.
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

// keepsChanges tells whether the next compaction waits for a reader. Readers that take turns get no more
// than KeepTime together.
func (k *Keyspace) keepsChanges() bool {
	to := k.kv.CompactRev()
	if to <= k.kv.SweptTo() {
		return false
	}
	s, now := &k.keepers, time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	forAnswers := s.awaitsAnswer(to, now) || s.reading.Load() > 0 // in this order: Read raises reading before it sets begun
	if !forAnswers && !slices.ContainsFunc(s.all, func(o keeper) bool { return o.from < to && now.Before(o.until) }) {
		return false
	}
	if s.waitsSince.IsZero() {
		s.waitsSince = now
	}
	return now.Sub(s.waitsSince) < KeepTime
}
