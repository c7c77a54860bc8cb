//go:build !unix

package grpcserver

import (
	"errors"
	"net"
)

// socket is a stub, because direct socket access is implemented only for Unix (see socket.go).
type socket struct{}

func newSocket(net.Conn, func() error) *socket { return nil }

func (*socket) Read([]byte) (int, error)  { return 0, errors.ErrUnsupported }
func (*socket) write([]byte) (int, error) { return 0, errors.ErrUnsupported }
