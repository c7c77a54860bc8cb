package node

import (
	"context"
	"time"

	"metastore.io/metastore/server/node/sizing"
	"metastore.io/metastore/server/store/engine"
)

const (
	// autoDefragInterval is how often a member checks for unused space.
	giveBackInterval = 5 * time.Second
	// autoDefragRetryInterval is the delay after a failed defragmentation, for example because the disk was
	// full.
	giveBackRetry = time.Minute
)

// runAutoDefrag defragments engines that have a lot of unused space. The quota applies to used space, and
// engines reclaim unused space only during writes. Without this loop, an idle member could occupy more disk
// space than the quota allows for a long time.
func (n *Node) runGiveBack(ctx context.Context) {
	tick := time.NewTicker(giveBackInterval)
	defer tick.Stop()
	var left int64
	for n.next(ctx, tick) {
		if !giveBackIsDue(n.host.Machine().Size(), n.c.QuotaBackendBytes, left) {
			continue
		}
		done := make(chan error, 1)
		go func() { done <- n.giveBack(ctx) }() // returns when the engines are closed
		select {
		case <-ctx.Done():
			return
		case err := <-done:
			if err != nil {
				n.c.Logger.Warn("automatic defragmentation failed; will retry", "error", err)
				tick.Reset(giveBackRetry)
				continue
			}
		}
		tick.Reset(giveBackInterval)
		left = n.host.Machine().Size().TotalBytes
	}
}

// autoDefrag defragments engines, starting with the one that has the most unused space, until little unused
// space remains.
func (n *Node) giveBack(ctx context.Context) error {
	all := n.sizes()
	byUnused(all)
	for _, s := range all {
		if ctx.Err() != nil || !giveBackIsDue(n.host.Machine().Size(), n.c.QuotaBackendBytes, 0) {
			break
		}
		if err := s.host.Defragment(); err != nil {
			return err
		}
	}
	return nil
}

// needsAutoDefrag reports whether unused space exceeds a quarter of the quota. Near the quota an eighth is
// enough, because etcd's alert for a full database uses the total size. lastTotalBytes is the total size
// after the previous defragmentation. The total must have grown since then, or another attempt would reclaim
// nothing.
func giveBackIsDue(size engine.Size, quotaBytes, left int64) bool {
	if quotaBytes <= 0 {
		quotaBytes = sizing.DefaultQuotaBytes
	}
	least := quotaBytes / 4
	if size.TotalBytes > quotaBytes/10*9 {
		least = quotaBytes / 8
	}
	return size.TotalBytes-size.UsedBytes > least && size.TotalBytes > left+least/2
}
