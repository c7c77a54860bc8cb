package state

import (
	"sync"
	"time"
)

// maxCompactionWait is how long Defragment waits for a running compaction to remove its rows.
const sweepPatience = 10 * time.Second

// Defragment reclaims free space in the engine. Concurrent calls are serialized. It first waits for pending
// compactions to remove their rows, because a client that compacts and then defragments expects that space to
// be reclaimed.
func (m *Machine) Defragment() error {
	m.defragmenting.Lock()
	defer m.defragmenting.Unlock()
	if swept := m.sweeping.end(); swept != nil {
		patience := time.NewTimer(sweepPatience)
		defer patience.Stop()
		select {
		case <-swept:
		case <-patience.C: // reclaim whatever is free by now
		}
	}
	return m.engine.Defragment(m.rowBytes())
}

// compactionSignal lets other goroutines wait until compactions have removed their rows.
type sweeping struct {
	// pending is the last value passed to set. The apply goroutine owns it.
	on bool

	mu sync.Mutex
	// done is closed when no rows are left to remove. It is nil while no work is pending.
	swept chan struct{}
}

// set records whether work is pending. It is called after every batch and step, so it takes the lock only
// when the value changes.
func (s *sweeping) note(on bool) {
	if on == s.on {
		return
	}
	s.on = on
	s.mu.Lock()
	defer s.mu.Unlock()
	if on {
		s.swept = make(chan struct{})
	} else {
		close(s.swept)
		s.swept = nil
	}
}

func (s *sweeping) end() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.swept
}
