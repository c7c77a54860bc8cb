//go:build rocksdb

package rocksdb

import "sync/atomic"

// inFlightCallGate counts in-flight calls so that close can wait for them: RocksDB must not be freed during a call. No
// call can enter once close has started. Nested entry is allowed; while the gate is closing, it fails instead
// of blocking close.
type inFlightCallGate struct {
	// callCountAndClosedBit is the number of in-flight calls, plus gateClosedBit once the gate is closed.
	callCountAndClosedBit atomic.Int64
	// drainedCh is signaled when the last call leaves a closed gate.
	drainedCh chan struct{}
}

const gateClosedBit = 1 << 40

func newInFlightCallGate() inFlightCallGate {
	return inFlightCallGate{drainedCh: make(chan struct{}, 1)}
}

// tryEnter reports whether the gate is open. If so, the caller must call leave.
func (g *inFlightCallGate) tryEnter() bool {
	if g.callCountAndClosedBit.Add(1) >= gateClosedBit {
		g.leave()
		return false
	}
	return true
}

func (g *inFlightCallGate) leave() {
	if g.callCountAndClosedBit.Add(-1) == gateClosedBit {
		select {
		case g.drainedCh <- struct{}{}:
		default: // an earlier signal is still pending
		}
	}
}

// closeAndWait closes the gate and waits for all in-flight calls. It returns false if the gate was already closed.
func (g *inFlightCallGate) closeAndWait() bool {
	for {
		n := g.callCountAndClosedBit.Load()
		if n >= gateClosedBit {
			return false
		}
		if g.callCountAndClosedBit.CompareAndSwap(n, n+gateClosedBit) {
			break
		}
	}
	for g.callCountAndClosedBit.Load() != gateClosedBit {
		<-g.drainedCh
	}
	return true
}
