//go:build !linux

package peer

import (
	"syscall"
	"time"
)

// endWhenSilent does something on Linux only. Elsewhere, keepalives notice the silence unless
// data is on its way.
func endWhenSilent(time.Duration) func(network, address string, raw syscall.RawConn) error {
	return nil
}
