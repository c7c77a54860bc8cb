package grpcserver

import (
	"errors"
	"net"
	"testing"
	"time"
)

// LimitedListener accepts no more connections than its limit, and CloseAll closes them all.
func TestLimitListener(t *testing.T) {
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := LimitListener(inner, NewConnLimit(2, func() {}))
	defer l.CloseAll()
	accepted := make(chan net.Conn, 4)
	go func() {
		defer close(accepted)
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			accepted <- c
		}
	}()
	for range 3 {
		c, err := net.Dial("tcp", inner.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
	}
	first, second := <-accepted, <-accepted
	select {
	case <-accepted:
		t.Error("a third connection")
	case <-time.After(50 * time.Millisecond):
	}
	for range 2 { // closing a connection twice must make room for only one new connection
		_ = first.Close()
	}
	third := <-accepted
	l.CloseAll()
	for i, c := range []net.Conn{second, third} {
		if _, err := c.Read(make([]byte, 1)); !errors.Is(err, net.ErrClosed) {
			t.Errorf("connection %d after the end: %v", i+1, err)
		}
	}
	if c, open := <-accepted; open {
		t.Errorf("a connection after the end: %v", c.RemoteAddr())
	}
}

func TestListenersShareALimit(t *testing.T) {
	reached := make(chan struct{}, 1)
	limit := NewConnLimit(1, func() { reached <- struct{}{} })
	accepted := make(chan net.Conn)
	for range 2 {
		inner, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		l := LimitListener(inner, limit)
		defer l.CloseAll()
		client, err := net.Dial("tcp", inner.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		go func() {
			c, _ := l.Accept()
			accepted <- c
		}()
	}
	first := <-accepted
	select {
	case <-accepted:
		t.Fatal("each listener has accepted a connection")
	case <-reached:
	}
	_ = first.Close()
	if <-accepted == nil {
		t.Error("the other listener has failed")
	}
}
