//go:build unix

package grpcserver

import (
	"errors"
	"io"
	"net"
	"syscall"

	"github.com/soheilhy/cmux"
)

// maxReadsPerFlush is how many consecutive reads may return data before the reader flushes its responses.
const maxReadsPerFlush = 4

// socket lets the goroutine that reads a connection also write to it, which saves waking another goroutine.
// The reader flushes just before it would block. Its writes are non-blocking, because otherwise both sides
// could deadlock waiting for each other to read. Only the reader uses a socket.
type socket struct {
	raw syscall.RawConn
	// flush writes the queued responses.
	flush func() error
	// reads counts the reads since the last flush.
	reads int

	// tryReceiveFunc and trySendFunc are the method values tryReceive and trySend, stored to avoid an
	// allocation per call. The fields after them hold their arguments and results.
	receive, send      func(fd uintptr) bool
	in, out            []byte
	received, sent     int
	receiveErr, outErr error
}

// newSocket returns the socket of a plaintext connection, or nil if nc does not expose one.
func newSocket(nc net.Conn, flush func() error) *socket {
	if m, ok := nc.(*cmux.MuxConn); ok {
		nc = m.Conn
	}
	c, ok := nc.(syscall.Conn)
	if !ok {
		return nil
	}
	raw, err := c.SyscallConn()
	if err != nil {
		return nil
	}
	s := &socket{raw: raw, flush: flush}
	s.receive, s.send = s.tryReceive, s.trySend
	return s
}

// Read implements io.Reader.
func (s *socket) Read(b []byte) (int, error) {
	s.in, s.received, s.receiveErr = b, 0, nil // tryReceive is not called on a closed connection
	err := s.raw.Read(s.receive)
	s.in = nil
	if err == nil {
		err = s.receiveErr
	}
	if err == nil && s.received == 0 {
		err = io.EOF
	}
	return s.received, err
}

// tryReceive returns false if no data is available. The runtime then waits for data and calls it again.
func (s *socket) tryReceive(fd uintptr) bool {
	s.received, s.receiveErr = retryInterrupted(syscall.Read, fd, s.in)
	if s.reads++; s.received > 0 && s.reads < maxReadsPerFlush {
		return true
	}
	s.reads = 0
	if err := s.flush(); err != nil {
		s.received, s.receiveErr = 0, err
	}
	if errors.Is(s.receiveErr, syscall.EAGAIN) {
		return false
	}
	return true
}

// write writes as much of b as possible without blocking.
func (s *socket) write(b []byte) (int, error) {
	s.out, s.sent, s.outErr = b, 0, nil
	err := s.raw.Write(s.send)
	s.out = nil
	return s.sent, errors.Join(err, s.outErr)
}

func (s *socket) trySend(fd uintptr) bool {
	if s.sent, s.outErr = retryInterrupted(syscall.Write, fd, s.out); errors.Is(s.outErr, syscall.EAGAIN) {
		s.outErr = nil
	}
	return true
}

// retryInterrupted retries a system call while it fails with EINTR. The returned count is never negative.
func retryInterrupted(call func(int, []byte) (int, error), fd uintptr, b []byte) (int, error) {
	for {
		n, err := call(int(fd), b)
		if !errors.Is(err, syscall.EINTR) {
			return max(n, 0), err
		}
	}
}
