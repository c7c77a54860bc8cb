package grpcserver

import (
	"errors"
	"maps"
	"net"
	"slices"
	"sync"
	"syscall"
)

// ConnLimit limits the open connections of several listeners together.
type ConnLimit struct {
	// semaphore has a slot for each open connection, and for each listener that waits for one.
	semaphore chan struct{}
	onReached func()
}

// NewConnLimit returns a limit of n connections. onReached is called whenever a listener has to wait, possibly
// concurrently.
func NewConnLimit(n int, onReached func()) *ConnLimit {
	return &ConnLimit{semaphore: make(chan struct{}, n), onReached: onReached}
}

func (l *ConnLimit) acquire() {
	select {
	case l.semaphore <- struct{}{}:
	default:
		l.onReached()
		l.semaphore <- struct{}{}
	}
}

func (l *ConnLimit) release() { <-l.semaphore }

// LimitListener returns a listener that accepts no connection while the limit is reached.
func LimitListener(l net.Listener, limit *ConnLimit) *LimitedListener {
	return &LimitedListener{Listener: l, limit: limit, openConns: map[*limitedConn]struct{}{}}
}

// LimitedListener is a net.Listener that limits and tracks its open connections. The connections implement
// syscall.Conn, so that the server can read from their sockets directly.
type LimitedListener struct {
	net.Listener
	limit *ConnLimit

	mu sync.Mutex
	// openConns holds the open connections.
	openConns map[*limitedConn]struct{}
	// closed is set by CloseAll. Connections that are accepted afterwards are closed immediately.
	closed bool
}

// Accept implements net.Listener.
func (l *LimitedListener) Accept() (net.Conn, error) {
	l.limit.acquire()
	nc, err := l.Listener.Accept()
	if err != nil {
		l.limit.release()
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
		c.listener.limit.release()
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
