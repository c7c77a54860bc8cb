package discovery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/datadir"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/raft/peer"
	"metastore.io/metastore/server/store/state"
)

const (
	// joinTimeout is how long a joining member keeps asking the other members for its ID.
	joinTimeout       = 20 * time.Second
	joinRetryInterval = 300 * time.Millisecond
)

// RejoinAdvice says how a member without usable data returns to its cluster. With its old flags, it could found another.
const RejoinAdvice = "stop this member, remove the member from the cluster and add it again, and start it on an empty data " +
	"directory with the settings that member add prints"

// DataLostError returns the error for a member that has started before but whose data is gone.
func DataLostError(c *config.Config, member string) error {
	return exit.Errorf(exit.DataLost, "the data directory %s is empty, but member %s has started before and its data is gone; %s",
		c.DataDir, member, RejoinAdvice)
}

// joinExistingCluster asks the other members for this member's ID. The member must already have been added to
// the cluster, and is identified by its peer URLs.
func joinExistingCluster(ctx context.Context, c *config.Config, dialer peer.Dialer, others []string) (MemberIdentity, error) {
	if len(others) == 0 {
		return MemberIdentity{}, exit.Errorf(exit.DataLost,
			"the data directory %s is empty, and --initial-cluster=%s names no other member "+
				"to join (--initial-cluster-state=existing); restore the data, or list the other members", c.DataDir, c.InitialCluster)
	}
	var id MemberIdentity
	err := pollClusterInfo(ctx, c, dialer, others, func(info peer.ClusterInfo) (err error) {
		id, err = findOwnIdentity(ctx, c, info)
		return err
	})
	return id, err
}

// pollClusterInfo repeatedly requests the cluster information from the other members and passes each response
// to handle, until handle returns nil or an exit.Error.
func pollClusterInfo(
	ctx context.Context, c *config.Config, dialer peer.Dialer, others []string, handle func(peer.ClusterInfo) error,
) error {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	for {
		info, err := peer.FetchCluster(ctx, dialer, others)
		if err == nil {
			err = handle(info)
		}
		if errors.Is(err, peer.ErrVersionTooOld) {
			err = &exit.Error{Code: exit.VersionTooOld, Err: err}
		}
		var exitErr *exit.Error
		if err == nil || errors.As(err, &exitErr) {
			return err
		}
		c.Logger.Info("waiting to join the cluster", "reason", err.Error())
		select {
		case <-time.After(joinRetryInterval):
		case <-ctx.Done():
			return fmt.Errorf("join the cluster: %w", err)
		}
	}
}

// FetchPeerURLs asks the other members for the peer URLs of all members, by member ID. A joining member needs
// the URLs to respond to the leader until it has received a snapshot with the membership. marker is the
// metadata of this member's data directory.
func FetchPeerURLs(ctx context.Context, c *config.Config, dialer peer.Dialer, marker datadir.MemberMetadata) (map[uint64][]string, error) {
	_, others, err := initialPeerURLs(ctx, c)
	if err != nil {
		return nil, err
	}
	if len(others) == 0 {
		return nil, exit.Errorf(exit.DataLost, "the data directory %s holds no state, and --initial-cluster=%s names no other member "+
			"that could send it; list the other members, or remove this member from the cluster and add it again",
			c.DataDir, c.InitialCluster)
	}
	urls := map[uint64][]string{}
	err = pollClusterInfo(ctx, c, dialer, others, func(info peer.ClusterInfo) error {
		if info.ClusterID != marker.ClusterID {
			return exit.Errorf(exit.WrongDataDir,
				"the data directory %s belongs to cluster %s, but the members in --initial-cluster belong to %s",
				c.DataDir, marker.ClusterID, info.ClusterID)
		}
		for _, m := range info.Members {
			id, err := strconv.ParseUint(m.ID, 16, 64)
			if err != nil {
				return fmt.Errorf("the cluster returned the invalid member ID %q", m.ID)
			}
			if m.ID == marker.MemberID && m.Name != "" {
				return DataLostError(c, m.ID) // This member has started before, but its data directory holds no state.
			}
			urls[id] = m.PeerURLs
		}
		return nil
	})
	return urls, err
}

func findOwnIdentity(ctx context.Context, c *config.Config, info peer.ClusterInfo) (MemberIdentity, error) {
	m, err := findMemberByPeerURLs(ctx, info, config.URLStrings(c.AdvertisePeerURLs))
	if err != nil {
		return MemberIdentity{}, err
	}
	needsItsData := m.HasStarted && !canRejoinWithoutData(m, info.Members)
	if m.Name != "" || needsItsData {
		return MemberIdentity{}, DataLostError(c, m.ID)
	}
	cluster, err1 := strconv.ParseUint(info.ClusterID, 16, 64)
	member, err2 := strconv.ParseUint(m.ID, 16, 64)
	if err1 != nil || err2 != nil {
		return MemberIdentity{}, fmt.Errorf("the cluster returned an invalid ID: cluster %q, member %q", info.ClusterID, m.ID)
	}
	return MemberIdentity{
		ClusterID: cluster, MemberID: member, ClusterStartUnixMillis: info.ClusterStartUnixMillis,
		FeatureLevel: info.FeatureLevel, InitialFeatureLevel: min(info.InitialFeatureLevel, state.MaxSupportedFeatureLevel),
	}, nil
}

// findMemberByPeerURLs prefers a member whose URLs are spelled alike, which needs no DNS.
func findMemberByPeerURLs(ctx context.Context, info peer.ClusterInfo, urls []string) (peer.MemberInfo, error) {
	slices.Sort(urls)
	for _, m := range info.Members {
		if slices.Equal(slices.Sorted(slices.Values(m.PeerURLs)), urls) {
			return m, nil
		}
	}
	same := slices.DeleteFunc(slices.Clone(info.Members), func(m peer.MemberInfo) bool { return !areSameURLs(ctx, m.PeerURLs, urls) })
	switch len(same) {
	case 0:
		return peer.MemberInfo{}, fmt.Errorf("no member of cluster %s has the peer URLs %s; add this member first, "+
			"with metastore ctl member add", info.ClusterID, strings.Join(urls, ","))
	case 1:
		return same[0], nil
	}
	return peer.MemberInfo{}, fmt.Errorf("the peer URLs of both member %s and member %s resolve to %s; remove one of them",
		same[0].ID, same[1].ID, strings.Join(urls, ","))
}

// canRejoinWithoutData reports whether a member may start again with an empty data directory, given that it
// has participated in Raft but has not published its name yet.
//
// A learner may, because it never votes. So may one of exactly two voters: the other voter has every
// committed entry, and could not remove this member anyway, because a removal needs both votes. Either way,
// the member still stops with raftgroup.ErrDataLost if the leader knows that it had log entries.
func canRejoinWithoutData(m peer.MemberInfo, members []peer.MemberInfo) bool {
	voters := 0
	for _, other := range members {
		if !other.IsLearner {
			voters++
		}
	}
	return m.IsLearner || voters <= 2
}
