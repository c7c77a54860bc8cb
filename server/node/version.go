package node

import (
	"context"
	"fmt"
	"time"

	"metastore.io/metastore/server/store/state"
)

// clusterVersion is the version of etcd that a cluster reports. It is the same in all versions of
// MetaStore, so no member has to be asked for its own.
const clusterVersion = "3.7.0"

// versionInterval is how often the leader looks at the cluster's version.
const versionInterval = time.Second

// runVersion sets the version that the cluster should have, while this member leads. A downgrade
// lowers it, and canceling the downgrade raises it again.
func (n *Node) runVersion(ctx context.Context) {
	tick := time.NewTicker(versionInterval)
	defer tick.Stop()
	for n.next(ctx, tick) {
		m := n.host.Machine()
		// Usually the host has prepared the level before, but not if the state came as a snapshot.
		if err := n.storage.PrepareLevel(m.Level()); err != nil {
			n.c.Logger.Warn("the data dir's marker could not be written", "error", err)
		}
		from, to := m.ClusterVersion(), wantedVersion(m)
		if from == "" || from == to || !n.host.Status().IsLeader() {
			continue // a new cluster's version is published with its first member
		}
		if err := n.setVersion(ctx, to); err != nil {
			n.c.Logger.Warn("cluster version not changed yet", "from", from, "to", to, "error", err)
			continue
		}
		n.c.Logger.Info("updated cluster version", "from", from, "to", to)
	}
}

func wantedVersion(m *state.Machine) string {
	if target := m.Downgrade(); target != "" {
		return target
	}
	return clusterVersion
}

func (n *Node) setVersion(ctx context.Context, v string) error {
	r, _, err := n.host.Propose(ctx, state.Command{Kind: state.KindClusterVersion, Body: []byte(v)})
	if err == nil {
		err = r.Err
	}
	if err != nil {
		return fmt.Errorf("set the cluster version: %w", err)
	}
	return nil
}
