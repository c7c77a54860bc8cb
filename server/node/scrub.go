package node

import (
	"context"

	"metastore.io/metastore/server/node/corruption"
	"metastore.io/metastore/server/store/state"
)

// runScrub verifies the engine files of all Raft groups in the background.
//
// The memory engine's snapshot and the WAL are not scrubbed. Every start verifies them completely, and a flush
// replaces them from intact memory. Stopping the member would destroy that intact copy.
func (n *Node) runScrub(ctx context.Context) {
	if n.firstGroupDriver.Machine().Options().Engine.InMemory() {
		return
	}
	s := corruption.Scrubber{
		DataDir: n.dataDir, Engines: n.enginesByGroup, OnCorruption: n.onLatentCorruption,
		Observer: n.metrics.ScrubObserver, Logger: n.cfg.Logger,
	}
	s.Run(ctx)
}

func (n *Node) enginesByGroup() map[state.GroupID]corruption.ScrubbedEngine {
	engines := map[state.GroupID]corruption.ScrubbedEngine{}
	for _, d := range n.raftGroups.Drivers() {
		m := d.Machine()
		engines[m.Group()] = m.Options().Engine
	}
	return engines
}
