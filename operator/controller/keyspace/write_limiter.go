package keyspace

import (
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/types"
)

const (
	// maxSecretWritesPerWindow is the maximum number of times that the operator writes one keyspace's Secret
	// within secretWriteWindow.
	maxSecretWritesPerWindow = 5
	secretWriteWindow        = 5 * time.Minute
)

// secretWriteLimiter limits how often the credentials Secret of each MetaStoreKeyspace is written. Another
// controller or an admission policy may revert every write, which must not cause a hot loop. The zero value
// is ready for concurrent use.
type secretWriteLimiter struct {
	mu sync.Mutex
	// countersByObjectUID counts the recent Secret writes of each MetaStoreKeyspace, by its UID. It is
	// guarded by mu.
	countersByObjectUID map[types.UID]secretWriteCounter
}

type secretWriteCounter struct {
	windowStartedAt time.Time
	writeCount      int
}

func (b secretWriteCounter) windowExpired(now time.Time) bool {
	return !now.Before(b.windowStartedAt.Add(secretWriteWindow))
}

// limitReached reports whether the Secret of the given MetaStoreKeyspace has been written too often in the
// current time window.
func (w *secretWriteLimiter) limitReached(object types.UID, now time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	b := w.countersByObjectUID[object]
	return b.writeCount >= maxSecretWritesPerWindow && !b.windowExpired(now)
}

// recordWrite counts a write to the Secret of the given MetaStoreKeyspace, and drops expired counters.
func (w *secretWriteLimiter) recordWrite(object types.UID, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for uid, b := range w.countersByObjectUID {
		if b.windowExpired(now) {
			delete(w.countersByObjectUID, uid)
		}
	}
	if w.countersByObjectUID == nil {
		w.countersByObjectUID = map[types.UID]secretWriteCounter{}
	}
	b, known := w.countersByObjectUID[object]
	if !known {
		b.windowStartedAt = now
	}
	b.writeCount++
	w.countersByObjectUID[object] = b
}
