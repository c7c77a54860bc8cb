//go:build !linux

package peer

import (
	"syscall"
	"time"
)

// tcpUserTimeoutControl has an effect only on Linux. Elsewhere, TCP keepalives detect a dead peer, unless data is in
// flight.
func tcpUserTimeoutControl(time.Duration) func(network, address string, raw syscall.RawConn) error {
	return nil
}
