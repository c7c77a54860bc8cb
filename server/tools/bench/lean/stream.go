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
	begun    bool // the first message was sent; accessed only by Send

	more chan struct{} // signaled when the fields below change
	// Guarded by Conn.mu:
	in       []byte
	from     int // number of bytes of in that Receive has consumed
	credited int // number of bytes of in that have been counted toward a WINDOW_UPDATE
	ended    bool
	err      error // io.EOF if the stream finished successfully
}

// NewStream creates a stream, which the first Send opens.
func (c *Conn) NewStream(method string) *Stream {
	s := &Stream{c: c, more: make(chan struct{}, 1)}
	s.exchange.method, s.exchange.owner = method, s
	return s
}

// Send sends a message, or buffers it until flow control allows. It does not block.
func (s *Stream) Send(m proto.Message) error {
	if !s.begun {
		s.begun = true
		return s.c.begin(&s.exchange, m, false)
	}
	s.c.mu.Lock()
	defer s.c.unlockAndSignal()
	if s.ended {
		return s.err
	}
	return s.c.sendMessage(&s.exchange, m)
}

// CloseSend tells the server that no more messages follow.
func (s *Stream) CloseSend() {
	s.c.mu.Lock()
	defer s.c.unlockAndSignal()
	x := &s.exchange
	if x.bodyEnds = true; s.c.live[x.id] == x && len(x.unsent) == 0 {
		s.c.pump(x)
	}
}

// Close cancels the stream in both directions. Receive then returns an error.
func (s *Stream) Close() {
	s.c.mu.Lock()
	x := &s.exchange
	if s.c.live[x.id] == x {
		s.c.abort(x)
	} else {
		s.c.queued = without(s.c.queued, x)
	}
	s.c.unlockAndSignal()
	s.finish(status.Error(codes.Canceled, "the stream was closed"))
}

// Receive blocks until a message arrives, the stream finishes or ctx is canceled. It returns io.EOF if the
// stream finished successfully.
func (s *Stream) Receive(ctx context.Context, m proto.Message) error {
	for {
		ok, err := s.take(m)
		if ok || err != nil {
			return err
		}
		select {
		case <-s.more:
		case <-ctx.Done():
			return status.FromContextError(ctx.Err()).Err()
		}
	}
}

// tryReceive decodes the next message if it has arrived completely.
func (s *Stream) take(m proto.Message) (bool, error) {
	s.c.mu.Lock()
	defer s.c.unlockAndSignal()
	rest := s.in[s.from:]
	n, err := messageLength(rest)
	if err != nil {
		return false, err
	}
	if n >= 0 && len(rest) >= messagePrefix+n {
		s.from += messagePrefix + n
		s.grant(s.from)
		err = decode(rest[messagePrefix:messagePrefix+n], m)
		if s.from == len(s.in) {
			s.in, s.from, s.credited = s.in[:0], 0, 0
		}
		return true, err
	}
	s.grant(len(s.in)) // otherwise a message larger than the window could never arrive completely
	switch {
	case !s.ended:
		return false, nil
	case len(rest) > 0 && errors.Is(s.err, io.EOF):
		return false, status.Error(codes.Internal, "the stream ended in the middle of a message")
	default:
		return false, s.err
	}
}

// releaseWindow returns flow control credit for the first n bytes of in. The caller must hold mu.
func (s *Stream) grant(n int) {
	x := &s.exchange
	if n > s.credited {
		x.uncredit += n - s.credited
		s.credited = n
	}
	if x.uncredit >= s.c.opt.StreamWindow/2 && s.c.live[x.id] == x {
		s.c.credit(x.id, &x.uncredit)
	}
}

func (s *Stream) deliver(b []byte) {
	if len(s.in)+len(b) > math.MaxInt32 {
		return // exceeds any window that was granted
	}
	if s.from > len(s.in)/2 { // compact only when at least half is consumed, to amortize the copy
		s.in = append(s.in[:0], s.in[s.from:]...)
		s.credited -= s.from
		s.from = 0
	}
	s.in = append(s.in, b...)
	s.tell()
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
	s.tell()
}

func (s *Stream) tell() {
	select {
	case s.more <- struct{}{}:
	default:
	}
}
