package state

import (
	"sync"
	"time"
)

// maxCompactionWait is how long Defragment waits for a running compaction to remove its rows.
const maxCompactionWait = 10 * time.Second

// Defragment reclaims free space in the engine. Concurrent calls are serialized. It first waits for pending
// compactions to remove their rows, because a client that compacts and then defragments expects that space to
// be reclaimed.
func (m *Machine) Defragment() error {
	m.defragmenting.Lock()
	defer m.defragmenting.Unlock()
	if compacted := m.compacting.wait(); compacted != nil {
		timeout := time.NewTimer(maxCompactionWait)
		defer timeout.Stop()
		select {
		case <-compacted:
		case <-timeout.C: // reclaim whatever is free by now
		}
	}
	return m.engine.Defragment(m.rowBytes())
}

// compactionSignal lets other goroutines wait until compactions have removed their rows.
type compactionSignal struct {
	// pending is the last value passed to setPending. The apply goroutine owns it.
	pending bool

	mu sync.Mutex
	// done is closed when no rows are left to remove. It is nil while no work is pending.
	done chan struct{}
}

// set records whether work is pending. It is called after every batch and step, so it takes the lock only
// when the value changes.
func (s *compactionSignal) set(pending bool) {
	if pending == s.pending {
		return
	}
	s.pending = pending
	s.mu.Lock()
	defer s.mu.Unlock()
	if pending {
		s.done = make(chan struct{})
	} else {
		close(s.done)
		s.done = nil
	}
}

func (s *compactionSignal) wait() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.done
}
