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

	"metastore.io/metastore/server/sys/tick"
)

const (
	// maxQueueMessages and maxQueueBytes limit the send queue of one peer. While the queue is below
	// maxQueueBytes, it accepts a message of any size, because a single message may be larger than the limit.
	maxQueueMessages = 4096
	maxQueueBytes    = 128 << 20
	// maxProposalQueueTime limits how long a proposal that is being forwarded to the leader may wait in the
	// send queue. Older proposals are not sent, because a write must not take effect long after its client
	// has timed out.
	maxProposalQueueTime = 2 * time.Second
	// keepaliveInterval is how often each side sends a keepalive, and keepaliveTimeout
	// how long the other side waits for one.
	keepaliveInterval = 500 * time.Millisecond
	keepaliveTimeout  = 3 * time.Second
	writeTimeout      = 5 * time.Second
	// minReconnectBackoff and maxReconnectBackoff bound the delay between connection attempts. There is no
	// delay after a connection that lasted at least maxReconnectBackoff.
	minReconnectBackoff = peerExitGracePeriod
	maxReconnectBackoff = time.Second
	// maxConnRefusedBackoff caps the reconnect delay while the peer's host refuses connections, since such
	// attempts are cheap. Reconnecting quickly also helps if the peer bootstrapped the cluster alone and has
	// restarted without its data: the incoming connection tells it that the cluster has other members.
	maxConnRefusedBackoff = 50 * time.Millisecond
	// urlSwitchTimeout is how long messages still go to a peer's old URLs after a URL change, while there is
	// no connection to the new URLs yet. It is long enough to connect, but short enough not to delay an
	// election if the new URLs are wrong.
	urlSwitchTimeout = 500 * time.Millisecond
)

// errMessageDropped means that a message was dropped because the queue is full or there is no connection.
var errMessageDropped = errors.New("peer: message dropped")

// errSenderReplaced means that a streamSender has stopped because the peer's URLs changed and a new
// streamSender has taken over.
var errSenderReplaced = errors.New("peer: the peer's URLs have changed")

// streamSender owns the outgoing stream connection to one peer.
type streamSender struct {
	transport *Transport
	peerID    uint64
	peerURLs  []string
	observer  PeerObserver
	cancel    context.CancelFunc
	ctx       context.Context
	doneCh    chan struct{}
	wakeCh    chan struct{}

	mu sync.Mutex
	// queue holds the messages to write, oldest first.
	queue      []queuedMessage
	queueBytes int
	// connectedAt is when the connection was established, or zero if there is none.
	connectedAt time.Time
	// exitDetector tracks whether the peer's process has exited. It is updated while there is no connection.
	exitDetector peerExitDetector
	// dialAttemptCount counts the connection attempts, and selects the URL for the next one.
	dialAttemptCount int
	// previousSender is the sender for the peer's old URLs after a URL change, or nil. Messages are queued on
	// it until this sender has connected. Lock order: this sender's mu before previousSender.mu.
	previousSender *streamSender
	// isDraining is true if the sender has been replaced, and will stop once its queue is empty.
	isDraining bool
	// outageLogState limits how often an unreachable peer is logged. Only the goroutine that executes run accesses
	// it.
	outageLogState connectionOutage
}

// queuedMessage is a message that is waiting to be written.
type queuedMessage struct {
	groupMessage
	sizeBytes int
	queuedAt  time.Time
}

// isExpired reports whether the message is a proposal that is too old to be sent.
func (q queuedMessage) isExpired() bool {
	return q.GetType() == raftpb.MsgProp && time.Since(q.queuedAt) > maxProposalQueueTime
}

// startStreamSender starts the sender goroutine for a peer. If the peer's URLs have changed, old is the
// sender for the old URLs, which still sends the messages in its queue. Otherwise old is nil.
func startStreamSender(t *Transport, id uint64, urls []string, old *streamSender) *streamSender {
	s := &streamSender{
		transport: t, peerID: id, peerURLs: urls, previousSender: old, observer: t.cfg.Observer.ForPeer(id),
		doneCh: make(chan struct{}), wakeCh: make(chan struct{}, 1),
	}
	s.ctx, s.cancel = context.WithCancel(t.ctx)
	if old != nil {
		context.AfterFunc(s.ctx, old.stop)
		switchTimer := time.AfterFunc(t.urlSwitchTimeout, s.switchToNewURLs)
		context.AfterFunc(s.ctx, func() { switchTimer.Stop() })
	}
	go s.run(old)
	return s
}

func (s *streamSender) stop() { s.cancel() }

func (s *streamSender) currentURL() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.peerURLs[s.dialAttemptCount%len(s.peerURLs)]
}

func (s *streamSender) connectedSince() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.previousSender != nil {
		return s.previousSender.connectedSince()
	}
	return s.connectedAt
}

// send queues a message, or drops it if the peer is disconnected or too slow.
func (s *streamSender) send(m groupMessage) {
	if s.enqueue(m) {
		return
	}
	s.observer.ObserveSend(0, errMessageDropped)
	if g := s.transport.cfg.Handler.GroupHandler(m.groupID); g != nil {
		g.ReportUnreachable(s.peerID) // notify only the Raft group whose message was dropped
	}
	s.reportUnsentProposal(m)
}

// reportUnsentProposal passes a proposal that could not be sent to GroupHandler.HandleUnsentProposal for a
// retry, because Raft does not resend proposals. It ignores other message types.
func (s *streamSender) reportUnsentProposal(m groupMessage) {
	if m.GetType() != raftpb.MsgProp {
		return
	}
	if g := s.transport.cfg.Handler.GroupHandler(m.groupID); g != nil {
		g.HandleUnsentProposal(m.Message)
	}
}

func (s *streamSender) enqueue(m groupMessage) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.previousSender != nil {
		return s.previousSender.enqueue(m)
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

func (s *streamSender) wakeUp() {
	select {
	case s.wakeCh <- struct{}{}:
	default:
		// A wakeup is already pending.
	}
}

// switchToNewURLs switches over to the peer's new URLs: from now on, messages are queued on this
// sender. The sender for the old URLs stops after it has written its queued messages.
func (s *streamSender) switchToNewURLs() {
	s.mu.Lock()
	old := s.previousSender
	s.previousSender = nil
	down := s.connectedAt.IsZero()
	s.mu.Unlock()
	if old == nil {
		return
	}
	old.stopAfterDraining()
	if down {
		s.observer.SetConnected(false) // reset the connection metric, which may still reflect the connection to the old URLs
	}
}

// stopAfterDraining stops the sender once its queue is empty, or immediately if it has no connection.
func (s *streamSender) stopAfterDraining() {
	s.switchToNewURLs() // if the peer's URLs changed twice in quick succession, also stop the sender for the oldest URLs
	s.mu.Lock()
	s.isDraining = true
	down := s.connectedAt.IsZero()
	s.mu.Unlock()
	if down {
		s.stop()
		return
	}
	s.wakeUp()
}

// dequeueBatch removes and returns the oldest queued messages, up to about writeChunkBytes. The rest stay in
// the queue, so that proposals among them can still expire if the connection is slow.
func (s *streamSender) dequeueBatch() []queuedMessage {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := 0
	bytes := 0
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

// run connects to the peer and sends messages, reconnecting until stop is called. old is the sender for the
// peer's previous URLs, or nil. run returns only after old has stopped.
func (s *streamSender) run(old *streamSender) {
	defer func() {
		if old != nil {
			<-old.doneCh
		}
		close(s.doneCh)
	}()
	backoff := minReconnectBackoff
	for s.ctx.Err() == nil {
		conn, err := s.dial()
		if err == nil {
			began := time.Now()
			err = s.streamMessages(conn)
			backoff = minReconnectBackoff
			if time.Since(began) >= maxReconnectBackoff {
				backoff = 0
			}
		}
		s.handleDisconnect(err)
		select {
		case <-s.ctx.Done():
		case <-time.After(backoff):
		}
		if backoff = min(max(2*backoff, minReconnectBackoff), maxReconnectBackoff); errors.Is(err, syscall.ECONNREFUSED) {
			backoff = min(backoff, maxConnRefusedBackoff)
		}
	}
}

// handleDisconnect cleans up after a lost connection or a failed dial. It drops the queued messages, which
// Raft resends as needed, and hands queued proposals back for a retry.
func (s *streamSender) handleDisconnect(err error) {
	s.mu.Lock()
	wasConnected := !s.connectedAt.IsZero()
	s.mu.Unlock()
	if wasConnected && !errors.Is(err, errSenderReplaced) {
		// Report the disconnect before returning the unsent proposals. HandleDisconnect marks all proposals
		// forwarded to this peer as possibly lost, and reportUnsentProposal then clears that mark for those
		// that never left the queue.
		s.transport.cfg.Handler.HandleDisconnect(s.peerID)
	}
	s.mu.Lock()
	s.connectedAt = time.Time{}
	if wasConnected {
		s.exitDetector = peerExitDetector{disconnectedAt: time.Now()}
	} else {
		s.exitDetector.recordDialResult(err)
	}
	waiting := s.queue
	s.queue = nil
	s.queueBytes = 0
	s.dialAttemptCount++
	draining := s.isDraining
	s.mu.Unlock()
	for _, m := range waiting {
		s.reportUnsentProposal(m.groupMessage)
	}
	if draining {
		s.cancel() // a sender for the peer's new URLs has taken over, and updates the connection metric
		return
	}
	if wasConnected {
		s.observer.SetConnected(false)
	}
	if !wasConnected && s.ctx.Err() == nil {
		s.transport.checkPeerExited(s.peerID)
		s.logOutage(err)
	}
	if wasConnected && s.ctx.Err() == nil {
		s.outageLogState = connectionOutage{}
		s.transport.cfg.Logger.Warn("lost connection to peer", "peer", fmt.Sprintf("%x", s.peerID), "error", err)
		s.transport.cfg.Handler.ReportUnreachable(s.peerID)
	}
}

// streamMessages writes messages until the connection fails or stop is called.
func (s *streamSender) streamMessages(conn net.Conn) error {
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
	s.connectedAt = time.Now()
	s.exitDetector = peerExitDetector{}
	s.mu.Unlock()
	s.observer.SetConnected(true)
	s.switchToNewURLs()
	// The wording is etcd's, because existing startup scripts wait for this log line.
	s.transport.cfg.Logger.Info("established TCP streaming connection with remote peer", "local-member-id",
		fmt.Sprintf("%x", s.transport.cfg.ID), "remote-peer-id", fmt.Sprintf("%x", s.peerID))
	keepalive := time.NewTimer(tick.Until(keepaliveInterval))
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
			keepalive.Reset(tick.Until(keepaliveInterval))
			buf = append(buf, 0, 0, 0, 0)
			if took, ok := roundTripTime(conn); ok {
				s.observer.ObserveRoundTripTime(took)
			}
		case <-s.wakeCh:
			runtime.Gosched() // yield the CPU, so that Raft can queue more messages to send in the same write
			var err error
			if buf, err = s.encodeNextBatch(buf); err != nil {
				return err
			}
		}
		drained := s.isDrained()
		n, err := writeChunked(ctx, conn, buf)
		s.observer.ObserveSend(n, err)
		if err != nil {
			return err
		}
		if drained {
			s.closeGracefully(conn, failed)
			return errSenderReplaced
		}
		if cap(buf) > 8<<20 {
			buf = nil
		}
	}
}

// isDrained reports whether the sender has been replaced by one for new URLs and has no messages left to
// send.
func (s *streamSender) isDrained() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.isDraining && len(s.queue) == 0
}

// closeGracefully half-closes the connection, so that the peer reads all messages before it closes its side.
func (s *streamSender) closeGracefully(conn net.Conn, closed <-chan error) {
	s.cancel()
	half, ok := conn.(interface{ CloseWrite() error })
	if !ok || half.CloseWrite() != nil {
		return
	}
	// Reading from the channel closed waits until the peer closes its side of the connection, for at most
	// keepaliveTimeout.
	s.transport.cfg.Logger.Debug("closed the connection to a peer's old URLs", "peer", fmt.Sprintf("%x", s.peerID), "error", <-closed)
}

// encodeNextBatch dequeues the next messages and appends their frames to buf. Proposals that have been queued
// for too long are handed back to the group's handler instead of being sent.
func (s *streamSender) encodeNextBatch(buf []byte) ([]byte, error) {
	var err error
	batch := s.dequeueBatch()
	defer clear(batch) // let the messages be garbage collected, since the queue shares the batch's array
	for _, m := range batch {
		if m.isExpired() {
			s.reportUnsentProposal(m.groupMessage)
			continue
		}
		if buf, err = appendFrame(buf, m.groupID, m.Message); err != nil {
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
