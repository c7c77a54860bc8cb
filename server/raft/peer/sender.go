package peer

import (
	"context"
	"errors"
	"fmt"
	"net"
	"runtime"
	"sync"
	"syscall"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

const (
	// maxQueueMessages and maxQueueBytes bound the messages that wait for one peer. While fewer
	// bytes wait, a message of any size is taken, since a single request may be larger.
	maxQueueMessages = 4096
	maxQueueBytes    = 128 << 20
	// maxProposalWait is how long a forwarded proposal may wait in the queue. A write must not
	// take effect long after its client was told of a timeout.
	maxProposalWait = 2 * time.Second
	// keepaliveInterval is how often each side sends a keepalive, and keepaliveTimeout
	// how long the other side waits for one.
	keepaliveInterval = 500 * time.Millisecond
	keepaliveTimeout  = 3 * time.Second
	writeTimeout      = 5 * time.Second
	// minBackoff and maxBackoff bound the pauses between attempts to connect. There is
	// none after a connection that lasted for maxBackoff.
	minBackoff = endsAfter
	maxBackoff = time.Second
	// refusedBackoff bounds the pauses while nobody listens, since trying costs little then.
	// These calls also tell a member without data that it has peers, in case it was once the
	// first member of a cluster.
	refusedBackoff = 50 * time.Millisecond
	// handOverTimeout is how long the connection to a peer's old URLs is used while
	// there is none to its new ones. That is long enough to connect, but too short to
	// delay an election if the new URLs are wrong.
	handOverTimeout = 500 * time.Millisecond
)

// errDropped: the queue is full, or there is no connection.
var errDropped = errors.New("peer: message dropped")

// errRetired: another sender serves the peer's new URLs.
var errRetired = errors.New("peer: the peer has other URLs")

// sender owns the connection to one peer.
type sender struct {
	t        *Transport
	id       uint64
	urls     []string
	observer PeerObserver
	quit     context.CancelFunc
	ctx      context.Context
	done     chan struct{}
	wake     chan struct{}

	mu sync.Mutex
	// queue has the messages to write, the oldest first.
	queue      []queued
	queueBytes int
	// since is when the connection was made; zero: there is none.
	since time.Time
	// absence is used while there is no connection.
	absence absence
	// next counts the attempts to connect, and chooses the URL for the next one.
	next int
	// old is the sender for the peer's old URLs. It takes the messages until this one is
	// connected; nil: there is none. Lock order: the mu of this sender comes before the mu of
	// old.
	old *sender
	// retired: the sender ends once the queue is empty.
	retired bool
	// outage belongs to the goroutine of run.
	outage outage
}

// queued is a message that waits to be written.
type queued struct {
	message
	sizeBytes int
	since     time.Time
}

// isLate tells whether the message may no longer be sent.
func (q queued) isLate() bool {
	return q.GetType() == raftpb.MsgProp && time.Since(q.since) > maxProposalWait
}

// startSender starts a sender. old is the sender for the peer's old URLs, or nil; it still
// sends the messages in its queue.
func startSender(t *Transport, id uint64, urls []string, old *sender) *sender {
	s := &sender{t: t, id: id, urls: urls, old: old, observer: t.c.Observer.Peer(id), done: make(chan struct{}), wake: make(chan struct{}, 1)}
	s.ctx, s.quit = context.WithCancel(t.ctx)
	if old != nil {
		context.AfterFunc(s.ctx, old.stop)
		late := time.AfterFunc(t.handOver, s.takeOver)
		context.AfterFunc(s.ctx, func() { late.Stop() })
	}
	go s.run(old)
	return s
}

func (s *sender) stop() { s.quit() }

func (s *sender) url() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.urls[s.next%len(s.urls)]
}

func (s *sender) connectedSince() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.old != nil {
		return s.old.connectedSince()
	}
	return s.since
}

// send queues a message. It drops the message if the peer is not connected or too slow.
func (s *sender) send(m message) {
	if s.enqueue(m) {
		return
	}
	s.observer.Sent(0, errDropped)
	if g := s.t.c.Handler.Group(m.group); g != nil {
		g.Unreachable(s.id) // the other groups have lost nothing
	}
	s.giveBack(m)
}

// giveBack returns a proposal to the handler, since raft does not send it again.
func (s *sender) giveBack(m message) {
	if m.GetType() != raftpb.MsgProp {
		return
	}
	if g := s.t.c.Handler.Group(m.group); g != nil {
		g.Unsent(m.Message)
	}
}

func (s *sender) enqueue(m message) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.old != nil {
		return s.old.enqueue(m)
	}
	size := proto.Size(m.Message)
	full := len(s.queue) >= maxQueueMessages || s.queueBytes >= maxQueueBytes
	if full || s.since.IsZero() {
		return false
	}
	s.queue = append(s.queue, queued{m, size, time.Now()})
	s.queueBytes += size
	s.wakeUp()
	return true
}

func (s *sender) wakeUp() {
	select {
	case s.wake <- struct{}{}:
	default: // it is awake already
	}
}

// takeOver makes this sender take all further messages. The sender for the old URLs
// ends once it has written its queue.
func (s *sender) takeOver() {
	s.mu.Lock()
	old := s.old
	s.old = nil
	down := s.since.IsZero()
	s.mu.Unlock()
	if old == nil {
		return
	}
	old.retire()
	if down {
		s.observer.Connected(false) // the old one was connected
	}
}

// retire ends a sender once its queue is empty. Without a connection it ends at once.
func (s *sender) retire() {
	s.takeOver() // it may not have taken over yet
	s.mu.Lock()
	s.retired = true
	down := s.since.IsZero()
	s.mu.Unlock()
	if down {
		s.stop()
		return
	}
	s.wakeUp()
}

// take returns the oldest messages, about as many as one write has to send in time. The others
// stay in the queue, where they can still become late.
func (s *sender) take() []queued {
	s.mu.Lock()
	defer s.mu.Unlock()
	n, bytes := 0, 0
	for ; n < len(s.queue) && bytes < writePiece; n++ {
		bytes += s.queue[n].sizeBytes
	}
	taken := s.queue[:n]
	s.queueBytes -= bytes
	if s.queue = s.queue[n:]; len(s.queue) > 0 {
		s.wakeUp()
	}
	return taken
}

// run connects again and again until stop is called. It ends after the old sender.
func (s *sender) run(old *sender) {
	defer func() {
		if old != nil {
			<-old.done
		}
		close(s.done)
	}()
	backoff := minBackoff
	for s.ctx.Err() == nil {
		conn, err := s.dial()
		if err == nil {
			began := time.Now()
			err = s.stream(conn)
			backoff = minBackoff
			if time.Since(began) >= maxBackoff {
				backoff = 0
			}
		}
		s.lost(err)
		select {
		case <-s.ctx.Done():
		case <-time.After(backoff):
		}
		if backoff = min(max(2*backoff, minBackoff), maxBackoff); errors.Is(err, syscall.ECONNREFUSED) {
			backoff = min(backoff, refusedBackoff)
		}
	}
}

// lost notes that there is no connection, and drops the queue. Raft sends again what is
// needed.
func (s *sender) lost(err error) {
	s.mu.Lock()
	was := !s.since.IsZero()
	s.mu.Unlock()
	if was && !errors.Is(err, errRetired) {
		s.t.c.Handler.Disconnected(s.id) // before giveBack, which reports the messages that are not lost
	}
	s.mu.Lock()
	s.since = time.Time{}
	if was {
		s.absence = absence{began: time.Now()}
	} else {
		s.absence.note(err)
	}
	waiting := s.queue
	s.queue, s.queueBytes = nil, 0
	s.next++
	retired := s.retired
	s.mu.Unlock()
	for _, m := range waiting {
		s.giveBack(m.message)
	}
	if retired {
		s.quit() // the new sender reports on the peer now
		return
	}
	if was {
		s.observer.Connected(false)
	}
	if !was && s.ctx.Err() == nil {
		s.t.reportEnded(s.id)
		s.reportOutage(err)
	}
	if was && s.ctx.Err() == nil {
		s.outage = outage{}
		s.t.c.Logger.Warn("lost connection to peer", "peer", fmt.Sprintf("%x", s.id), "error", err)
		s.t.c.Handler.Unreachable(s.id)
	}
}

// stream writes messages until the connection fails or stop is called.
func (s *sender) stream(conn net.Conn) error {
	failed := make(chan error, 1)
	ctx, cancel := context.WithCancel(s.ctx)
	listening := make(chan struct{})
	go func() {
		defer close(listening)
		failed <- listen(conn)
	}()
	// Closing the connection ends listen. Wait for that.
	defer func() { cancel(); _ = conn.Close(); <-listening }()
	s.mu.Lock()
	s.since, s.absence = time.Now(), absence{}
	s.mu.Unlock()
	s.observer.Connected(true)
	s.takeOver()
	// Start scripts wait for this line of etcd's log.
	s.t.c.Logger.Info("established TCP streaming connection with remote peer", "local-member-id", fmt.Sprintf("%x", s.t.c.ID), "remote-peer-id", fmt.Sprintf("%x", s.id))
	keepalive := time.NewTicker(keepaliveInterval)
	defer keepalive.Stop()
	var buf []byte
	for {
		buf = buf[:0]
		select {
		case <-ctx.Done():
			return ctx.Err()
		case err := <-failed:
			return err
		case <-keepalive.C:
			buf = append(buf, 0, 0, 0, 0)
			if took, ok := roundTrip(conn); ok {
				s.observer.RoundTrip(took)
			}
		case <-s.wake:
			runtime.Gosched() // raft may have more messages for the same write
			var err error
			if buf, err = s.encode(buf); err != nil {
				return err
			}
		}
		last := s.last()
		n, err := write(ctx, conn, buf)
		s.observer.Sent(n, err)
		if err != nil {
			return err
		}
		if last {
			s.finish(conn, failed)
			return errRetired
		}
		if cap(buf) > 8<<20 {
			buf = nil
		}
	}
}

// last tells whether there will be no more messages.
func (s *sender) last() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.retired && len(s.queue) == 0
}

// finish ends a connection without losing messages: the other side reads all of them,
// and then closes it.
func (s *sender) finish(conn net.Conn, closed <-chan error) {
	s.quit()
	half, ok := conn.(interface{ CloseWrite() error })
	if !ok || half.CloseWrite() != nil {
		return
	}
	// This waits no longer than keepaliveTimeout.
	s.t.c.Logger.Debug("connection to old URLs of a peer ended", "peer", fmt.Sprintf("%x", s.id), "error", <-closed)
}

// encode appends the next messages to buf. Late ones go back.
func (s *sender) encode(buf []byte) ([]byte, error) {
	var err error
	taken := s.take()
	defer clear(taken) // the queue may use the same memory for long
	for _, m := range taken {
		if m.isLate() {
			s.giveBack(m.message)
			continue
		}
		if buf, err = appendFrame(buf, m.group, m.Message); err != nil {
			return nil, err
		}
	}
	return buf, nil
}

// listen reads the keepalives of the other side.
func listen(conn net.Conn) error {
	var b [64]byte
	for {
		if err := conn.SetReadDeadline(time.Now().Add(keepaliveTimeout)); err != nil {
			return err
		}
		if _, err := conn.Read(b[:]); err != nil {
			return err
		}
	}
}
