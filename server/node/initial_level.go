package node

import (
	"context"
	"slices"
	"time"

	"metastore.io/metastore/server/node/datadir"
	"metastore.io/metastore/server/store/state"
)

// A new cluster starts at the newest feature level that all its founding members support. That
// level cannot be part of the bootstrap state: every founder writes the same state on its own,
// before it knows the others' versions. So the cluster is bootstrapped at the first level, and is
// raised through the Raft log once all founders have started (invariant 10).
//
// Nothing in the replicated state tells a new cluster from an empty one that was upgraded, which
// must be able to roll back. So each founder records in its marker what it supported at bootstrap,
// and only these records count; see datadir.Marker.InitialLevel.

const (
	// initialLevelInterval is the time between two attempts to reach the initial feature level.
	initialLevelInterval = time.Second
	// initialLevelTimeout bounds one attempt.
	initialLevelTimeout = 10 * time.Second
)

// settleInitialLevel makes one attempt to raise a new cluster to its initial feature level, and reports
// whether that work is complete.
func (n *Node) settleInitialLevel(ctx context.Context) bool {
	if n.host.Level() >= n.dir.Marker().InitialLevel {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, initialLevelTimeout)
	defer cancel()
	level, err := n.host.RaiseToInitialLevel(ctx)
	if err == nil {
		// Record the result, so that the level does not rise later, when an older founder is removed.
		err = n.dir.UpdateMarker(func(m *datadir.Marker) error {
			m.InitialLevel = min(m.InitialLevel, level)
			return nil
		})
	}
	if err != nil {
		n.cfg.Logger.Debug("initial feature level not reached yet", "error", err)
		return false
	}
	n.cfg.Logger.Info("the members agreed on the initial feature level", "feature-level", level)
	return true
}

// allStarted reports whether every member has published its client URLs. Names are no evidence of
// a start, because a restore sets them.
func (n *Node) allStarted() bool {
	return !slices.ContainsFunc(n.host.Machine().Members(), func(m state.Member) bool { return len(m.ClientURLs) == 0 })
}
