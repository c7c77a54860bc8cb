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
	// maxQueueMessages and maxQueueBytes limit the queue of one peer. Below the byte limit, a message of any
	// size is accepted, because a single request may exceed it.
	maxQueueMessages = 4096
	maxQueueBytes    = 128 << 20
	// maxProposalWait limits how long a forwarded proposal may stay in the queue. A write must not take
	// effect long after its client has timed out.
	maxProposalWait = 2 * time.Second
	// keepaliveInterval is how often each side sends a keepalive, and keepaliveTimeout
	// how long the other side waits for one.
	keepaliveInterval = 500 * time.Millisecond
	keepaliveTimeout  = 3 * time.Second
	writeTimeout      = 5 * time.Second
	// minBackoff and maxBackoff bound the delay between connection attempts. There is no delay after a
	// connection that lasted at least maxBackoff.
	minBackoff = exitGracePeriod
	maxBackoff = time.Second
	// refusedBackoff caps the delay while connections are refused, since attempts are cheap then. These
	// attempts also show a member that has lost its data that it has peers, in case it originally
	// bootstrapped the cluster alone.
	refusedBackoff = 50 * time.Millisecond
	// urlSwitchTimeout is how long the connection to a peer's old URLs stays in use while there is none to
	// its new URLs. It is long enough to connect, but too short to delay an election if the new URLs are
	// wrong.
	urlSwitchTimeout = 500 * time.Millisecond
)

// errDropped means that a message was dropped because the queue is full or there is no connection.
var errDropped = errors.New("peer: message dropped")

// errReplaced means that a sender has stopped because another one serves the peer's new URLs.
var errReplaced = errors.New("peer: the peer's URLs have changed")

// sender owns the outgoing stream connection to one peer.
type sender struct {
	transport *Transport
	id        uint64
	urls      []string
	observer  PeerObserver
	cancel    context.CancelFunc
	ctx       context.Context
	done      chan struct{}
	wake      chan struct{}

	mu sync.Mutex
	// queue holds the messages to write, oldest first.
	queue      []queuedMessage
	queueBytes int
	// connectedAt is when the connection was established, or zero if there is none.
	connectedAt time.Time
	// exitEvidence is collected while there is no connection.
	exitEvidence exitEvidence
	// attempts counts the connection attempts, and selects the URL for the next one.
	attempts int
	// predecessor is the sender for the peer's old URLs, or nil. It carries the messages until this sender is
	// connected. Lock order: this sender's mu before the predecessor's.
	predecessor *sender
	// isDraining is set if the sender stops once its queue is empty.
	draining bool
	// outage is owned by the goroutine that executes run.
	outage outage
}

// queuedMessage is a message that is waiting to be written.
type queuedMessage struct {
	message
	sizeBytes int
	queuedAt  time.Time
}

// isExpired reports whether the message is a proposal that is too old to be sent.
func (q queuedMessage) isExpired() bool {
	return q.GetType() == raftpb.MsgProp && time.Since(q.queuedAt) > maxProposalWait
}

// startSender starts a sender. old is the sender for the peer's old URLs, or nil; it still sends the messages
// in its queue.
func startSender(t *Transport, id uint64, urls []string, old *sender) *sender {
	s := &sender{transport: t, id: id, urls: urls, predecessor: old, observer: t.cfg.Observer.Peer(id), done: make(chan struct{}), wake: make(chan struct{}, 1)}
	s.ctx, s.cancel = context.WithCancel(t.ctx)
	if old != nil {
		context.AfterFunc(s.ctx, old.stop)
		switchTimer := time.AfterFunc(t.switchTimeout, s.takeOver)
		context.AfterFunc(s.ctx, func() { switchTimer.Stop() })
	}
	go s.run(old)
	return s
}

func (s *sender) stop() { s.cancel() }

func (s *sender) url() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.urls[s.attempts%len(s.urls)]
}

func (s *sender) connectedSince() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.predecessor != nil {
		return s.predecessor.connectedSince()
	}
	return s.connectedAt
}

// send queues a message, or drops it if the peer is disconnected or too slow.
func (s *sender) send(m message) {
	if s.enqueue(m) {
		return
	}
	s.observer.Sent(0, errDropped)
	if g := s.transport.cfg.Handler.Group(m.group); g != nil {
		g.Unreachable(s.id) // only this group has lost a message
	}
	s.returnProposal(m)
}

// returnProposal hands an unsent proposal back to the handler, because Raft does not resend proposals. It
// ignores other messages.
func (s *sender) returnProposal(m message) {
	if m.GetType() != raftpb.MsgProp {
		return
	}
	if g := s.transport.cfg.Handler.Group(m.group); g != nil {
		g.ProposalNotSent(m.Message)
	}
}

func (s *sender) enqueue(m message) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.predecessor != nil {
		return s.predecessor.enqueue(m)
	}
	size := proto.Size(m.Message)
	full := len(s.queue) >= maxQueueMessages || s.queueBytes >= maxQueueBytes
	if full || s.connectedAt.IsZero() {
		return false
	}
	s.queue = append(s.queue, queuedMessage{m, size, time.Now()})
	s.queueBytes += size
	s.wakeUp()
	return true
}

func (s *sender) wakeUp() {
	select {
	case s.wake <- struct{}{}:
	default: // a wakeup is already pending
	}
}

// takeOver routes all further messages to this sender. Its predecessor stops after writing its queue.
func (s *sender) takeOver() {
	s.mu.Lock()
	old := s.predecessor
	s.predecessor = nil
	down := s.connectedAt.IsZero()
	s.mu.Unlock()
	if old == nil {
		return
	}
	old.drain()
	if down {
		s.observer.Connected(false) // the predecessor had reported a connection
	}
}

// drain stops the sender once its queue is empty, or immediately if it has no connection.
func (s *sender) drain() {
	s.takeOver() // it may still have a predecessor of its own
	s.mu.Lock()
	s.draining = true
	down := s.connectedAt.IsZero()
	s.mu.Unlock()
	if down {
		s.stop()
		return
	}
	s.wakeUp()
}

// dequeue returns the oldest messages, up to about writeChunkBytes. The rest stay in the queue, where
// proposals can still expire.
func (s *sender) dequeue() []queuedMessage {
	s.mu.Lock()
	defer s.mu.Unlock()
	n, bytes := 0, 0
	for ; n < len(s.queue) && bytes < writeChunkBytes; n++ {
		bytes += s.queue[n].sizeBytes
	}
	batch := s.queue[:n]
	s.queueBytes -= bytes
	if s.queue = s.queue[n:]; len(s.queue) > 0 {
		s.wakeUp()
	}
	return batch
}

// run keeps reconnecting until stop is called. It returns only after the old sender has stopped.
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
		s.handleDisconnect(err)
		select {
		case <-s.ctx.Done():
		case <-time.After(backoff):
		}
		if backoff = min(max(2*backoff, minBackoff), maxBackoff); errors.Is(err, syscall.ECONNREFUSED) {
			backoff = min(backoff, refusedBackoff)
		}
	}
}

// handleDisconnect handles a lost connection or a failed attempt, and drops the queue. Raft resends what it
// needs.
func (s *sender) handleDisconnect(err error) {
	s.mu.Lock()
	wasConnected := !s.connectedAt.IsZero()
	s.mu.Unlock()
	if wasConnected && !errors.Is(err, errReplaced) {
		s.transport.cfg.Handler.Disconnected(s.id) // before returnUnsentProposal, which marks the proposals that were never sent as safe to retry
	}
	s.mu.Lock()
	s.connectedAt = time.Time{}
	if wasConnected {
		s.exitEvidence = exitEvidence{disconnectedAt: time.Now()}
	} else {
		s.exitEvidence.recordDial(err)
	}
	waiting := s.queue
	s.queue, s.queueBytes = nil, 0
	s.attempts++
	draining := s.draining
	s.mu.Unlock()
	for _, m := range waiting {
		s.returnProposal(m.message)
	}
	if draining {
		s.cancel() // the new sender now reports the peer's state
		return
	}
	if wasConnected {
		s.observer.Connected(false)
	}
	if !wasConnected && s.ctx.Err() == nil {
		s.transport.checkExited(s.id)
		s.reportOutage(err)
	}
	if wasConnected && s.ctx.Err() == nil {
		s.outage = outage{}
		s.transport.cfg.Logger.Warn("lost connection to peer", "peer", fmt.Sprintf("%x", s.id), "error", err)
		s.transport.cfg.Handler.Unreachable(s.id)
	}
}

// stream writes messages until the connection fails or stop is called.
func (s *sender) stream(conn net.Conn) error {
	failed := make(chan error, 1)
	ctx, cancel := context.WithCancel(s.ctx)
	listening := make(chan struct{})
	go func() {
		defer close(listening)
		failed <- readKeepalives(conn)
	}()
	// Closing the connection stops readKeepalives; wait for it to return.
	defer func() { cancel(); _ = conn.Close(); <-listening }()
	s.mu.Lock()
	s.connectedAt, s.exitEvidence = time.Now(), exitEvidence{}
	s.mu.Unlock()
	s.observer.Connected(true)
	s.takeOver()
	// Startup scripts wait for this etcd log line.
	s.transport.cfg.Logger.Info("established TCP streaming connection with remote peer", "local-member-id", fmt.Sprintf("%x", s.transport.cfg.ID), "remote-peer-id", fmt.Sprintf("%x", s.id))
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
			runtime.Gosched() // let Raft queue more messages for the same write
			var err error
			if buf, err = s.encode(buf); err != nil {
				return err
			}
		}
		drained := s.isDrained()
		n, err := writeChunked(ctx, conn, buf)
		s.observer.Sent(n, err)
		if err != nil {
			return err
		}
		if drained {
			s.closeGracefully(conn, failed)
			return errReplaced
		}
		if cap(buf) > 8<<20 {
			buf = nil
		}
	}
}

// isDrained reports whether the sender is draining and its queue is empty.
func (s *sender) isDrained() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.draining && len(s.queue) == 0
}

// closeGracefully half-closes the connection, so that the peer reads all messages before it closes its side.
func (s *sender) closeGracefully(conn net.Conn, closed <-chan error) {
	s.cancel()
	half, ok := conn.(interface{ CloseWrite() error })
	if !ok || half.CloseWrite() != nil {
		return
	}
	// This blocks for at most keepaliveTimeout.
	s.transport.cfg.Logger.Debug("closed the connection to a peer's old URLs", "peer", fmt.Sprintf("%x", s.id), "error", <-closed)
}

// encode appends the next queued messages to buf. Expired proposals are returned to the handler instead.
func (s *sender) encode(buf []byte) ([]byte, error) {
	var err error
	batch := s.dequeue()
	defer clear(batch) // the queue may keep the backing array alive
	for _, m := range batch {
		if m.isExpired() {
			s.returnProposal(m.message)
			continue
		}
		if buf, err = appendFrame(buf, m.group, m.Message); err != nil {
			return nil, err
		}
	}
	return buf, nil
}

// readKeepalives reads the peer's keepalives until they stop or the connection fails.
func readKeepalives(conn net.Conn) error {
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
