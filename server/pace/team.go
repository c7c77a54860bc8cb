package pace

import (
	"runtime"
	"sync"
	"time"
)

// Team limits work that many clients can start at once. While requests are served, all its Pacers
// together take at most half of the processors, or one. Its zero value is ready for use, and its
// methods may run concurrently.
type Team struct {
	mu sync.Mutex
	// free is when the next piece of work may begin.
	free time.Time
}

// New returns a Pacer of the team. See the function New for the arguments.
func (t *Team) New(share float64, served func() uint64) *Pacer {
	p := New(share, served)
	p.team = t
	return p
}

// book puts a piece of work in line, and returns how long it has to wait. The piece is expected to
// take as long as the one before it. t may be nil.
func (t *Team) book(took time.Duration) time.Duration {
	if t == nil {
		return 0
	}
	processors := max(runtime.GOMAXPROCS(0)/2, 1)
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	wait := max(t.free.Sub(now), 0)
	t.free = now.Add(wait + took/time.Duration(processors))
	return wait
}
