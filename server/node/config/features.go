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
	// CompactHashCheck makes each compaction hash the store, and the leader compare the members' hashes.
	CompactHashCheck featuregate.Feature = "CompactHashCheck"
	// The two lease checkpoint gates have no effect, because a new leader always resets each lease to its
	// full TTL.
	leaseCheckpointGate        featuregate.Feature = "LeaseCheckpoint"
	leaseCheckpointPersistGate featuregate.Feature = "LeaseCheckpointPersist"
	// This gate has no effect: a transaction always reads its own writes without copying them.
	txnModeWriteWithSharedBufferGate featuregate.Feature = "TxnModeWriteWithSharedBuffer"
	// This gate has no effect: lease keep-alives never wait for the Raft log.
	fastLeaseKeepAliveGate featuregate.Feature = "FastLeaseKeepAlive"
	// This gate has no effect. Lease revocations need no priority, because leases that expire together are
	// revoked in a single Raft entry.
	priorityRequestGate featuregate.Feature = "PriorityRequest"
)

// newFeatureGates returns etcd's feature gates with etcd's defaults.
func newFeatureGates() featuregate.MutableFeatureGate {
	alpha := featuregate.FeatureSpec{Default: false, PreRelease: featuregate.Alpha}
	beta := featuregate.FeatureSpec{Default: true, PreRelease: featuregate.Beta}
	g := featuregate.New("metastore", nil)
	err := g.Add(map[featuregate.Feature]featuregate.FeatureSpec{
		StopGRPCServiceOnDefrag:          alpha,
		SetMemberLocalAddr:               alpha,
		InitialCorruptCheck:              alpha,
		CompactHashCheck:                 alpha,
		leaseCheckpointGate:              alpha,
		leaseCheckpointPersistGate:       alpha,
		txnModeWriteWithSharedBufferGate: beta,
		fastLeaseKeepAliveGate:           beta,
		priorityRequestGate:              alpha,
	})
	if err != nil {
		panic(err) // Add fails only if a gate is registered twice.
	}
	return g
}

func (c *Config) validateFeatureGates() error {
	if c.FeatureGates.Enabled(leaseCheckpointPersistGate) && !c.FeatureGates.Enabled(leaseCheckpointGate) {
		return errors.New("--feature-gates=LeaseCheckpointPersist=true is not valid: it requires LeaseCheckpoint=true, too")
	}
	return nil
}

// PeerSourceAddress returns the source address for connections to peers, or nil to let the OS choose.
func (c *Config) PeerSourceAddress() net.IP {
	if !c.FeatureGates.Enabled(SetMemberLocalAddr) {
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
