package node

import (
	"context"
	"slices"
	"time"

	"metastore.io/metastore/server/raft/driver"
)

const (
	footprintInterval = time.Second
	// idleIntervalsBeforeShrinking keeps the WAL from deleting files between two bursts.
	idleIntervalsBeforeShrinking = 10
	tableMergeInterval           = time.Minute
)

// runFootprintControl makes the WAL and the block cache follow the size of the data.
func (n *Node) runFootprintControl(ctx context.Context) {
	for idleIntervals := 0; ; idleIntervals++ {
		if slices.ContainsFunc(n.raftGroups.Drivers(), func(d *driver.Driver) bool { return !d.IsIdle() }) {
			idleIntervals = 0
		}
		rowBytes := totalRowBytes(n.groupSizes())
		if err := n.storage.WAL.Adapt(rowBytes, idleIntervals >= idleIntervalsBeforeShrinking); err != nil {
			n.cfg.Logger.Warn("failed to delete a spare WAL segment; the next start deletes it", "error", err)
		}
		if n.cfg.AdaptiveBlockCache {
			n.rocksDBBudget.AdaptBlockCache(rowBytes)
		}
		if !n.waitForTick(ctx, footprintInterval) {
			return
		}
	}
}

func (n *Node) runTableMerges(ctx context.Context) {
	for n.waitForTick(ctx, tableMergeInterval) {
		if err := n.rocksDBBudget.MergeSmallTables(); err != nil {
			n.cfg.Logger.Warn("storage maintenance failed; will retry", "error", err)
		}
	}
}
