package fault

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"
)

const readTimeout = 30 * time.Second

// A relay can cut a single direction, delivers held data once the link is healed, applies the full delay, and
// resets connections.
func TestRelay(t *testing.T) {
	l := NewLinks()
	a, b := relayedConns(t, l)
	l.SetFault(2, Link{Cut: true}, LinksTo(1))
	mustWrite(t, a, "cut")
	mustWrite(t, b, "answer")
	mustRead(t, a, "answer")
	var any [1]byte
	if err := b.SetReadDeadline(time.Now().Add(50 * time.Millisecond)); err != nil {
		t.Fatal(err)
	}
	if _, err := b.Read(any[:]); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("%q came through a cut, %v", any, err)
	}
	l.Heal()
	mustRead(t, b, "cut")
	l.SetFault(2, Link{Delay: 100 * time.Millisecond}, AllLinks)
	began := time.Now()
	mustWrite(t, a, "late")
	mustRead(t, b, "late")
	if took := time.Since(began); took < 100*time.Millisecond {
		t.Errorf("what was to take 100 ms came after %s", took)
	}
	l.SetFault(2, Link{Reset: true}, AllLinks)
	mustWrite(t, a, "lost")
	for name, c := range map[string]net.Conn{"speaker": a, "hearer": b} {
		if err := c.SetReadDeadline(time.Now().Add(readTimeout)); err != nil {
			t.Fatal(err)
		}
		if n, err := c.Read(any[:]); n > 0 || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("after a reset the %s reads %d bytes, %v", name, n, err)
		}
	}
}

// relayedConns returns both ends of a connection from member 0 to member 1 through a relay.
func relayedConns(t *testing.T, l *Links) (a, b net.Conn) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	l.indexByID.Store("a", 0)
	address, stop, err := l.StartRelay(1, ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(stop)
	if a, err = net.Dial("tcp", address); err != nil {
		t.Fatal(err)
	}
	head := "POST / HTTP/1.1\r\nX-Metastore-From: a\r\n\r\n"
	mustWrite(t, a, head)
	if b, err = ln.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = a.Close(), b.Close() })
	mustRead(t, b, head)
	return a, b
}

func mustWrite(t *testing.T, c net.Conn, what string) {
	t.Helper()
	if _, err := c.Write([]byte(what)); err != nil {
		t.Fatal(err)
	}
}

func mustRead(t *testing.T, c net.Conn, what string) {
	t.Helper()
	b := make([]byte, len(what))
	if err := c.SetReadDeadline(time.Now().Add(readTimeout)); err != nil {
		t.Fatal(err)
	}
	if n, err := io.ReadFull(c, b); err != nil || string(b) != what {
		t.Fatalf("%q was heard of %q, %v", b[:n], what, err)
	}
}
