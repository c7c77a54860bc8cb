package config

import (
	"errors"
	"net"
	"time"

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
	// leaseCheckpointGate makes the leader replicate the remaining TTLs of leases.
	leaseCheckpointGate featuregate.Feature = "LeaseCheckpoint"
	// This gate adds nothing to leaseCheckpointGate: as in etcd since v3.6, checkpoints are always persisted.
	leaseCheckpointPersistGate featuregate.Feature = "LeaseCheckpointPersist"
	// This gate has no effect: a transaction always reads its own writes without copying them.
	txnModeWriteWithSharedBufferGate featuregate.Feature = "TxnModeWriteWithSharedBuffer"
	// This gate has no effect: lease keep-alives wait for the Raft log only to clear a checkpoint.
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

// LeaseCheckpointInterval returns the time between two checkpoints of a lease, which is the same as in etcd, or 0
// if checkpoints are disabled.
func (c *Config) LeaseCheckpointInterval() time.Duration {
	if !c.FeatureGates.Enabled(leaseCheckpointGate) {
		return 0
	}
	return 5 * time.Minute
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
	c.Logger.Warn("unable to set a member local address due to lack of suitable local addresses",
		"advertise-peer-urls", URLStrings(c.AdvertisePeerURLs))
	return nil
}
