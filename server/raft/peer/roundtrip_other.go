//go:build !linux

package peer

import (
	"net"
	"time"
)

// roundTripTime is implemented only on Linux.
func roundTripTime(net.Conn) (time.Duration, bool) { return 0, false }
