package main

import (
	"errors"
	"io"
	"net"
	"sync"
	"testing"
)

// stallingProxy is a TCP proxy that stalls each connection after a number of bytes.
type stallingProxy struct {
	address string
	// reached is closed when a connection stalls. released is closed by release.
	reached, released chan struct{}
	once, freed       sync.Once
}

// newStallingProxy returns a proxy that stalls after limit bytes to or from the server.
func newStallingProxy(t *testing.T, target string, limit int64, toServer bool) *stallingProxy {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	c := &stallingProxy{address: l.Addr().String(), reached: make(chan struct{}), released: make(chan struct{})}
	var running sync.WaitGroup
	var open sync.Map // all connections, to close them when the test ends
	running.Go(func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return // the listener was closed because the test is over
			}
			server, err := net.Dial("tcp", target)
			if err != nil {
				_ = client.Close() // close the connection, as the unreachable server would
				continue
			}
			open.Store(client, nil)
			open.Store(server, nil)
			limited, free := server, client // the connections that are read with and without a limit
			if toServer {
				limited, free = client, server
			}
			running.Go(func() { c.forward(free, limited, limit) })
			running.Go(func() { c.forward(limited, free, 1<<60) })
		}
	})
	t.Cleanup(func() {
		c.release()
		_ = l.Close()
		open.Range(func(conn, _ any) bool { _ = conn.(net.Conn).Close(); return true })
		running.Wait()
	})
	return c
}

// forward copies until one side closes, and then closes both.
func (c *stallingProxy) forward(to, from net.Conn, limit int64) {
	_, err := io.CopyN(to, from, limit)
	if err == nil {
		c.once.Do(func() { close(c.reached) })
		<-c.released
		_, err = io.Copy(to, from)
	}
	_ = errors.Join(err, to.Close(), from.Close()) // a connection may close at any time
}

// release resumes the stalled connections.
func (c *stallingProxy) release() { c.freed.Do(func() { close(c.released) }) }
