//go:build !linux

package peer

import (
	"syscall"
	"time"
)

// setUserTimeout has an effect only on Linux. Elsewhere, TCP keepalives detect a dead peer, unless data is in
// flight.
func setUserTimeout(time.Duration) func(network, address string, raw syscall.RawConn) error {
	return nil
}
