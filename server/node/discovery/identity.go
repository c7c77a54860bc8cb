package discovery

import (
	"context"
	"crypto/sha1"
	"encoding/binary"
	"slices"
	"strings"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/raft/peer"
	"metastore.io/metastore/server/store/state"
)

// Identity describes this member and its cluster, as determined on the first start.
type Identity struct {
	ClusterID, MemberID uint64
	// Members holds the initial members of a new cluster. It is nil for a joining member, which receives its
	// state from the leader.
	Members []state.Member
	// Level is the feature level of the cluster that this member joins.
	Level state.Level
	// InitialLevel is the highest feature level that the cluster may reach without an explicit upgrade; see
	// datadir.MemberMetadata.
	InitialLevel state.Level
	// ClusterStartUnixMillis is when the cluster that this member joins first started; see
	// datadir.MemberMetadata.
	SinceMillis int64
}

// RestoredClusterID returns the ID that the cluster gets if it is restored from data with the given digest.
func (id Identity) RestoredClusterID(digest uint64) uint64 {
	return peer.RestoredClusterID(id.ClusterID, digest)
}

// memberID returns the ID that etcd would give a member: the first eight bytes of a SHA-1 over the
// sorted peer URLs and the cluster's token.
func memberID(peerURLs []string, token string) uint64 {
	urls := slices.Clone(peerURLs)
	slices.Sort(urls)
	sum := sha1.Sum([]byte(strings.Join(urls, "") + token))
	return binary.BigEndian.Uint64(sum[:8])
}

// clusterID returns the ID that etcd would give a cluster: the first eight bytes of a SHA-1 over the sorted
// IDs of the initial members.
func clusterID(ids []uint64) uint64 {
	sorted := slices.Clone(ids)
	slices.Sort(sorted)
	var b []byte
	for _, id := range sorted {
		b = binary.BigEndian.AppendUint64(b, id)
	}
	sum := sha1.Sum(b)
	return binary.BigEndian.Uint64(sum[:8])
}

// Identify determines this member's identity on its first start.
func Identify(ctx context.Context, c *config.Config, dialer peer.Dialer) (Identity, error) {
	initial, others, err := initialPeers(ctx, c)
	if err != nil {
		return Identity{}, err
	}
	if c.InitialClusterState == "existing" {
		return join(ctx, c, dialer, others)
	}
	id := newCluster(c, initial)
	for i := range id.Members {
		id.Members[i].Name = "" // a member publishes its name after it has started
	}
	return id, nil
}

// initialPeers returns the initial members' peer URLs by name, and a flat list of the other members' URLs.
func initialPeers(ctx context.Context, c *config.Config) (initial map[string][]string, others []string, err error) {
	if err := discover(ctx, c); err != nil {
		return nil, nil, err
	}
	if initial, err = c.InitialMembers(ctx); err != nil {
		return nil, nil, &exit.Error{Code: exit.Usage, Err: err}
	}
	for name, urls := range initial {
		if name != c.Name {
			others = append(others, urls...)
		}
	}
	slices.Sort(others)
	return initial, others, nil
}

// NewClusterIdentity returns this member's identity in a new cluster. Unlike in DetermineIdentity, the
// members' names are already set.
func NewCluster(ctx context.Context, c *config.Config) (Identity, error) {
	initial, _, err := initialPeers(ctx, c)
	if err != nil {
		return Identity{}, err
	}
	return newCluster(c, initial), nil
}

func newCluster(c *config.Config, initial map[string][]string) Identity {
	id := Identity{InitialLevel: state.NewestLevel}
	var ids []uint64
	for name, urls := range initial {
		m := state.Member{ID: memberID(urls, c.Token()), PeerURLs: urls, Name: name}
		if name == c.Name {
			id.MemberID = m.ID
		}
		ids = append(ids, m.ID)
		id.Members = append(id.Members, m)
	}
	slices.SortFunc(id.Members, func(a, b state.Member) int { return strings.Compare(a.PeerURLs[0], b.PeerURLs[0]) })
	id.ClusterID = clusterID(ids)
	return id
}
