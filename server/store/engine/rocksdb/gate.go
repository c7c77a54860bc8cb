//go:build rocksdb

package rocksdb

import "sync/atomic"

// inFlightCallGate counts in-flight calls so that closeAndWait can wait for them, because RocksDB must not be
// freed during a call. No call can enter once closeAndWait has started. A call may enter the gate
// recursively; if the gate is closing, the nested tryEnter fails instead of deadlocking.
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

// tryEnter registers an in-flight call and returns true, unless the gate is closed. After a successful
// tryEnter, the caller must call leave.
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
		default: // closeAndWait has already been notified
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
