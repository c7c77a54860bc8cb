package config

import (
	"errors"
	"net"

	"go.etcd.io/etcd/pkg/v3/featuregate"
)

// etcd's feature gates. All are accepted, and the comments say what they do here.
const (
	// StopGRPCServiceOnDefrag: the gRPC health service says NOT_SERVING while a
	// Defragment runs.
	StopGRPCServiceOnDefrag featuregate.Feature = "StopGRPCServiceOnDefrag"
	// SetMemberLocalAddr: connections to peers come from the first IP address in
	// --initial-advertise-peer-urls that is not a loopback one.
	SetMemberLocalAddr featuregate.Feature = "SetMemberLocalAddr"
	// InitialCorruptCheck: a member compares its data with its peers' before it
	// serves.
	InitialCorruptCheck featuregate.Feature = "InitialCorruptCheck"
	// CompactHashCheck: the leader compares the members' compacted data.
	CompactHashCheck featuregate.Feature = "CompactHashCheck"
	// Without effect: a new leader always gives each lease its whole TTL again.
	leaseCheckpoint        featuregate.Feature = "LeaseCheckpoint"
	leaseCheckpointPersist featuregate.Feature = "LeaseCheckpointPersist"
	// Without effect: reads of a transaction always see its writes without copying them.
	txnSharedBuffer featuregate.Feature = "TxnModeWriteWithSharedBuffer"
	// Without effect: keep-alives never wait for the log.
	fastLeaseKeepAlive featuregate.Feature = "FastLeaseKeepAlive"
	// Without effect: leases that expire together need only one entry in the log.
	priorityRequest featuregate.Feature = "PriorityRequest"
)

// newFeatures has etcd's gates with etcd's defaults.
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
		panic(err) // a gate is in the list twice
	}
	return g
}

func (c *Config) validateFeatures() error {
	if c.Features.Enabled(leaseCheckpointPersist) && !c.Features.Enabled(leaseCheckpoint) {
		return errors.New("--feature-gates=LeaseCheckpointPersist=true is not valid: it requires LeaseCheckpoint=true, too")
	}
	return nil
}

// LocalAddress is where connections to peers come from; nil: the system chooses.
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
