package peer

import (
	"crypto/tls"
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// roundTripTime returns the round-trip time that the kernel has measured for a TCP
// connection.
func roundTripTime(conn net.Conn) (took time.Duration, ok bool) {
	if t, secure := conn.(*tls.Conn); secure {
		conn = t.NetConn()
	}
	c, ok := conn.(*net.TCPConn)
	if !ok {
		return 0, false
	}
	raw, err := c.SyscallConn()
	if err != nil {
		return 0, false
	}
	return kernelRoundTripTime(raw)
}

func kernelRoundTripTime(raw syscall.RawConn) (took time.Duration, ok bool) {
	err := raw.Control(func(fd uintptr) {
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		if err == nil && info.Rtt > 0 {
			took = time.Duration(info.Rtt) * time.Microsecond
			ok = true
		}
	})
	return took, ok && err == nil
}
