package node

import (
	"context"
	"slices"
	"time"

	"metastore.io/metastore/server/node/datadir"
	"metastore.io/metastore/server/store/state"
)

// A new cluster starts at the newest feature level that all its initial members support. That level cannot be
// part of the bootstrap state: every initial member writes the same state on its own, before it knows the
// others' versions. So the cluster is bootstrapped at the lowest level, and is raised through the Raft log
// once all initial members have started (invariant 10 in ARCHITECTURE.md).
//
// An existing cluster whose binaries were upgraded must not be raised automatically, because it must be able
// to roll back. If it is empty, nothing in the replicated state distinguishes it from a new cluster. So each
// initial member records in its MARKER file the level that it supported at bootstrap, and the level is raised
// only as far as these records allow; see datadir.MemberMetadata.InitialFeatureLevel.

const (
	// featureLevelRaiseRetryInterval is the time between two attempts to raise a new cluster to its initial
	// feature level.
	featureLevelRaiseRetryInterval = time.Second
	// featureLevelRaiseTimeout is the timeout for one attempt to raise a new cluster to its initial feature
	// level.
	featureLevelRaiseTimeout = 10 * time.Second
)

// tryRaiseToInitialFeatureLevel makes one attempt to raise a new cluster to the newest feature level that all its
// initial members support. It returns true if no further attempt is needed.
func (n *Node) tryRaiseToInitialFeatureLevel(ctx context.Context) bool {
	if n.firstGroupDriver.FeatureLevel() >= n.dataDir.Metadata().InitialFeatureLevel {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, featureLevelRaiseTimeout)
	defer cancel()
	level, err := n.firstGroupDriver.RaiseToInitialFeatureLevel(ctx)
	if err == nil {
		// Store the feature level that the members agreed on as the limit for automatic raises. Otherwise,
		// removing the member with the oldest version would later raise the level without an explicit
		// upgrade.
		err = n.dataDir.UpdateMetadata(func(m *datadir.MemberMetadata) error {
			m.InitialFeatureLevel = min(m.InitialFeatureLevel, level)
			return nil
		})
	}
	if err != nil {
		n.cfg.Logger.Debug("failed to raise the new cluster to its initial feature level; will retry", "error", err)
		return false
	}
	n.cfg.Logger.Info("the members agreed on the initial feature level", "feature-level", level)
	return true
}

// haveAllMembersStarted reports whether every member has published its client URLs. A member's name does not
// show that it has started, because a restore also sets the names.
func (n *Node) haveAllMembersStarted() bool {
	return !slices.ContainsFunc(n.firstGroupDriver.Machine().Members(), func(m state.Member) bool { return len(m.ClientURLs) == 0 })
}
