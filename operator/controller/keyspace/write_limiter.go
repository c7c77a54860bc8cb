package keyspace

import (
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/types"
)

const (
	// maxSecretWritesPerWindow is how often the operator writes a Secret within secretWriteWindow.
	maxSecretWrites   = 5
	secretWriteWindow = 5 * time.Minute
)

// secretWriteLimiter limits how often each object's Secret is written. Another controller or an admission
// policy may revert every write, which must not cause a hot loop. The zero value is ready for concurrent use.
type writeLimiter struct {
	mu sync.Mutex
	// countersByObjectUID is guarded by mu. It holds the objects whose Secrets were written recently.
	bursts map[types.UID]burst
}

type burst struct {
	since time.Time
	count int
}

func (b burst) expired(now time.Time) bool { return !now.Before(b.since.Add(secretWriteWindow)) }

// limitReached reports whether an object's Secret has reached its write limit.
func (w *writeLimiter) exceeded(object types.UID, now time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	b := w.bursts[object]
	return b.count >= maxSecretWrites && !b.expired(now)
}

// recordWrite counts a write.
func (w *writeLimiter) record(object types.UID, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for uid, b := range w.bursts {
		if b.expired(now) {
			delete(w.bursts, uid)
		}
	}
	if w.bursts == nil {
		w.bursts = map[types.UID]burst{}
	}
	b, known := w.bursts[object]
	if !known {
		b.since = now
	}
	b.count++
	w.bursts[object] = b
}
