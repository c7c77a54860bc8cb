//go:build unix

package grpcserver

import (
	"errors"
	"io"
	"net"
	"syscall"

	"github.com/soheilhy/cmux"
)

// maxReadsPerFlush is the maximum number of consecutive socket reads before the queued responses are written.
// It keeps a client that sends continuously from delaying its responses.
const maxReadsPerFlush = 4

// socket provides direct access to a connection's file descriptor, so that the reader goroutine can also
// write responses instead of waking another goroutine. The queued responses are written just before a read
// would block. These writes are non-blocking, because otherwise client and server could deadlock waiting for
// each other to read. Only the reader goroutine uses a socket.
type socket struct {
	rawConn syscall.RawConn
	// flushResponses writes the queued responses.
	flushResponses func() error
	// readsSinceFlush counts the socket reads since the queued responses were last written.
	readsSinceFlush int

	// tryReceiveFunc and trySendFunc cache the method values s.tryReceive and s.trySend, to avoid an
	// allocation per system call. The fields below hold the arguments and results of those methods.
	tryReceiveFunc, trySendFunc func(fd uintptr) bool
	readBuf, writeBuf           []byte
	receivedBytes, sentBytes    int
	receiveErr, sendErr         error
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
	s := &socket{rawConn: raw, flushResponses: flush}
	s.tryReceiveFunc = s.tryReceive
	s.trySendFunc = s.trySend
	return s
}

// Read implements io.Reader.
func (s *socket) Read(b []byte) (int, error) {
	// Reset the results here, because tryReceive is not called if the connection is closed.
	s.readBuf = b
	s.receivedBytes = 0
	s.receiveErr = nil
	err := s.rawConn.Read(s.tryReceiveFunc)
	s.readBuf = nil
	if err == nil {
		err = s.receiveErr
	}
	if err == nil && s.receivedBytes == 0 {
		err = io.EOF
	}
	return s.receivedBytes, err
}

// tryReceive is the callback for syscall.RawConn.Read. It reads from the socket once. If the read finds no
// data, or after maxReadsPerFlush reads, it also writes the queued responses. It returns false if no data is
// available, and the Go runtime then calls it again once data arrives.
func (s *socket) tryReceive(fd uintptr) bool {
	s.receivedBytes, s.receiveErr = retryOnEINTR(syscall.Read, fd, s.readBuf)
	if s.readsSinceFlush++; s.receivedBytes > 0 && s.readsSinceFlush < maxReadsPerFlush {
		return true
	}
	s.readsSinceFlush = 0
	if err := s.flushResponses(); err != nil {
		s.receivedBytes = 0
		s.receiveErr = err
	}
	if errors.Is(s.receiveErr, syscall.EAGAIN) {
		return false
	}
	return true
}

// write writes as much of b as possible without blocking.
func (s *socket) write(b []byte) (int, error) {
	s.writeBuf = b
	s.sentBytes = 0
	s.sendErr = nil
	err := s.rawConn.Write(s.trySendFunc)
	s.writeBuf = nil
	return s.sentBytes, errors.Join(err, s.sendErr)
}

func (s *socket) trySend(fd uintptr) bool {
	if s.sentBytes, s.sendErr = retryOnEINTR(syscall.Write, fd, s.writeBuf); errors.Is(s.sendErr, syscall.EAGAIN) {
		s.sendErr = nil
	}
	return true
}

// retryOnEINTR retries a system call while it fails with EINTR. The returned count is never negative.
func retryOnEINTR(call func(int, []byte) (int, error), fd uintptr, b []byte) (int, error) {
	for {
		n, err := call(int(fd), b)
		if !errors.Is(err, syscall.EINTR) {
			return max(n, 0), err
		}
	}
}
