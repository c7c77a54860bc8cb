package node

import (
	"context"
	"time"

	"metastore.io/metastore/server/node/sizing"
	"metastore.io/metastore/server/store/engine"
)

const (
	// autoDefragInterval is how often a member checks whether its storage engines need defragmentation.
	autoDefragInterval = 5 * time.Second
	// autoDefragRetryInterval is the delay after a failed defragmentation, for example because the disk was
	// full.
	autoDefragRetryInterval = time.Minute
)

// runAutoDefrag defragments engines that have a lot of unused space. The quota applies to used space, and
// engines reclaim unused space only during writes. Without this loop, an idle member could occupy more disk
// space than the quota allows for a long time.
func (n *Node) runAutoDefrag(ctx context.Context) {
	tick := time.NewTicker(autoDefragInterval)
	defer tick.Stop()
	var unreclaimedBytes int64
	for n.waitForTick(ctx, tick) {
		before := n.firstGroupDriver.Machine().Size()
		unreclaimedBytes = min(unreclaimedBytes, before.TotalBytes-before.UsedBytes)
		if !needsAutoDefrag(before, n.cfg.QuotaBackendBytes, unreclaimedBytes) {
			continue
		}
		done := make(chan error, 1)
		// Defragment in a goroutine, so that shutdown does not have to wait. The goroutine exits at the
		// latest when the storage engines are closed.
		go func() { done <- n.autoDefrag(ctx) }()
		select {
		case <-ctx.Done():
			return
		case err := <-done:
			if err != nil {
				n.cfg.Logger.Warn("automatic defragmentation failed; will retry", "error", err)
				tick.Reset(autoDefragRetryInterval)
				continue
			}
		}
		tick.Reset(autoDefragInterval)
		after := n.firstGroupDriver.Machine().Size()
		// Data that was deleted during the defragmentation can still be reclaimed.
		unreclaimedBytes = max(after.TotalBytes-max(before.UsedBytes, after.UsedBytes), 0)
	}
}

// autoDefrag defragments engines, starting with the one that has the most unused space, until little unused
// space remains.
func (n *Node) autoDefrag(ctx context.Context) error {
	all := n.groupSizes()
	sortByUnusedBytes(all)
	for _, s := range all {
		if ctx.Err() != nil || !needsAutoDefrag(n.firstGroupDriver.Machine().Size(), n.cfg.QuotaBackendBytes, 0) {
			break
		}
		if err := s.driver.Defragment(); err != nil {
			return err
		}
	}
	return nil
}

// needsAutoDefrag reports whether the storage engines hold enough unused space to defragment them. The
// threshold is a quarter of the quota. It drops to an eighth when the total size nears the quota, because
// unused space would otherwise trigger etcd's Prometheus alert for a full database.
//
// unreclaimedBytes is the unused space that the previous defragmentation left. There must be more by now,
// or another attempt would reclaim nothing.
func needsAutoDefrag(size engine.SpaceUsage, quotaBytes, unreclaimedBytes int64) bool {
	if quotaBytes <= 0 {
		quotaBytes = sizing.DefaultQuotaBytes
	}
	threshold := quotaBytes / 4
	if size.TotalBytes > quotaBytes/10*9 {
		threshold = quotaBytes / 8
	}
	unused := size.TotalBytes - size.UsedBytes
	return unused > threshold && unused > unreclaimedBytes+threshold/2
}
