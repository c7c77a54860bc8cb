package node

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/datadir"
	"metastore.io/metastore/server/node/discovery"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/raft/peer"
)

// A member whose --initial-cluster names only itself, as kubeadm's do, founds a second cluster if it loses its data or
// is restored alone. It has nobody to ask, but its old peers keep sending requests, and those stop it:
//
//	this member          stops if                        until
//	bootstrapped empty   an old peer sends a request     it rejoins, is restored or forces a new cluster
//	was restored alone   the old cluster has a leader    that cluster stops, or this member forces a new cluster
//
// Peers without a quorum do not stop a restored member, because a restore is how a user recovers from that state.
// Neither rule applies once another member has joined.

const (
	// peerConnectGracePeriod is how long such a member waits for requests after its listeners were opened; peers
	// reconnect at least every 50 ms (see package peer). peerRequestGracePeriod is the minimum wait after the peer
	// server has started, so that it can read the requests of peers that are already connected.
	peerConnectGracePeriod = 150 * time.Millisecond
	peerRequestGracePeriod = 50 * time.Millisecond
	// maxQueuedOtherClusterRequests limits Node.otherClusterCh. The sender of a dropped request tries again.
	maxQueuedOtherClusterRequests = 8
)

// mayBeSecondCluster reports whether this member has founded its cluster alone, and is its only member.
func (n *Node) mayBeSecondCluster() bool {
	m := n.dataDir.Metadata()
	foundedAlone := m.BootstrappedAsSingleMember || m.RestoredAsSingleMember
	return foundedAlone && len(n.firstGroupDriver.Machine().Members()) == 1
}

// waitForOldPeers gives old peers the time to stop this member before it serves its first client.
func (n *Node) waitForOldPeers(ctx context.Context, dialer peer.Dialer) {
	select {
	case <-ctx.Done():
	case <-n.firstGroupDriver.Done():
	case <-time.After(max(peerRequestGracePeriod, peerConnectGracePeriod-time.Since(n.servers.OpenedAt()))):
	}
	for range len(n.otherClusterCh) {
		select {
		case r := <-n.otherClusterCh:
			n.stopIfOldCluster(ctx, dialer, r)
		default:
		}
	}
}

// handleOtherCluster is called for requests that the transport has rejected. It does not block.
func (n *Node) handleOtherCluster(r peer.OtherClusterRequest) {
	cluster, self, _ := n.dataDir.Metadata().ParseClusterAndMemberID() // Startup has already validated these IDs.
	if r.To == self && peer.HaveSameBootstrapConfig(r.ClusterID, cluster) {
		n.recordPeerRequest(r.From, r.PeerURLs) // The IDs alone show that this is an old peer.
	}
	select {
	case n.otherClusterCh <- r:
	default:
	}
}

// watchForOldPeers checks the peers that have sent requests, and those that will, once this member knows the
// current membership.
func (n *Node) watchForOldPeers(ctx context.Context, dialer peer.Dialer) {
	select {
	case <-n.firstGroupDriver.CaughtUp():
	case <-ctx.Done():
		return
	}
	for id := range n.seenPeers.copyPeerURLsByID() {
		n.stopIfPeerUnknown(id)
	}
	for {
		select {
		case r := <-n.otherClusterCh:
			n.stopIfOldCluster(ctx, dialer, r)
		case <-ctx.Done():
			return
		}
	}
}

// stopIfOldCluster asks the sender of a request about its cluster, and stops this member if it belongs there.
func (n *Node) stopIfOldCluster(ctx context.Context, dialer peer.Dialer, r peer.OtherClusterRequest) {
	if !n.mayBeSecondCluster() || n.firstGroupDriver.Err() != nil {
		return
	}
	info, err := peer.FetchCluster(ctx, dialer, r.PeerURLs)
	if err != nil {
		n.cfg.Logger.Debug("failed to list the members of another cluster; will retry at its next request", "error", err)
		return
	}
	if info.ClusterID != strconv.FormatUint(r.ClusterID, 16) || !hasRunInCluster(ctx, n.cfg, info) {
		return
	}
	if n.dataDir.Metadata().BootstrappedAsSingleMember {
		n.stopIfPeerUnknown(r.From)
	} else if info.Responder != nil && info.Responder.IsLeader {
		n.firstGroupDriver.Fail(exit.Errorf(exit.WrongDataDir, "the data directory %s was restored as a single-member cluster, but %s is "+
			"a member of cluster %s, which is still serving with its leader at %s; to serve the restored data, stop all other members, "+
			"or start only this one, once, with --force-new-cluster; to discard this data and all writes to it since the restore, %s",
			n.cfg.DataDir, n.cfg.Name, info.ClusterID, strings.Join(r.PeerURLs, ","), discovery.RejoinAdvice))
	}
}

// hasRunInCluster reports whether a cluster has c's token, and a member that has run under c's name and peer URL. A
// request alone proves nothing: a mistyped or reused address must not stop a healthy cluster.
func hasRunInCluster(ctx context.Context, c *config.Config, info peer.ClusterInfo) bool {
	if info.InitialClusterToken != "" && info.InitialClusterToken != c.InitialClusterToken {
		return false
	}
	isOwnURL := func(u string) bool {
		return slices.ContainsFunc(
			config.URLStrings(c.AdvertisePeerURLs),
			func(own string) bool { return discovery.IsSameURL(ctx, u, own) },
		)
	}
	return slices.ContainsFunc(info.Members, func(m peer.MemberInfo) bool {
		return m.Name == c.Name && slices.ContainsFunc(m.PeerURLs, isOwnURL)
	})
}

// stopIfPeerUnknown stops this member if a request from an unknown peer shows that this member has lost its
// data.
//
// The check applies only to a member that bootstrapped a single-member cluster and is still its only member.
// No peer can have joined such a cluster without this member's knowledge. An unknown peer therefore joined
// before this member lost its data and bootstrapped again.
//
// The finding is recorded, because the requests end when the user removes this member from the old cluster.
func (n *Node) stopIfPeerUnknown(id uint64) {
	var dataLossErr error
	err := n.dataDir.UpdateMetadata(func(marker *datadir.MemberMetadata) error {
		m := n.firstGroupDriver.Machine()
		if _, known := m.Member(id); !marker.BootstrappedAsSingleMember || known || m.IsMemberRemoved(id) || len(m.Members()) > 1 {
			// Nothing indicates that this member has lost its data. In particular, a removed peer may have sent its
			// request before its removal.
			return nil
		}
		marker.UnknownPeerID = strconv.FormatUint(id, 16)
		dataLossErr = bootstrappedTwiceError(n.cfg, *marker)
		return nil
	})
	if err != nil {
		n.cfg.Logger.Error("failed to record the data loss in the data directory's marker file", "error", err)
	}
	if dataLossErr != nil {
		n.firstGroupDriver.Fail(dataLossErr)
	}
}

func bootstrappedTwiceError(c *config.Config, m datadir.MemberMetadata) error {
	return exit.Errorf(exit.DataLost, "the data directory %s was bootstrapped again, but member %s has started before and its data "+
		"is gone: its old peer %s is unknown in this data; %s; to abandon that cluster's data instead, stop all other members "+
		"and start only this one, once, with --force-new-cluster", c.DataDir, c.Name, m.UnknownPeerID, discovery.RejoinAdvice)
}

// warnIfRestoredAlone warns about a restore that omitted the member's flags. On every member, it makes separate
// clusters. On one, it is a valid recovery, so the member starts.
func (n *Node) warnIfRestoredAlone() {
	for pair := range strings.SplitSeq(n.cfg.InitialCluster, ",") {
		if name, _, ok := strings.Cut(strings.TrimSpace(pair), "="); ok && name != n.cfg.Name {
			n.cfg.Logger.Warn("this member was restored as a single-member cluster, without the other members in --initial-cluster; "+
				"add them with empty data directories, or restore all members with the same --initial-cluster",
				"initial-cluster", n.cfg.InitialCluster)
			return
		}
	}
}
