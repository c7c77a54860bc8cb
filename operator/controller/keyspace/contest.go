package keyspace

import (
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/types"
)

const (
	// maxSecretWrites is how often the operator writes a Secret within secretWriteWindow.
	mostWrites    = 5
	contestWindow = 5 * time.Minute
)

// writeLimiter limits how often each object's Secret is written. Another controller or an admission policy
// may revert every write, which must not cause a hot loop. The zero value is ready for concurrent use.
type writes struct {
	mu sync.Mutex
	// bursts is guarded by mu. It holds the objects whose Secrets were written recently.
	of map[types.UID]burst
}

type burst struct {
	since time.Time
	count int
}

func (b burst) over(now time.Time) bool { return !now.Before(b.since.Add(contestWindow)) }

// exceeded reports whether an object's Secret has reached its write limit.
func (w *writes) contested(object types.UID, now time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	b := w.of[object]
	return b.count >= mostWrites && !b.over(now)
}

// record counts a write.
func (w *writes) note(object types.UID, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for uid, b := range w.of {
		if b.over(now) {
			delete(w.of, uid)
		}
	}
	if w.of == nil {
		w.of = map[types.UID]burst{}
	}
	b, known := w.of[object]
	if !known {
		b.since = now
	}
	b.count++
	w.of[object] = b
}
