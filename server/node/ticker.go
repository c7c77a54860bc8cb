package node

import (
	"context"
	"time"
)

// waitForTick waits for the next tick. It returns false if the context is canceled or the member has stopped.
func (n *Node) waitForTick(ctx context.Context, tick *time.Ticker) bool {
	select {
	case <-ctx.Done():
		return false
	case <-n.firstGroupDriver.Done():
		return false
	case <-tick.C:
		return true
	}
}
