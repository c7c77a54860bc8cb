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
	return &LimitedListener{Listener: l, room: make(chan struct{}, n), conns: map[*limitedConn]struct{}{}}
}

// LimitedListener limits and tracks its connections. They implement syscall.Conn, because the
// reader of a connection uses its socket.
type LimitedListener struct {
	net.Listener
	room chan struct{} // holds a token for each connection

	mu sync.Mutex
	// conns holds the open connections. Once ended is true, none is added.
	conns map[*limitedConn]struct{}
	ended bool
}

// Accept implements net.Listener.
func (l *LimitedListener) Accept() (net.Conn, error) {
	l.room <- struct{}{}
	nc, err := l.Listener.Accept()
	if err != nil {
		<-l.room
		return nil, err
	}
	c := &limitedConn{Conn: nc, l: l}
	l.mu.Lock()
	l.conns[c] = struct{}{}
	ended := l.ended
	l.mu.Unlock()
	if ended {
		_ = c.Close() // nothing was sent
		return nil, net.ErrClosed
	}
	return c, nil
}

// End closes the listener and all of its connections. This includes connections that Accept has not
// returned yet.
func (l *LimitedListener) End() {
	_ = l.Close() // it may be closed already
	l.mu.Lock()
	l.ended = true
	open := slices.Collect(maps.Keys(l.conns))
	l.mu.Unlock()
	for _, c := range open {
		_ = c.Close() // it may be closed already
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
		<-c.l.room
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
