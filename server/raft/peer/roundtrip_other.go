//go:build !linux

package peer

import (
	"net"
	"time"
)

// roundTrip is implemented only on Linux.
func roundTrip(net.Conn) (time.Duration, bool) { return 0, false }
