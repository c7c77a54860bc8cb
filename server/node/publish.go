package node

import (
	"context"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/store/state"
)

const publishRetryInterval = 100 * time.Millisecond

// publishMemberAttributes proposes this member's name and client URLs, and sets the version and feature level of a new
// cluster. It retries until the proposals are applied.
func (n *Node) publishMemberAttributes(ctx context.Context) {
	select {
	case <-n.firstGroupDriver.CaughtUp():
		// The member has caught up with the Raft log, so its state shows which attributes it published
		// earlier.
	case <-n.firstGroupDriver.Done():
		return
	case <-ctx.Done():
		return
	}
	for !n.areAttributesPublished() {
		if err := n.proposeMemberAttributes(ctx); err != nil {
			n.cfg.Logger.Debug("failed to publish this member's attributes; will retry", "error", err)
		}
		if n.areAttributesPublished() {
			break
		}
		select {
		case <-ctx.Done():
			return
		case <-n.firstGroupDriver.Done():
			return
		case <-time.After(publishRetryInterval):
		}
	}
	n.cfg.Logger.Info("published this member's name and client URLs to the cluster", "name", n.cfg.Name, "client-urls",
		config.URLStrings(n.cfg.AdvertiseClientURLs))
	// In a new cluster, the last initial member to start raises the feature level before it becomes ready, so
	// that the first client can use all features. Members that start earlier skip this attempt, because
	// querying a member that is not up yet would delay their readiness.
	settled := n.haveAllMembersStarted() && n.tryRaiseToInitialFeatureLevel(ctx)
	close(n.readyCh)
	n.cfg.Logger.Info("ready to serve client requests")
	for !settled && n.waitForTick(ctx, featureLevelRaiseRetryInterval) {
		settled = n.tryRaiseToInitialFeatureLevel(ctx)
	}
}

func (n *Node) areAttributesPublished() bool {
	m := n.firstGroupDriver.Machine()
	self, ok := m.Member(n.firstGroupDriver.Status().ID)
	return ok && self.Name == n.cfg.Name &&
		slices.Equal(self.ClientURLs, config.URLStrings(n.cfg.AdvertiseClientURLs)) && m.ClusterVersion() != ""
}

func (n *Node) proposeMemberAttributes(ctx context.Context) error {
	body, err := proto.Marshal(&pb.Member{
		ID: n.firstGroupDriver.Status().ID, Name: n.cfg.Name, ClientURLs: config.URLStrings(n.cfg.AdvertiseClientURLs),
	})
	if err != nil {
		return err
	}
	if _, _, err := n.firstGroupDriver.Propose(ctx, state.Command{Kind: state.KindMemberPublish, Body: body}); err != nil {
		return err
	}
	if n.firstGroupDriver.Machine().ClusterVersion() == "" {
		return n.setClusterVersion(ctx, desiredClusterVersion(n.firstGroupDriver.Machine()))
	}
	return nil
}
