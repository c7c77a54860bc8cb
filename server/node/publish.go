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

const publishRetry = 100 * time.Millisecond

// publish tells the cluster this member's name and client URLs, and sets the version and the
// feature level of a new cluster. It repeats this until it is applied.
func (n *Node) publish(ctx context.Context) {
	select {
	case <-n.host.BecomesCurrent(): // only then this member knows what it has published before
	case <-n.host.Done():
		return
	case <-ctx.Done():
		return
	}
	for !n.published() {
		if err := n.proposeSelf(ctx); err != nil {
			n.c.Logger.Debug("not published yet", "error", err)
		}
		if n.published() {
			break
		}
		select {
		case <-ctx.Done():
			return
		case <-n.host.Done():
			return
		case <-time.After(publishRetry):
		}
	}
	n.c.Logger.Info("told the cluster the name and client URLs of this member", "name", n.c.Name, "client-urls", config.URLStrings(n.c.AdvertiseClientURLs))
	// The last founder raises the level before it is ready, so that the first client of a new cluster
	// has all features. The others do not delay their readiness by asking a member that is not up.
	settled := n.allStarted() && n.settleInitialLevel(ctx)
	close(n.ready)
	n.c.Logger.Info("ready to serve client requests")
	tick := time.NewTicker(initialLevelInterval)
	defer tick.Stop()
	for !settled && n.next(ctx, tick) {
		settled = n.settleInitialLevel(ctx)
	}
}

func (n *Node) published() bool {
	m := n.host.Machine()
	self, ok := m.Member(n.host.Status().ID)
	return ok && self.Name == n.c.Name && slices.Equal(self.ClientURLs, config.URLStrings(n.c.AdvertiseClientURLs)) && m.ClusterVersion() != ""
}

func (n *Node) proposeSelf(ctx context.Context) error {
	body, err := proto.Marshal(&pb.Member{
		ID: n.host.Status().ID, Name: n.c.Name, ClientURLs: config.URLStrings(n.c.AdvertiseClientURLs),
	})
	if err != nil {
		return err
	}
	if _, _, err := n.host.Propose(ctx, state.Command{Kind: state.KindMemberPublish, Body: body}); err != nil {
		return err
	}
	if n.host.Machine().ClusterVersion() == "" {
		return n.setVersion(ctx, wantedVersion(n.host.Machine()))
	}
	return nil
}
