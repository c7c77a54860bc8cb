package node

import (
	"context"

	"metastore.io/metastore/server/node/slowleader"
	"metastore.io/metastore/server/raft/driver"
	"metastore.io/metastore/server/raft/peer"
	"metastore.io/metastore/server/sys/processors"
)

// slowLeaderCluster implements slowleader.Cluster.
type slowLeaderCluster struct {
	*peer.Transport
	*driver.Groups
}

func (c slowLeaderCluster) Voters() []uint64 { return c.FirstDriver().Machine().ConfState().Voters }

func (n *Node) newSlowLeaderMonitor() *slowleader.Monitor {
	return &slowleader.Monitor{
		ID:              n.firstGroupDriver.Status().ID,
		Cluster:         slowLeaderCluster{n.peerTransport, n.raftGroups},
		WatchSaturation: processors.WatchSaturation,
		Logger:          n.cfg.Logger,
	}
}

func (n *Node) runSlowLeaderMonitor(ctx context.Context) {
	if n.cfg.SlowLeaderTransfer {
		n.slowLeaderMonitor.Run(ctx)
	}
}
