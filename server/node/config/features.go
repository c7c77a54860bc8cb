package config

import (
	"errors"
	"net"

	"go.etcd.io/etcd/pkg/v3/featuregate"
)

// These are etcd's feature gates. All are accepted; each comment describes the gate's effect in MetaStore.
const (
	// StopGRPCServiceOnDefrag makes the gRPC health service report NOT_SERVING during defragmentation.
	StopGRPCServiceOnDefrag featuregate.Feature = "StopGRPCServiceOnDefrag"
	// SetMemberLocalAddr makes connections to peers originate from the first non-loopback IP address in
	// --initial-advertise-peer-urls.
	SetMemberLocalAddr featuregate.Feature = "SetMemberLocalAddr"
	// InitialCorruptCheck makes a member compare its data with its peers before it serves requests.
	InitialCorruptCheck featuregate.Feature = "InitialCorruptCheck"
	// CompactHashCheck makes the leader compare the members' compaction hashes.
	CompactHashCheck featuregate.Feature = "CompactHashCheck"
	// These gates have no effect: a new leader always resets each lease to its full TTL.
	leaseCheckpoint        featuregate.Feature = "LeaseCheckpoint"
	leaseCheckpointPersist featuregate.Feature = "LeaseCheckpointPersist"
	// This gate has no effect: a transaction always reads its own writes without copying them.
	txnSharedBuffer featuregate.Feature = "TxnModeWriteWithSharedBuffer"
	// This gate has no effect: lease keep-alives never wait for the Raft log.
	fastLeaseKeepAlive featuregate.Feature = "FastLeaseKeepAlive"
	// This gate has no effect: leases that expire together need only one Raft entry.
	priorityRequest featuregate.Feature = "PriorityRequest"
)

// newFeatures returns etcd's feature gates with etcd's defaults.
func newFeatures() featuregate.MutableFeatureGate {
	alpha := featuregate.FeatureSpec{Default: false, PreRelease: featuregate.Alpha}
	beta := featuregate.FeatureSpec{Default: true, PreRelease: featuregate.Beta}
	g := featuregate.New("metastore", nil)
	err := g.Add(map[featuregate.Feature]featuregate.FeatureSpec{
		StopGRPCServiceOnDefrag: alpha,
		SetMemberLocalAddr:      alpha,
		InitialCorruptCheck:     alpha,
		CompactHashCheck:        alpha,
		leaseCheckpoint:         alpha,
		leaseCheckpointPersist:  alpha,
		txnSharedBuffer:         beta,
		fastLeaseKeepAlive:      beta,
		priorityRequest:         alpha,
	})
	if err != nil {
		panic(err) // a gate is listed twice
	}
	return g
}

func (c *Config) validateFeatures() error {
	if c.Features.Enabled(leaseCheckpointPersist) && !c.Features.Enabled(leaseCheckpoint) {
		return errors.New("--feature-gates=LeaseCheckpointPersist=true is not valid: it requires LeaseCheckpoint=true, too")
	}
	return nil
}

// LocalAddress returns the source address for connections to peers, or nil to let the OS choose.
func (c *Config) LocalAddress() net.IP {
	if !c.Features.Enabled(SetMemberLocalAddr) {
		return nil
	}
	for _, u := range c.AdvertisePeerURLs {
		if ip := net.ParseIP(u.Hostname()); ip != nil && !ip.IsLoopback() && !ip.IsUnspecified() {
			c.Logger.Info("setting member local address", "local-address", ip.String())
			return ip
		}
	}
	c.Logger.Warn("unable to set a member local address due to lack of suitable local addresses", "advertise-peer-urls", URLStrings(c.AdvertisePeerURLs))
	return nil
}
