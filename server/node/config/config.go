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
	Name          string
	DataDir       string
	StorageEngine string
	RocksDB       rocksdb.Options

	ListenClientURLs, AdvertiseClientURLs []url.URL
	// KeyspaceDomain is a comma-separated list of domains whose subdomains route clients to keyspaces. It may
	// be empty.
	KeyspaceDomain string
	// ListenClientHTTPURLs serve only HTTP. If any are set, ListenClientURLs serve only gRPC.
	ListenClientHTTPURLs              []url.URL
	ListenPeerURLs, AdvertisePeerURLs []url.URL
	ListenMetricsURLs                 []url.URL
	Socket                            transport.SocketOpts
	Security

	// EtcdSettingsOnly is true if the member was configured with etcd's settings alone, in which case scripts
	// written for etcd may inspect its data directory.
	EtcdSettingsOnly bool
	// InitialCluster has the form "name=url,name=url". It is used only on the first start.
	InitialCluster       string
	InitialClusterState  string // "new" or "existing"
	InitialClusterToken  string
	InitialTokenExplicit bool // the token was set explicitly, so it must match the data directory's
	ForceNewCluster      bool
	// ForceNewClusterOnce is an arbitrary token. The first start with a given token acts like ForceNewCluster
	// and later starts do not, so the token can stay in the configuration.
	ForceNewClusterOnce string
	Discovery           Discovery
	StrictReconfigCheck bool
	PreVote             bool
	ElectionTickAdvance bool
	HeartbeatMillis     uint
	ElectionMillis      uint
	SnapshotCount       uint64
	SnapshotCatchUp     uint64
	MaxLearners         int
	// RaftGroups is the minimum number of Raft groups in the cluster.
	RaftGroups int

	// MemoryBytes is the Go heap limit, or 0 for no limit. The budgets for in-flight requests and responses
	// are fractions of it.
	MemoryBytes             int64
	QuotaBackendBytes       int64
	MaxTxnOps               uint
	MaxRequestBytes         uint
	MaxConcurrentStreams    uint32
	AutoCompactionMode      string // "periodic" or "revision"
	AutoCompactionRetention string // "0" disables auto compaction
	// CorruptCheckTime is the interval between corruption checks; 0 disables them. CompactHashCheckTime is
	// the interval between checks of compaction hashes, which run only with the CompactHashCheck feature
	// gate.
	CorruptCheckTime      time.Duration
	CompactHashCheckTime  time.Duration
	WatchProgressInterval time.Duration
	// WarnApplyAfter and WarnRequestAfter are the durations after which a slow apply or a slow unary request
	// is logged as a warning.
	WarnApplyAfter   time.Duration
	WarnRequestAfter time.Duration
	// DefragMegabytes makes the member defragment at startup if that would free at least this many megabytes;
	// 0 disables it.
	DefragMegabytes   uint
	KeepAliveMinTime  time.Duration
	KeepAliveInterval time.Duration
	KeepAliveTimeout  time.Duration
	EnablePprof       bool
	EnableGRPCGateway bool
	// Debug serves profiles and traces on the client URLs and enables gRPC's logs.
	Debug bool
	// Metrics is "basic" or "extensive". The latter adds gRPC latency histograms.
	Metrics  string
	Features featuregate.MutableFeatureGate
	// AuthToken is "simple", "jwt" followed by comma-separated options, or empty.
	AuthToken           string
	AuthTokenTTLSeconds uint
	BcryptCost          uint

	Logger *slog.Logger
}

// Security holds the TLS and access control settings.
type Security struct {
	// ClientTLS and PeerTLS specify the certificate files and the allowed identities. The cipher suites and
	// TLS versions below apply to both.
	ClientTLS, PeerTLS         transport.TLSInfo
	ClientAutoTLS, PeerAutoTLS bool
	// AdminCAFile is the CA bundle for administrator certificates. If it is unset, anyone who may administer
	// the default keyspace is an administrator.
	AdminCAFile                  string
	SelfSignedYears              uint
	CipherSuites                 []string
	TLSMinVersion, TLSMaxVersion string // "TLS1.2", "TLS1.3" or empty
	// CORSOrigins lists the allowed browser origins, and HostWhitelist lists the host names allowed in
	// non-TLS requests. "*" or an empty list allows all.
	CORS, HostWhitelist []string
}

// Discovery configures how a new cluster finds its members when there is no static list.
type Discovery struct {
	// ClientConfig and Token configure discovery through another etcd cluster.
	Spec  clientv3.ConfigSpec
	Token string
	// SRVDomain is the domain whose DNS SRV records list the members, and SRVServiceSuffix is the suffix of
	// the service name.
	SRV, SRVName string
}

// Default returns a Config with etcd's defaults.
func Default() Config {
	client := []url.URL{{Scheme: "http", Host: "localhost:2379"}}
	peer := []url.URL{{Scheme: "http", Host: "localhost:2380"}}
	engine := EngineMemory
	if rocksdb.Built {
		engine = EngineRocksDB
	}
	return Config{
		Name:             "default",
		StorageEngine:    engine,
		RocksDB:          rocksdb.DefaultOptions(),
		ListenClientURLs: client, AdvertiseClientURLs: client,
		ListenPeerURLs: peer, AdvertisePeerURLs: peer,
		Security: Security{
			SelfSignedYears: 1,
			TLSMinVersion:   string(tlsutil.TLSVersion12),
			CORS:            []string{"*"},
			HostWhitelist:   []string{"*"},
		},
		Discovery:               defaultDiscovery(),
		InitialClusterState:     "new",
		InitialClusterToken:     "etcd-cluster",
		StrictReconfigCheck:     true,
		PreVote:                 true,
		ElectionTickAdvance:     true,
		HeartbeatMillis:         100,
		ElectionMillis:          1000,
		SnapshotCount:           10_000,
		SnapshotCatchUp:         5_000,
		MaxLearners:             state.MaxLearners,
		RaftGroups:              1,
		MaxTxnOps:               128,
		MaxRequestBytes:         1.5 * 1024 * 1024,
		MaxConcurrentStreams:    math.MaxUint32,
		AutoCompactionMode:      "periodic",
		AutoCompactionRetention: "0",
		CompactHashCheckTime:    time.Minute,
		WatchProgressInterval:   10 * time.Minute,
		WarnApplyAfter:          100 * time.Millisecond,
		WarnRequestAfter:        300 * time.Millisecond,
		KeepAliveMinTime:        5 * time.Second,
		KeepAliveInterval:       2 * time.Hour,
		KeepAliveTimeout:        20 * time.Second,
		EnableGRPCGateway:       true,
		Metrics:                 "basic",
		Features:                newFeatures(),
		AuthToken:               "simple",
		AuthTokenTTLSeconds:     uint(auth.DefaultTokenTTL / time.Second),
		BcryptCost:              uint(bcrypt.DefaultCost),
		Logger:                  slog.Default(),
	}
}

func defaultDiscovery() Discovery {
	return Discovery{Spec: clientv3.ConfigSpec{
		DialTimeout:      2 * time.Second,
		RequestTimeout:   5 * time.Second,
		KeepAliveTime:    2 * time.Second,
		KeepAliveTimeout: 6 * time.Second,
		Secure:           &clientv3.SecureConfig{InsecureTransport: true},
		Auth:             &clientv3.AuthConfig{},
	}}
}

// NativeBytes returns the memory that RocksDB's block cache and write buffers use when they are full.
func (c *Config) NativeBytes() int64 {
	if c.StorageEngine != EngineRocksDB {
		return 0
	}
	return c.RocksDB.BlockCacheBytes + c.RocksDB.WriteBufferBytes*int64(c.RocksDB.MaxWriteBufferNumber)
}

// LearnerLimit returns MaxLearners in the encoding of state.MemberChange.
func (c *Config) LearnerLimit() int32 {
	switch n := c.MaxLearners; n {
	case state.MaxLearners:
		return 0
	case 0:
		return -1
	default:
		return int32(min(n, math.MaxInt32))
	}
}

// RequestTimeout returns how long a request may wait for Raft, computed as in etcd.
func (c *Config) RequestTimeout() time.Duration {
	return 5*time.Second + 2*time.Duration(c.ElectionMillis)*time.Millisecond
}

// MinLeaseSeconds returns etcd's minimum lease TTL: one and a half election timeouts, in whole heartbeats,
// rounded up to seconds. This lets a lease survive a leader election.
func (c *Config) MinLeaseSeconds() int64 {
	ticks := 3 * (c.ElectionMillis / c.HeartbeatMillis) / 2
	return (int64(ticks)*int64(c.HeartbeatMillis) + 999) / 1000
}

// Token returns the cluster token, which gives different IDs to clusters with the same URLs.
func (c *Config) Token() string {
	if len(c.Discovery.Spec.Endpoints) > 0 {
		return c.Discovery.Token
	}
	return c.InitialClusterToken
}
