//go:build rocksdb

package rocksdb

import "sync/atomic"

// gate counts in-flight calls so that close can wait for them: RocksDB must not be freed during a call. No
// call can enter once close has started. Nested entry is allowed; while the gate is closing, it fails instead
// of blocking close.
type gate struct {
	// state is the number of in-flight calls, plus gateClosed once the gate is closed.
	state atomic.Int64
	// drained is signaled when the last call leaves a closed gate.
	drained chan struct{}
}

const gateClosed = 1 << 40

func newGate() gate { return gate{drained: make(chan struct{}, 1)} }

// enter reports whether the gate is open. If so, the caller must call leave.
func (g *gate) enter() bool {
	if g.state.Add(1) >= gateClosed {
		g.leave()
		return false
	}
	return true
}

func (g *gate) leave() {
	if g.state.Add(-1) == gateClosed {
		select {
		case g.drained <- struct{}{}:
		default: // an earlier signal is still pending
		}
	}
}

// close closes the gate and waits for all in-flight calls. It returns false if the gate was already closed.
func (g *gate) close() bool {
	for {
		n := g.state.Load()
		if n >= gateClosed {
			return false
		}
		if g.state.CompareAndSwap(n, n+gateClosed) {
			break
		}
	}
	for g.state.Load() != gateClosed {
		<-g.drained
	}
	return true
}
