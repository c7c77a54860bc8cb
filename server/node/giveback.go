package node

import (
	"context"
	"time"

	"metastore.io/metastore/server/node/sizing"
	"metastore.io/metastore/server/store/engine"
)

const (
	// giveBackInterval is how often a member looks for unused space.
	giveBackInterval = 5 * time.Second
	// giveBackRetry is the pause after a failure, for example because the disk had no room.
	giveBackRetry = time.Minute
)

// runGiveBack defragments engines when much of their space is unused. The quota counts used space.
// Engines give the rest back by themselves, but only during writes. Without any, the disk could
// hold more than the quota allows for a long time.
func (n *Node) runGiveBack(ctx context.Context) {
	tick := time.NewTicker(giveBackInterval)
	defer tick.Stop()
	var left int64
	for n.next(ctx, tick) {
		if !giveBackIsDue(n.host.Machine().Size(), n.c.QuotaBackendBytes, left) {
			continue
		}
		done := make(chan error, 1)
		go func() { done <- n.giveBack(ctx) }() // closing the engines ends it
		select {
		case <-ctx.Done():
			return
		case err := <-done:
			if err != nil {
				n.c.Logger.Warn("unused space is not given back yet", "error", err)
				tick.Reset(giveBackRetry)
				continue
			}
		}
		tick.Reset(giveBackInterval)
		left = n.host.Machine().Size().TotalBytes
	}
}

// giveBack defragments the engines with the most unused space, until little is left.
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

// giveBackIsDue tells whether more than a quarter of the quota is unused space. If the total size
// nears the quota, an eighth is enough, since etcd's alert for a full database looks at the total.
// left is the total after the last time. It has to grow first, since another try would give nothing
// back.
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
