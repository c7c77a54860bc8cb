package listen

import (
	"net"
	"sync"
	"time"
)

// maxHoldTime frees the descriptors of clients that have given up. gRPC waits at most this long for a server.
const maxHoldTime = 2 * time.Minute

// connGate holds new connections without responding, as etcd does until it has caught up. A gRPC client of any language
// then sends its requests to its other endpoints. Closing the connection would do that too, but a client that has no
// other endpoint would back off, and return late.
type connGate struct {
	// heldSemaphore has a slot for each held connection. Further ones are closed.
	heldSemaphore chan struct{}

	mu sync.Mutex
	// releasedCh is closed when the hold ends, and is nil while there is none.
	releasedCh chan struct{}
}

// newConnGate returns an open gate. It holds at most half of the connections that clients may open, because their
// clients may be gone, and probes need the rest.
func newConnGate(maxConnections int) *connGate {
	return &connGate{heldSemaphore: make(chan struct{}, maxConnections/2)}
}

// HoldConnections starts or ends holding new gRPC connections. HTTP/1 is still served, because a liveness probe that
// fails would restart the member before it has caught up.
func (s *Servers) HoldConnections(hold bool) { s.connGate.set(hold) }

func (g *connGate) set(hold bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch isHolding := g.releasedCh != nil; {
	case hold && !isHolding:
		g.releasedCh = make(chan struct{})
	case !hold && isHolding:
		close(g.releasedCh)
		g.releasedCh = nil
	}
}

// gatedListener returns the connections of source that have passed a connGate.
type gatedListener struct {
	*connQueueListener
	source net.Listener
	gate   *connGate
}

func (g *connGate) newListener(source net.Listener) *gatedListener {
	return &gatedListener{connQueueListener: newConnQueueListener(source.Addr()), source: source, gate: g}
}

// Close implements net.Listener.
func (l *gatedListener) Close() error {
	_ = l.connQueueListener.Close() // It never fails.
	return l.source.Close()
}

// run accepts connections until the listener is closed.
func (l *gatedListener) run() error {
	var held sync.WaitGroup
	defer held.Wait()
	defer l.Close()
	for {
		conn, err := l.source.Accept()
		if err != nil {
			return err
		}
		l.gate.mu.Lock()
		released := l.gate.releasedCh
		l.gate.mu.Unlock()
		if released == nil {
			l.enqueue(conn)
		} else {
			held.Go(func() { l.hold(conn, released) })
		}
	}
}

func (l *gatedListener) hold(conn net.Conn, released <-chan struct{}) {
	if l.await(released) {
		l.enqueue(conn)
	} else {
		_ = conn.Close() // Nothing was sent, so a failed Close loses nothing.
	}
}

func (l *gatedListener) await(released <-chan struct{}) (isReleased bool) {
	select {
	case l.gate.heldSemaphore <- struct{}{}:
		defer func() { <-l.gate.heldSemaphore }()
	default:
		return false
	}
	select {
	case <-released:
		return true
	case <-time.After(maxHoldTime):
	case <-l.closedCh:
	}
	return false
}
