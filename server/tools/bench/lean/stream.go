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
	c        *Conn
	exchange exchange
	opened   bool // the first message was sent; accessed only by Send

	changed chan struct{} // signaled when the fields below change
	// Guarded by Conn.mu:
	in       []byte
	consumed int // number of bytes of recvBuf that Receive has consumed
	credited int // number of bytes of recvBuf that have been counted toward a WINDOW_UPDATE
	ended    bool
	err      error // io.EOF if the stream finished successfully
}

// NewStream creates a stream, which the first Send opens.
func (c *Conn) NewStream(method string) *Stream {
	s := &Stream{c: c, changed: make(chan struct{}, 1)}
	s.exchange.method, s.exchange.handler = method, s
	return s
}

// Send sends a message, or buffers it until flow control allows. It does not block.
func (s *Stream) Send(m proto.Message) error {
	if !s.opened {
		s.opened = true
		return s.c.begin(&s.exchange, m, false)
	}
	s.c.mu.Lock()
	defer s.c.unlockAndFlush()
	if s.ended {
		return s.err
	}
	return s.c.sendMessage(&s.exchange, m)
}

// CloseSend tells the server that no more messages follow.
func (s *Stream) CloseSend() {
	s.c.mu.Lock()
	defer s.c.unlockAndFlush()
	x := &s.exchange
	if x.sendClosed = true; s.c.active[x.id] == x && len(x.unsent) == 0 {
		s.c.sendBuffered(x)
	}
}

// Close cancels the stream in both directions. Receive then returns an error.
func (s *Stream) Close() {
	s.c.mu.Lock()
	x := &s.exchange
	if s.c.active[x.id] == x {
		s.c.abort(x)
	} else {
		s.c.queued = without(s.c.queued, x)
	}
	s.c.unlockAndFlush()
	s.finish(status.Error(codes.Canceled, "the stream was closed"))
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
		case <-s.changed:
		case <-ctx.Done():
			return status.FromContextError(ctx.Err()).Err()
		}
	}
}

// tryReceive decodes the next message if it has arrived completely.
func (s *Stream) tryReceive(m proto.Message) (bool, error) {
	s.c.mu.Lock()
	defer s.c.unlockAndFlush()
	rest := s.in[s.consumed:]
	n, err := messageLength(rest)
	if err != nil {
		return false, err
	}
	if n >= 0 && len(rest) >= messagePrefixBytes+n {
		s.consumed += messagePrefixBytes + n
		s.releaseWindow(s.consumed)
		err = decode(rest[messagePrefixBytes:messagePrefixBytes+n], m)
		if s.consumed == len(s.in) {
			s.in, s.consumed, s.credited = s.in[:0], 0, 0
		}
		return true, err
	}
	s.releaseWindow(len(s.in)) // otherwise a message larger than the window could never arrive completely
	switch {
	case !s.ended:
		return false, nil
	case len(rest) > 0 && errors.Is(s.err, io.EOF):
		return false, status.Error(codes.Internal, "the stream ended in the middle of a message")
	default:
		return false, s.err
	}
}

// releaseWindow returns flow control credit for the first n bytes of recvBuf. The caller must hold mu.
func (s *Stream) releaseWindow(n int) {
	x := &s.exchange
	if n > s.credited {
		x.unackedBytes += n - s.credited
		s.credited = n
	}
	if x.unackedBytes >= s.c.opt.StreamWindow/2 && s.c.active[x.id] == x {
		s.c.sendWindowUpdate(x.id, &x.unackedBytes)
	}
}

func (s *Stream) deliver(b []byte) {
	if len(s.in)+len(b) > math.MaxInt32 {
		return // exceeds any window that was granted
	}
	if s.consumed > len(s.in)/2 { // compact only when at least half is consumed, to amortize the copy
		s.in = append(s.in[:0], s.in[s.consumed:]...)
		s.credited -= s.consumed
		s.consumed = 0
	}
	s.in = append(s.in, b...)
	s.notify()
}

func (s *Stream) finish(err error) {
	if err == nil {
		err = io.EOF
	}
	s.c.mu.Lock()
	if !s.ended {
		s.ended, s.err = true, err
	}
	s.c.mu.Unlock()
	s.notify()
}

func (s *Stream) notify() {
	select {
	case s.changed <- struct{}{}:
	default:
	}
}
