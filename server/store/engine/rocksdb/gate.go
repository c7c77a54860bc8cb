//go:build rocksdb

package rocksdb

import "sync/atomic"

// gate counts the running calls, so that close can wait for them: RocksDB must not be freed
// during a call. No call can enter once close has begun. A running call may enter a second
// time; while the gate closes, this is refused and does not block close.
type gate struct {
	// state is the number of running calls, plus gateClosed once the gate is closed.
	state atomic.Int64
	// drained gets a value when the last call leaves a closed gate.
	drained chan struct{}
}

const gateClosed = 1 << 40

func newGate() gate { return gate{drained: make(chan struct{}, 1)} }

// enter tells whether the gate is open. If so, the caller has to call leave.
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
		default: // the value of an earlier call is still there
		}
	}
}

// close closes the gate and waits for all running calls. It returns false if the gate was
// closed already.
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
