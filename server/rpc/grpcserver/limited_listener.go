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
	return &LimitedListener{Listener: l, connSemaphore: make(chan struct{}, n), openConns: map[*limitedConn]struct{}{}}
}

// LimitedListener is a net.Listener that limits and tracks its open connections. The connections implement
// syscall.Conn, so that the server can read from their sockets directly.
type LimitedListener struct {
	net.Listener
	connSemaphore chan struct{} // semaphore with one slot per open connection

	mu sync.Mutex
	// openConns holds the open connections.
	openConns map[*limitedConn]struct{}
	// closed is set by CloseAll. Connections that are accepted afterwards are closed immediately.
	closed bool
}

// Accept implements net.Listener.
func (l *LimitedListener) Accept() (net.Conn, error) {
	l.connSemaphore <- struct{}{}
	nc, err := l.Listener.Accept()
	if err != nil {
		<-l.connSemaphore
		return nil, err
	}
	c := &limitedConn{Conn: nc, listener: l}
	l.mu.Lock()
	l.openConns[c] = struct{}{}
	ended := l.closed
	l.mu.Unlock()
	if ended {
		_ = c.Close() // nothing was sent, so a failed Close loses nothing
		return nil, net.ErrClosed
	}
	return c, nil
}

// CloseAll closes the listener and all its connections, including any that Accept has not returned yet.
func (l *LimitedListener) CloseAll() {
	_ = l.Close() // the error is ignored, because it may only mean "already closed"
	l.mu.Lock()
	l.closed = true
	open := slices.Collect(maps.Keys(l.openConns))
	l.mu.Unlock()
	for _, c := range open {
		_ = c.Close() // the error is ignored, because it may only mean "already closed"
	}
}

type limitedConn struct {
	net.Conn
	listener *LimitedListener
}

// Close implements net.Conn.
func (c *limitedConn) Close() error {
	err := c.Conn.Close()
	c.listener.mu.Lock()
	defer c.listener.mu.Unlock()
	if _, open := c.listener.openConns[c]; open {
		delete(c.listener.openConns, c)
		<-c.listener.connSemaphore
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
