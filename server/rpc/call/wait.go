package call

import (
	"context"
	"time"

	"metastore.io/metastore/server/rpc/rpcerr"
)

// Sleep waits for d, or returns the RPC's error if ctx is done first.
func Sleep(ctx context.Context, d time.Duration) error {
	if d == 0 {
		return nil
	}
	wait := time.NewTimer(d)
	defer wait.Stop()
	select {
	case <-wait.C:
		return nil
	case <-ctx.Done():
		return rpcerr.FromContext(ctx)
	}
}
