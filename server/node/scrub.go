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
		DataDir: n.dataDir, Engines: n.enginesByGroup, OnCorruption: n.onScrubFoundCorruption,
		Observer: n.metrics.ScrubObserver, Logger: n.cfg.Logger,
	}
	s.Run(ctx)
}

// onScrubFoundCorruption stops the member so that it gets replaced, unless it is the only voter. That member has the
// only copy of the intact data, and may be unable to start again, because a start can read the corrupt file.
func (n *Node) onScrubFoundCorruption(err error) {
	d := n.firstGroupDriver
	if voters := d.Machine().ConfState().Voters; len(voters) == 1 && voters[0] == d.Status().ID {
		n.cfg.Logger.Error("the only voter has a corrupt file, and exits when a request reads it; " +
			"export the keyspaces that are still readable before you restart it, and restore the rest from a backup")
		return
	}
	n.onDataCorruption(err)
}

func (n *Node) enginesByGroup() map[state.GroupID]corruption.ScrubbedEngine {
	engines := map[state.GroupID]corruption.ScrubbedEngine{}
	for _, d := range n.raftGroups.Drivers() {
		m := d.Machine()
		engines[m.Group()] = m.Options().Engine
	}
	return engines
}
