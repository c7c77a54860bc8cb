package node

import (
	"cmp"
	"context"
	"time"

	"metastore.io/metastore/server/node/sizing"
	"metastore.io/metastore/server/store/engine"
)

const (
	// autoDefragInterval is how often a member checks whether its storage engines need defragmentation.
	autoDefragInterval = time.Second
	// autoDefragRestFactor keeps a member from defragmenting for more than a fifth of the time, unless
	// that is urgent.
	autoDefragRestFactor = 4
	// minUncertainBytes is the smallest error in the used size that is worth a defragmentation.
	minUncertainBytes = 256 << 10
	// autoDefragRetryInterval is the longest delay after a failed defragmentation, for example because the disk was
	// full.
	autoDefragRetryInterval = time.Minute
)

// runAutoDefrag defragments engines that have a lot of unused space. The quota applies to used space, and
// engines reclaim unused space only during writes. Without this loop, an idle member could occupy more disk
// space than the quota allows for a long time.
func (n *Node) runAutoDefrag(ctx context.Context) {
	var unreclaimedBytes int64
	var restUntil time.Time
	for n.waitForTick(ctx, autoDefragInterval) {
		before := n.firstGroupDriver.Machine().Size()
		unreclaimedBytes = min(unreclaimedBytes, before.TotalBytes-before.UsedBytes)
		isResting := time.Now().Before(restUntil) && !isAutoDefragUrgent(before, n.cfg.QuotaBackendBytes)
		if isResting || !needsAutoDefrag(before, n.cfg.QuotaBackendBytes, unreclaimedBytes) {
			continue
		}
		began := time.Now()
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
				n.waitForTick(ctx, autoDefragRetryInterval)
				continue
			}
		}
		restUntil = time.Now().Add(autoDefragRestFactor * time.Since(began))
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
	if quotaBytes >= 0 && isUsedSizeTooUncertain(size, cmp.Or(quotaBytes, sizing.DefaultQuotaBytes)) {
		return true
	}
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

// isUsedSizeTooUncertain reports whether the used size may be wrong by a third of the free quota. Rewriting the files is
// the one exact measurement, and this way only a store near its quota pays for it. Sampling how well the live rows
// compress would cost CPU time in every store, and a scan at every start.
func isUsedSizeTooUncertain(size engine.SpaceUsage, quotaBytes int64) bool {
	return max(size.OverstatedBytes, size.UnderstatedBytes) > toleratedErrorBytes(size, quotaBytes)
}

func toleratedErrorBytes(size engine.SpaceUsage, quotaBytes int64) int64 {
	return max((quotaBytes-size.UsedBytes)/3, quotaBytes/50, minUncertainBytes)
}

// isAutoDefragUrgent reports whether writes are about to be delayed or refused for space that may be free.
func isAutoDefragUrgent(size engine.SpaceUsage, quotaBytes int64) bool {
	quotaBytes = cmp.Or(quotaBytes, sizing.DefaultQuotaBytes)
	isNearlyFull := quotaBytes > 0 && size.UsedBytes > quotaBytes/10*9
	return isNearlyFull && size.OverstatedBytes > toleratedErrorBytes(size, quotaBytes)
}
