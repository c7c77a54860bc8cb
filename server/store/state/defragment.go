package state

import (
	"sync"
	"time"
)

// sweepPatience is how long a defragmentation waits for the rows of a compaction to go.
const sweepPatience = 10 * time.Second

// Defragment gives freed space back. A second call waits for the first. Before it begins,
// it waits until the rows of earlier compactions are removed: a client that compacts and
// then defragments wants their space.
func (m *Machine) Defragment() error {
	m.defragmenting.Lock()
	defer m.defragmenting.Unlock()
	if swept := m.sweeping.end(); swept != nil {
		patience := time.NewTimer(sweepPatience)
		defer patience.Stop()
		select {
		case <-swept:
		case <-patience.C: // it frees what it can
		}
	}
	return m.engine.Defragment(m.rowBytes())
}

// sweeping tells other goroutines than Apply's whether a compaction has rows to remove.
type sweeping struct {
	// on is what was noted last. Owned by the goroutine of Apply.
	on bool

	mu sync.Mutex
	// swept is closed when no rows are left to remove; it is nil if there are none now.
	swept chan struct{}
}

// note is called after each step; most change nothing.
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
