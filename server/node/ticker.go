package node

import (
	"context"
	"time"

	"metastore.io/metastore/server/sys/tick"
)

// waitForTick waits for tick.Next. It returns false if the context is canceled or the member has stopped.
func (n *Node) waitForTick(ctx context.Context, interval time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-n.firstGroupDriver.Done():
		return false
	case <-tick.Next(interval):
		return true
	}
}
