package grpcserver

import (
	"errors"
	"maps"
	"net"
	"slices"
	"sync"
	"syscall"
)

// LimitListener returns a listener that accepts at most n connections at a time.
func LimitListener(l net.Listener, n int) *LimitedListener {
	return &LimitedListener{Listener: l, slots: make(chan struct{}, n), conns: map[*limitedConn]struct{}{}}
}

// LimitedListener limits and tracks its connections. The connections implement syscall.Conn, because the
// server's reader uses the underlying socket.
type LimitedListener struct {
	net.Listener
	slots chan struct{} // semaphore with one slot per open connection

	mu sync.Mutex
	// openConns holds the open connections. Once closed is set, new connections are closed immediately.
	conns  map[*limitedConn]struct{}
	closed bool
}

// Accept implements net.Listener.
func (l *LimitedListener) Accept() (net.Conn, error) {
	l.slots <- struct{}{}
	nc, err := l.Listener.Accept()
	if err != nil {
		<-l.slots
		return nil, err
	}
	c := &limitedConn{Conn: nc, l: l}
	l.mu.Lock()
	l.conns[c] = struct{}{}
	ended := l.closed
	l.mu.Unlock()
	if ended {
		_ = c.Close() // nothing was sent
		return nil, net.ErrClosed
	}
	return c, nil
}

// CloseAll closes the listener and all its connections, including any that Accept has not returned yet.
func (l *LimitedListener) CloseAll() {
	_ = l.Close() // may already be closed
	l.mu.Lock()
	l.closed = true
	open := slices.Collect(maps.Keys(l.conns))
	l.mu.Unlock()
	for _, c := range open {
		_ = c.Close() // may already be closed
	}
}

type limitedConn struct {
	net.Conn
	l *LimitedListener
}

// Close implements net.Conn.
func (c *limitedConn) Close() error {
	err := c.Conn.Close()
	c.l.mu.Lock()
	defer c.l.mu.Unlock()
	if _, open := c.l.conns[c]; open {
		delete(c.l.conns, c)
		<-c.l.slots
	}
	return err
}

// SyscallConn implements syscall.Conn.
func (c *limitedConn) SyscallConn() (syscall.RawConn, error) {
	if s, ok := c.Conn.(syscall.Conn); ok {
		return s.SyscallConn()
	}
	return nil, errors.ErrUnsupported
}
