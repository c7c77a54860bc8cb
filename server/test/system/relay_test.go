package system

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"metastore.io/metastore/server/test/system/member"
)

// relay is a TCP proxy in front of a member's peer address. The headers of a connection's first request
// identify the calling member.
type relay struct {
	*links
	index   int
	target  string
	indexes *memberIndexes
}

// memberIndexes maps the member IDs in request headers to member indexes.
type memberIndexes struct {
	mu sync.Mutex
	// byID is guarded by mu.
	byID map[string]int
}

// lookup returns the index of the member with the given ID, or -1 if no member has connected to it yet.
func (d *memberIndexes) lookup(id string) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	if p, ok := d.byID[id]; ok {
		return p
	}
	return -1
}

func (d *memberIndexes) record(id string, index int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.byID[id] = index
}

// connectByRelays routes the peer traffic of a new cluster through relays. It needs no privileges.
func connectByRelays(t *testing.T, members []*member.Member) *links {
	t.Helper()
	l, known := newLinks(), &memberIndexes{byID: map[string]int{}}
	for i, m := range members {
		r := &relay{links: l, index: i, target: m.PeerAddr, indexes: known}
		m.AdvertisedAddr = r.serve(t)
	}
	member.SetInitialCluster(members)
	return l
}

// serve relays connections until the test ends, and returns the listen address.
func (r *relay) serve(t *testing.T) (address string) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var open sync.Map // All connections, so that cleanup can close them.
	var running sync.WaitGroup
	running.Go(func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return // The test has ended.
			}
			open.Store(c, nil)
			running.Go(func() { r.handle(c, &open) })
		}
	})
	t.Cleanup(func() {
		_ = ln.Close()
		r.heal()
		open.Range(func(c, _ any) bool {
			_ = c.(net.Conn).Close()
			return true
		})
		running.Wait()
	})
	return ln.Addr().String()
}

// handle relays one connection.
func (r *relay) handle(in net.Conn, open *sync.Map) {
	defer func() { _ = in.Close(); open.Delete(in) }()
	first, err := readHeaders(in)
	if err != nil {
		return
	}
	out, err := net.Dial("tcp", r.target)
	if err != nil {
		return // Close the connection, as if nothing were listening.
	}
	open.Store(out, nil)
	defer func() { _ = out.Close(); open.Delete(out) }()
	if to := headerValue(first, "X-Metastore-To"); to != "" {
		r.indexes.record(to, r.index)
	}
	from := headerValue(first, "X-Metastore-From")
	for _, c := range []net.Conn{in, out} {
		r.relayed.Store(c, connOrigin{r, from})
		defer r.relayed.Delete(c)
	}
	var both sync.WaitGroup
	there := func() (link, <-chan struct{}) {
		l, changed := r.between(r.indexes.lookup(from), r.index)
		l.reset = l.reset || l.refused
		return l, changed
	}
	back := func() (link, <-chan struct{}) { return r.between(r.index, r.indexes.lookup(from)) }
	both.Go(func() { pump(io.MultiReader(bytes.NewReader(first), in), in, out, there) })
	both.Go(func() { pump(out, out, in, back) })
	both.Wait()
}

// connOrigin is the ID of the member that dialed a connection, and the relay that carries the connection.
type connOrigin struct {
	*relay
	id string
}

// closeConnections closes all connections from and to a member, as the restart of a sidecar proxy would. The
// members may reconnect immediately.
func (l *links) closeConnections(index int) {
	l.relayed.Range(func(c, by any) bool {
		if s := by.(connOrigin); s.index == index || s.indexes.lookup(s.id) == index {
			_ = c.(net.Conn).Close()
		}
		return true
	})
}

// readHeaders reads at least to the end of a request's headers.
func readHeaders(c net.Conn) ([]byte, error) {
	var head []byte
	for buf := make([]byte, 4096); !bytes.Contains(head, []byte("\r\n\r\n")); {
		n, err := c.Read(buf)
		if err != nil {
			return nil, err
		}
		if head = append(head, buf[:n]...); len(head) > 64<<10 {
			return nil, errors.New("no head of a request")
		}
	}
	return head, nil
}

func headerValue(head []byte, name string) string {
	for line := range strings.SplitSeq(string(head), "\r\n") {
		if key, value, ok := strings.Cut(line, ": "); ok && strings.EqualFold(key, name) {
			return value
		}
	}
	return ""
}

// chunk is the data from one read, and the earliest time at which it may be delivered.
type chunk struct {
	b         []byte
	deliverAt time.Time
}

// pump copies one direction of a connection, in order. Data that was sent before the sender closed the
// connection is still delivered.
func pump(r io.Reader, from, to net.Conn, currentLink func() (link, <-chan struct{})) {
	pieces := make(chan chunk, 64)
	go func() {
		defer close(pieces)
		for {
			b := make([]byte, 32<<10)
			n, err := r.Read(b)
			if n > 0 {
				l, _ := currentLink()
				d := l.latency()
				if l.dropRate > 0 && randomLinks(l.dropRate)(0, 0) {
					d += retransmitDelay
				}
				pieces <- chunk{b[:n], time.Now().Add(d)}
			}
			if err != nil {
				return
			}
		}
	}()
	for p := range pieces {
		time.Sleep(time.Until(p.deliverAt)) // Simulate the link's latency.
		if !deliverChunk(to, p.b, currentLink) {
			_, _ = from.Close(), to.Close() // Either may already be closed.
			break
		}
	}
	for range pieces { // Drain the channel, so that the reader exits.
	}
	if half, ok := to.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite() // It may already be closed.
	}
}

// deliverChunk writes a chunk as soon as the link is not cut. It returns false if the link is reset or the
// write fails.
func deliverChunk(to net.Conn, b []byte, currentLink func() (link, <-chan struct{})) bool {
	for {
		l, changed := currentLink()
		if l.reset {
			return false
		}
		if !l.cut {
			_, err := to.Write(b)
			l.throttle(len(b), changed)
			return err == nil
		}
		<-changed
	}
}

// throttle waits for as long as sizeBytes takes at the link's rate, or until the link changes.
func (l link) throttle(sizeBytes int, changed <-chan struct{}) {
	if l.rate == 0 {
		return
	}
	select {
	case <-time.After(time.Duration(sizeBytes) * time.Second / time.Duration(l.rate)):
	case <-changed:
	}
}

// A relay can cut a single direction, delivers held data once the link is healed, applies the full delay, and
// resets connections.
func TestRelay(t *testing.T) {
	l := newLinks()
	a, b := relayedConns(t, l)
	l.setFault(2, link{cut: true}, linksTo(1))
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
	l.heal()
	mustRead(t, b, "cut")
	l.setFault(2, link{delay: 100 * time.Millisecond}, allLinks)
	began := time.Now()
	mustWrite(t, a, "late")
	mustRead(t, b, "late")
	if took := time.Since(began); took < 100*time.Millisecond {
		t.Errorf("what was to take 100 ms came after %s", took)
	}
	l.setFault(2, link{reset: true}, allLinks)
	mustWrite(t, a, "lost")
	for name, c := range map[string]net.Conn{"speaker": a, "hearer": b} {
		if err := c.SetReadDeadline(time.Now().Add(member.RequestTimeout)); err != nil {
			t.Fatal(err)
		}
		if n, err := c.Read(any[:]); n > 0 || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("after a reset the %s reads %d bytes, %v", name, n, err)
		}
	}
}

// relayedConns returns both ends of a connection from member 0 to member 1 through a relay.
func relayedConns(t *testing.T, l *links) (a, b net.Conn) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	r := &relay{links: l, index: 1, target: ln.Addr().String(), indexes: &memberIndexes{byID: map[string]int{"a": 0}}}
	if a, err = net.Dial("tcp", r.serve(t)); err != nil {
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
	if err := c.SetReadDeadline(time.Now().Add(member.RequestTimeout)); err != nil {
		t.Fatal(err)
	}
	if n, err := io.ReadFull(c, b); err != nil || string(b) != what {
		t.Fatalf("%q was heard of %q, %v", b[:n], what, err)
	}
}
