package node

import (
	"context"
	"fmt"
	"time"

	"metastore.io/metastore/server/store/state"
)

// clusterVersion is the etcd version that a cluster reports. It is the same in all MetaStore releases, so
// members do not need to be asked for their versions.
const clusterVersion = "3.7.0"

// clusterVersionCheckInterval is how often the leader checks the cluster version.
const clusterVersionCheckInterval = time.Second

// reconcileClusterVersion keeps the cluster version at its desired value while this member is the leader. A
// downgrade lowers the version, and canceling the downgrade raises it again.
func (n *Node) reconcileClusterVersion(ctx context.Context) {
	for n.waitForTick(ctx, clusterVersionCheckInterval) {
		m := n.firstGroupDriver.Machine()
		// Keep the feature level in the data directory's metadata up to date. It is normally written before
		// the cluster raises the level, but a member that catches up from a Raft snapshot misses that step.
		if err := n.storage.RecordFeatureLevel(m.FeatureLevel()); err != nil {
			n.cfg.Logger.Warn("failed to write the data directory's marker file", "error", err)
		}
		from := m.ClusterVersion()
		to := desiredClusterVersion(m)
		if from == "" || from == to || !n.firstGroupDriver.Status().IsLeader() {
			// The version is unchanged, or this member is not the leader, or the cluster has no version yet
			// (publishMemberAttributes sets the first one).
			continue
		}
		if err := n.setClusterVersion(ctx, to); err != nil {
			n.cfg.Logger.Warn("failed to update the cluster version; will retry", "from", from, "to", to, "error", err)
			continue
		}
		n.cfg.Logger.Info("updated cluster version", "from", from, "to", to)
	}
}

func desiredClusterVersion(m *state.Machine) string {
	if target := m.DowngradeTargetVersion(); target != "" {
		return target
	}
	return clusterVersion
}

func (n *Node) setClusterVersion(ctx context.Context, v string) error {
	r, _, err := n.firstGroupDriver.Propose(ctx, state.Command{Kind: state.KindClusterVersion, Body: []byte(v)})
	if err == nil {
		err = r.Err
	}
	if err != nil {
		return fmt.Errorf("set the cluster version: %w", err)
	}
	return nil
}
