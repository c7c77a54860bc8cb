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
	// answerTime is how long it waits for the reading of an answer to begin.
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
	// answers counts the answers whose Unread.Read has not begun. It never begins if the client has given up.
	// So each compaction starts a new count. The pointer belongs to Apply's goroutine.
	answers *atomic.Int64
	// reading counts the calls of Unread.Read that are under way.
	reading atomic.Int64
}

// addAnswer counts an answer that is read later. Its reader takes it off the returned count when it begins.
func (s *keepers) addAnswer() *atomic.Int64 {
	if s.answers == nil {
		s.answers = new(atomic.Int64)
	}
	s.answers.Add(1)
	return s.answers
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
	patience := answerTime
	unbegun := s.answers != nil && s.answers.Load() > 0 // load this first: Read raises reading before it lowers answers
	if s.reading.Load() > 0 || slices.ContainsFunc(s.all, func(o keeper) bool { return o.from < to && now.Before(o.until) }) {
		patience = KeepTime
	} else if !unbegun {
		return false
	}
	if s.waitsSince.IsZero() {
		s.waitsSince = now
	}
	return now.Sub(s.waitsSince) < patience
}
