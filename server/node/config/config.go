// Package config defines a member's configuration: its defaults, its validation, and the summary that is
// logged at startup. cmd/metastore fills a Config from flags, and package node runs a member with it. The
// package does not read the data directory, and only InitialMembers may query DNS.
package config

import (
	"log/slog"
	"math"
	"net/url"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/tlsutil"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/pkg/v3/featuregate"
	"golang.org/x/crypto/bcrypt"

	"metastore.io/metastore/server/rpc/audit"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/engine/rocksdb"
	"metastore.io/metastore/server/store/state"
)

// Storage engine names, as accepted by --storage-engine.
const (
	EngineMemory  = "memory"
	EngineRocksDB = "rocksdb"
)

// Config holds all settings of a member. Call Validate before using it.
type Config struct {
	Name           string
	DataDir        string
	StorageEngine  string
	RocksDBOptions rocksdb.Options
	// AdaptiveBlockCache treats the size of the block cache as a ceiling.
	AdaptiveBlockCache bool

	ListenClientURLs, AdvertiseClientURLs []url.URL
	// KeyspaceDomain is an optional comma-separated list of DNS domains. A client that connects to the host
	// name NAME.DOMAIN is routed to the keyspace NAME.
	KeyspaceDomain string
	// DefaultKeyspaceHosts is an optional comma-separated list; see KnownDefaultKeyspaceHosts.
	DefaultKeyspaceHosts string
	// RejectUnknownHosts rejects clients whose host selects no keyspace, instead of only logging them.
	RejectUnknownHosts bool
	// ListenClientHTTPURLs serve only HTTP. If any are set, ListenClientURLs serve only gRPC.
	ListenClientHTTPURLs              []url.URL
	ListenPeerURLs, AdvertisePeerURLs []url.URL
	ListenMetricsURLs                 []url.URL
	SocketOptions                     transport.SocketOpts
	SecurityConfig

	// StandsInForEtcd is true if the binary was started under etcd's name.
	StandsInForEtcd bool
	// ConvertEtcdData allows the member to convert an etcd data directory at startup.
	ConvertEtcdData bool
	// EtcdWALDir is etcd's --wal-dir, which only that conversion reads.
	EtcdWALDir string
	// WritesEtcdDBPlaceholder is true if the member may be a drop-in replacement for etcd, because it has etcd's name
	// or no MetaStore-specific setting. Scripts written for etcd may then inspect its data directory.
	WritesEtcdDBPlaceholder bool
	// InitialCluster has the form "name=url,name=url". It is used only on the first start.
	InitialCluster         string
	InitialClusterState    string // InitialClusterState is "new" or "existing".
	InitialClusterToken    string
	IsClusterTokenExplicit bool // If true, InitialClusterToken must match the token stored in the data directory.
	ForceNewCluster        bool
	// ForceNewClusterToken is an arbitrary token. The first start with a given token acts like ForceNewCluster
	// and later starts do not, so the token can stay in the configuration.
	ForceNewClusterToken       string
	Discovery                  DiscoveryConfig
	StrictReconfigCheck        bool
	RedirectClients            bool
	SlowLeaderTransfer         bool
	PreVote                    bool
	InitialElectionTickAdvance bool
	HeartbeatIntervalMillis    uint
	ElectionTimeoutMillis      uint
	SnapshotCount              uint64
	SnapshotCatchUpEntries     uint64
	MaxLearners                int
	// MinRaftGroups is the minimum number of Raft groups in the cluster.
	MinRaftGroups int

	// HeapLimitBytes is the Go heap limit, or 0 for no limit. The memory limits for in-flight requests and
	// responses are fractions of this value.
	HeapLimitBytes          int64
	QuotaBackendBytes       int64
	QuotaProtection         bool
	MaxTxnOps               uint
	MaxRequestBytes         uint
	MaxConcurrentStreams    uint32
	AutoCompactionMode      string // AutoCompactionMode is "periodic" or "revision".
	AutoCompactionRetention string // A retention of "0" disables auto compaction.
	// CorruptCheckInterval is the interval between corruption checks; 0 disables them. CompactHashCheckInterval is
	// the interval between checks of compaction hashes, which run only with the CompactHashCheck feature
	// gate.
	CorruptCheckInterval     time.Duration
	CompactHashCheckInterval time.Duration
	WatchProgressInterval    time.Duration
	// SlowApplyThreshold and SlowRequestThreshold are the durations after which a slow apply or a slow unary request
	// is logged as a warning.
	SlowApplyThreshold   time.Duration
	SlowRequestThreshold time.Duration
	Audit                audit.Config
	// StartupDefragThresholdMB makes the member defragment at startup if that would free at least this many megabytes;
	// 0 disables it.
	StartupDefragThresholdMB uint
	KeepAliveMinTime         time.Duration
	KeepAliveInterval        time.Duration
	KeepAliveTimeout         time.Duration
	EnablePprof              bool
	EnableGRPCGateway        bool
	// EnableDebug serves profiles and traces on the client URLs and enables gRPC's logs.
	EnableDebug bool
	// MetricsLevel is "basic" or "extensive". The latter adds gRPC latency histograms.
	MetricsLevel string
	FeatureGates featuregate.MutableFeatureGate
	// AuthToken is "simple", "jwt" followed by comma-separated options, or empty.
	AuthToken           string
	AuthTokenTTLSeconds uint
	BcryptCost          uint

	Logger *slog.Logger
}

// SecurityConfig holds the TLS and access control settings.
type SecurityConfig struct {
	// ClientTLS and PeerTLS specify the certificate files and the allowed identities. The cipher suites and
	// TLS versions below apply to both.
	ClientTLS, PeerTLS         transport.TLSInfo
	ClientAutoTLS, PeerAutoTLS bool
	// AdminCAFile is the CA bundle that verifies the client certificates of cluster administrators. If it is
	// unset, every user who may administer the default keyspace is a cluster administrator.
	AdminCAFile                  string
	SelfSignedCertValidityYears  uint
	CipherSuites                 []string
	TLSMinVersion, TLSMaxVersion string // Each version is "TLS1.2", "TLS1.3", or empty for the default.
	// CORSOrigins lists the allowed browser origins, and HostWhitelist lists the host names allowed in
	// non-TLS requests. "*" or an empty list allows all.
	CORSOrigins, HostWhitelist []string
}

// DiscoveryConfig configures how a new cluster finds its members when there is no static list.
type DiscoveryConfig struct {
	// ClientConfig and Token configure discovery through another etcd cluster.
	ClientConfig clientv3.ConfigSpec
	Token        string
	// SRVDomain is the domain whose DNS SRV records list the members, and SRVServiceSuffix is the suffix of
	// the service name.
	SRVDomain, SRVServiceSuffix string
}

// Default returns a Config with etcd's defaults.
func Default() Config {
	client := []url.URL{{Scheme: "http", Host: "localhost:2379"}}
	peer := []url.URL{{Scheme: "http", Host: "localhost:2380"}}
	engine := EngineMemory
	if rocksdb.IsCompiledIn {
		engine = EngineRocksDB
	}
	return Config{
		Name:             "default",
		StorageEngine:    engine,
		RocksDBOptions:   rocksdb.DefaultOptions(),
		ListenClientURLs: client, AdvertiseClientURLs: client,
		ListenPeerURLs: peer, AdvertisePeerURLs: peer,
		SecurityConfig: SecurityConfig{
			SelfSignedCertValidityYears: 1,
			TLSMinVersion:               string(tlsutil.TLSVersion12),
			CORSOrigins:                 []string{"*"},
			HostWhitelist:               []string{"*"},
		},
		Discovery:                  defaultDiscoveryConfig(),
		InitialClusterState:        "new",
		InitialClusterToken:        "etcd-cluster",
		RedirectClients:            true,
		SlowLeaderTransfer:         true,
		StrictReconfigCheck:        true,
		PreVote:                    true,
		InitialElectionTickAdvance: true,
		HeartbeatIntervalMillis:    100,
		ElectionTimeoutMillis:      1000,
		SnapshotCount:              10_000,
		SnapshotCatchUpEntries:     5_000,
		MaxLearners:                state.DefaultMaxLearners,
		MinRaftGroups:              1,
		MaxTxnOps:                  128,
		MaxRequestBytes:            1.5 * 1024 * 1024,
		MaxConcurrentStreams:       math.MaxUint32,
		AutoCompactionMode:         "periodic",
		AutoCompactionRetention:    "0",
		CompactHashCheckInterval:   time.Minute,
		WatchProgressInterval:      10 * time.Minute,
		SlowApplyThreshold:         100 * time.Millisecond,
		SlowRequestThreshold:       300 * time.Millisecond,
		KeepAliveMinTime:           5 * time.Second,
		KeepAliveInterval:          2 * time.Hour,
		KeepAliveTimeout:           20 * time.Second,
		EnableGRPCGateway:          true,
		MetricsLevel:               "basic",
		FeatureGates:               newFeatureGates(),
		AuthToken:                  "simple",
		AuthTokenTTLSeconds:        uint(auth.DefaultTokenTTL / time.Second),
		BcryptCost:                 uint(bcrypt.DefaultCost),
		Logger:                     slog.Default(),
	}
}

func defaultDiscoveryConfig() DiscoveryConfig {
	return DiscoveryConfig{ClientConfig: clientv3.ConfigSpec{
		DialTimeout:      2 * time.Second,
		RequestTimeout:   5 * time.Second,
		KeepAliveTime:    2 * time.Second,
		KeepAliveTimeout: 6 * time.Second,
		Secure:           &clientv3.SecureConfig{InsecureTransport: true},
		Auth:             &clientv3.AuthConfig{},
	}}
}

// RocksDBMemoryBytes returns the memory that RocksDB's block cache and write buffers use when they are full.
func (c *Config) RocksDBMemoryBytes() int64 {
	if c.StorageEngine != EngineRocksDB {
		return 0
	}
	return c.RocksDBOptions.BlockCacheBytes + c.RocksDBOptions.WriteBufferBytes*int64(c.RocksDBOptions.MaxWriteBufferNumber)
}

// MaxLearnersForMemberChange converts MaxLearners to the encoding that state.MemberChange uses, in which 0 means the
// default limit and -1 means that no learners are allowed.
func (c *Config) MaxLearnersForMemberChange() int32 {
	switch n := c.MaxLearners; n {
	case state.DefaultMaxLearners:
		return 0
	case 0:
		return -1
	default:
		return int32(min(n, math.MaxInt32))
	}
}

// RequestTimeout returns how long a request may wait for Raft, computed as in etcd.
func (c *Config) RequestTimeout() time.Duration {
	return 5*time.Second + 2*time.Duration(c.ElectionTimeoutMillis)*time.Millisecond
}

// MinLeaseTTLSeconds returns the minimum lease TTL, which lets a lease survive a leader election. As in etcd,
// it is 1.5 election timeouts, rounded down to whole heartbeat intervals and then up to whole seconds.
func (c *Config) MinLeaseTTLSeconds() int64 {
	ticks := 3 * (c.ElectionTimeoutMillis / c.HeartbeatIntervalMillis) / 2
	return (int64(ticks)*int64(c.HeartbeatIntervalMillis) + 999) / 1000
}

// ClusterToken returns the token that is hashed into the member and cluster IDs, so that clusters with the
// same peer URLs get different IDs. It is the discovery token if a discovery cluster is used.
func (c *Config) ClusterToken() string {
	if len(c.Discovery.ClientConfig.Endpoints) > 0 {
		return c.Discovery.Token
	}
	return c.InitialClusterToken
}
