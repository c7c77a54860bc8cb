package state

import (
	"sync"
	"time"
)

// defragCompactionWaitTimeout is how long Defragment waits for a running compaction to remove its rows.
const defragCompactionWaitTimeout = 10 * time.Second

// Defragment reclaims free space in the engine. Concurrent calls are serialized. It first waits for pending
// compactions to remove their rows, because a client that compacts and then defragments expects that space to
// be reclaimed.
func (m *Machine) Defragment() error {
	m.defragmentMu.Lock()
	defer m.defragmentMu.Unlock()
	if compacted := m.compactionDoneSignal.doneChan(); compacted != nil {
		timeout := time.NewTimer(defragCompactionWaitTimeout)
		defer timeout.Stop()
		select {
		case <-compacted:
		case <-timeout.C: // stop waiting and reclaim the space that is free so far
		}
	}
	return m.engine.Defragment(m.totalRowBytes())
}

// compactionDoneSignal lets other goroutines wait until compactions have removed their rows.
type compactionDoneSignal struct {
	// compactionPending is set while a compaction still has rows to remove. Only the apply goroutine may
	// access it.
	compactionPending bool

	mu sync.Mutex
	// doneCh is closed when compactions have removed all their rows. It is nil while no compaction is
	// pending.
	doneCh chan struct{}
}

// setPending records whether a compaction still has rows to remove. It is called after every Apply and
// BackgroundStep, so it takes the lock only when the value changes.
func (s *compactionDoneSignal) setPending(pending bool) {
	if pending == s.compactionPending {
		return
	}
	s.compactionPending = pending
	s.mu.Lock()
	defer s.mu.Unlock()
	if pending {
		s.doneCh = make(chan struct{})
	} else {
		close(s.doneCh)
		s.doneCh = nil
	}
}

func (s *compactionDoneSignal) doneChan() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.doneCh
}
