package fault

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// relay is a TCP proxy in front of a member's peer address. Request headers identify the calling member.
type relay struct {
	*Links
	index  int
	target string
}

// StartRelay relays connections to target, the peer address of the member with the given index, which must advertise
// the returned address instead. stop heals all links.
func (l *Links) StartRelay(index int, target string) (address string, stop func(), err error) {
	r := &relay{Links: l, index: index, target: target}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", nil, err
	}
	var open sync.Map // All connections, so that stop can close them.
	var running sync.WaitGroup
	running.Go(func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return // The relay was stopped.
			}
			open.Store(c, nil)
			running.Go(func() { r.handle(c, &open) })
		}
	})
	stop = func() {
		_ = ln.Close()
		r.Heal()
		open.Range(func(c, _ any) bool {
			_ = c.(net.Conn).Close()
			return true
		})
		running.Wait()
	}
	return ln.Addr().String(), stop, nil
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
	from := &connOrigin{relay: r}
	for _, c := range []net.Conn{in, out} {
		r.relayed.Store(c, from)
		defer r.relayed.Delete(c)
	}
	var both sync.WaitGroup
	there := func() (Link, <-chan struct{}) {
		l, changed := r.Between(from.callerIndex(), r.index)
		l.Reset = l.Reset || l.Refused
		return l, changed
	}
	back := func() (Link, <-chan struct{}) { return r.Between(r.index, from.callerIndex()) }
	both.Go(func() {
		r.pump(io.TeeReader(io.MultiReader(bytes.NewReader(first), in), from), in, out, from.callerIndex, there)
	})
	both.Go(func() { r.pump(out, out, in, func() int { return r.index }, back) })
	both.Wait()
}

// connOrigin is the ID of the member that dialed a connection, and the relay that carries the connection.
type connOrigin struct {
	*relay
	id atomic.Value
}

// Write inspects the caller's data until a request names the caller. The first one may not, because etcd sends Raft
// messages over connections that its anonymous probes have opened.
func (o *connOrigin) Write(data []byte) (int, error) {
	if o.id.Load() != nil {
		return len(data), nil
	}
	if to := cmp.Or(headerValue(data, "X-Metastore-To"), headerValue(data, "X-Raft-To")); to != "" {
		o.indexByID.Store(to, o.index)
	}
	if from := cmp.Or(headerValue(data, "X-Metastore-From"), headerValue(data, "X-Server-From")); from != "" {
		o.id.Store(from)
	}
	return len(data), nil
}

// callerIndex returns the index of the calling member, or -1 if it is anonymous or no member has connected to it yet.
func (o *connOrigin) callerIndex() int {
	if index, ok := o.indexByID.Load(o.id.Load()); ok {
		return index.(int)
	}
	return -1
}

// CloseConnections closes all connections from and to a member, as the restart of a sidecar proxy would. The
// members may reconnect immediately.
func (l *Links) CloseConnections(index int) {
	l.relayed.Range(func(c, by any) bool {
		if s := by.(*connOrigin); s.index == index || s.callerIndex() == index {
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
func (l *Links) pump(r io.Reader, from, to net.Conn, senderIndex func() int, currentLink func() (Link, <-chan struct{})) {
	pieces := make(chan chunk, 64)
	go func() {
		defer close(pieces)
		for b := make([]byte, 32<<10); ; {
			n, err := r.Read(b)
			if n > 0 {
				link, _ := currentLink()
				d := link.Latency()
				if link.DropRate > 0 && RandomLinks(link.DropRate)(0, 0) {
					d += retransmitDelay
				}
				sentAt := l.enqueue(senderIndex(), n, link.UplinkRate)
				pieces <- chunk{bytes.Clone(b[:n]), sentAt.Add(d)}
				time.Sleep(time.Until(sentAt) - maxUplinkQueueDelay)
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
func deliverChunk(to net.Conn, b []byte, currentLink func() (Link, <-chan struct{})) bool {
	for {
		l, changed := currentLink()
		if l.Reset {
			return false
		}
		if !l.Cut {
			_, err := to.Write(b)
			l.throttle(len(b), changed)
			return err == nil
		}
		<-changed
	}
}

// throttle waits for as long as sizeBytes takes at the link's rate, or until the link changes.
func (l Link) throttle(sizeBytes int, changed <-chan struct{}) {
	if l.Rate == 0 {
		return
	}
	select {
	case <-time.After(time.Duration(sizeBytes) * time.Second / time.Duration(l.Rate)):
	case <-changed:
	}
}
