package lean

import (
	"context"
	"errors"
	"io"
	"math"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// Stream is a bidirectional streaming RPC. One goroutine may send while another receives. If nobody calls
// Receive, the server blocks once the stream's window is full, but other streams continue.
type Stream struct {
	conn        *Conn
	http2Stream http2Stream
	opened      bool // opened is true once the first message has been sent. Only Send accesses it.

	stateChangedCh chan struct{} // This channel is signaled when data arrives or the stream finishes.
	// Conn.mu guards the following fields.
	recvBuf       []byte
	consumedBytes int // consumedBytes is the length of the prefix of recvBuf that Receive has already decoded.
	// flowControlReleasedBytes is the length of the prefix of recvBuf for which flow control credit has already been
	// released.
	flowControlReleasedBytes int
	finished                 bool
	finalErr                 error // finalErr is io.EOF if the stream finished successfully.
}

// NewStream creates a stream, which the first Send opens.
func (c *Conn) NewStream(method string) *Stream {
	s := &Stream{conn: c, stateChangedCh: make(chan struct{}, 1)}
	s.http2Stream.method = method
	s.http2Stream.handler = s
	return s
}

// Send sends a message, or buffers it until flow control allows. It does not block.
func (s *Stream) Send(m proto.Message) error {
	if !s.opened {
		s.opened = true
		return s.conn.startStream(&s.http2Stream, m, false)
	}
	s.conn.mu.Lock()
	defer s.conn.unlockAndFlush()
	if s.finished {
		return s.finalErr
	}
	return s.conn.sendMessage(&s.http2Stream, m)
}

// CloseSend tells the server that no more messages follow.
func (s *Stream) CloseSend() {
	s.conn.mu.Lock()
	defer s.conn.unlockAndFlush()
	x := &s.http2Stream
	if x.sendClosed = true; s.conn.openStreamByID[x.id] == x && len(x.unsentData) == 0 {
		s.conn.sendUnsentData(x)
	}
}

// Close cancels the stream in both directions. Receive then returns an error.
func (s *Stream) Close() {
	s.conn.mu.Lock()
	x := &s.http2Stream
	if s.conn.openStreamByID[x.id] == x {
		s.conn.resetStream(x)
	} else {
		s.conn.streamsAwaitingOpen = removeStreamFromList(s.conn.streamsAwaitingOpen, x)
	}
	s.conn.unlockAndFlush()
	s.onFinished(status.Error(codes.Canceled, "the stream was closed"))
}

// Receive blocks until a message arrives, the stream finishes or ctx is canceled. It returns io.EOF if the
// stream finished successfully.
func (s *Stream) Receive(ctx context.Context, m proto.Message) error {
	for {
		ok, err := s.tryReceive(m)
		if ok || err != nil {
			return err
		}
		select {
		case <-s.stateChangedCh:
		case <-ctx.Done():
			return status.FromContextError(ctx.Err()).Err()
		}
	}
}

// tryReceive decodes the next message if it has arrived completely.
func (s *Stream) tryReceive(m proto.Message) (bool, error) {
	s.conn.mu.Lock()
	defer s.conn.unlockAndFlush()
	rest := s.recvBuf[s.consumedBytes:]
	n, err := parseMessageLength(rest)
	if err != nil {
		return false, err
	}
	if n >= 0 && len(rest) >= messagePrefixBytes+n {
		s.consumedBytes += messagePrefixBytes + n
		s.releaseRecvWindow(s.consumedBytes)
		err = decodeMessage(rest[messagePrefixBytes:messagePrefixBytes+n], m)
		if s.consumedBytes == len(s.recvBuf) {
			s.recvBuf = s.recvBuf[:0]
			s.consumedBytes = 0
			s.flowControlReleasedBytes = 0
		}
		return true, err
	}
	// Return flow control credit for the incomplete message too. Otherwise a message larger than the window could never
	// arrive.
	s.releaseRecvWindow(len(s.recvBuf))
	switch {
	case !s.finished:
		return false, nil
	case len(rest) > 0 && errors.Is(s.finalErr, io.EOF):
		return false, status.Error(codes.Internal, "the stream ended in the middle of a message")
	default:
		return false, s.finalErr
	}
}

// releaseRecvWindow returns flow control credit for the first n bytes of recvBuf. The caller must hold mu.
func (s *Stream) releaseRecvWindow(n int) {
	x := &s.http2Stream
	if n > s.flowControlReleasedBytes {
		x.bytesSinceWindowUpdate += n - s.flowControlReleasedBytes
		s.flowControlReleasedBytes = n
	}
	if x.bytesSinceWindowUpdate >= s.conn.opts.StreamRecvWindowBytes/2 && s.conn.openStreamByID[x.id] == x {
		s.conn.sendWindowUpdate(x.id, &x.bytesSinceWindowUpdate)
	}
}

func (s *Stream) onResponseData(b []byte) {
	if len(s.recvBuf)+len(b) > math.MaxInt32 {
		return // Drop the data, because the server has sent more than the largest possible flow control window allows.
	}
	// Compact the buffer only when more than half of it has been consumed, to amortize the cost of the copy.
	if s.consumedBytes > len(s.recvBuf)/2 {
		s.recvBuf = append(s.recvBuf[:0], s.recvBuf[s.consumedBytes:]...)
		s.flowControlReleasedBytes -= s.consumedBytes
		s.consumedBytes = 0
	}
	s.recvBuf = append(s.recvBuf, b...)
	s.signalStateChanged()
}

func (s *Stream) onFinished(err error) {
	if err == nil {
		err = io.EOF
	}
	s.conn.mu.Lock()
	if !s.finished {
		s.finished = true
		s.finalErr = err
	}
	s.conn.mu.Unlock()
	s.signalStateChanged()
}

func (s *Stream) signalStateChanged() {
	select {
	case s.stateChangedCh <- struct{}{}:
	default:
	}
}
