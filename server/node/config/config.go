// Package config has all settings of a member: their defaults, which values are allowed, and the
// description that a start logs. cmd/metastore fills a Config from flags, and node runs a member
// with it. The package reads no data dir. Only InitialMembers may ask DNS.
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

// Engine names, as --storage-engine takes them.
const (
	EngineMemory  = "memory"
	EngineRocksDB = "rocksdb"
)

// Config has all settings of a member. Validate it before use.
type Config struct {
	Name          string
	DataDir       string
	StorageEngine string
	RocksDB       rocksdb.Options

	ListenClientURLs, AdvertiseClientURLs []url.URL
	// KeyspaceDomain has the domains whose subdomains lead clients to keyspaces, with commas between
	// them; empty for none.
	KeyspaceDomain string
	// ListenClientHTTPURLs answer HTTP only. If there are any, ListenClientURLs answer gRPC only.
	ListenClientHTTPURLs              []url.URL
	ListenPeerURLs, AdvertisePeerURLs []url.URL
	ListenMetricsURLs                 []url.URL
	Socket                            transport.SocketOpts
	Security

	// AsEtcd: this member has only settings of etcd, so that scripts for etcd may look at its data
	// dir.
	AsEtcd bool
	// InitialCluster is "name=url,name=url"; it counts on the first start only.
	InitialCluster       string
	InitialClusterState  string // "new" or "existing"
	InitialClusterToken  string
	InitialTokenExplicit bool // the token was set, so it has to match the data dir's
	ForceNewCluster      bool
	// ForceNewClusterOnce is a word. The first start with this word does the same as
	// ForceNewCluster, and later ones do not, so that the word may stay in the settings.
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
	// RaftGroups is the least number of groups in the cluster.
	RaftGroups int

	// MemoryBytes is the limit of the Go heap; 0: none. The budgets for requests and responses
	// under way are shares of it.
	MemoryBytes           int64
	QuotaBackendBytes     int64
	MaxTxnOps             uint
	MaxRequestBytes       uint
	MaxConcurrentStreams  uint32
	AutoCompactionMode    string // "periodic" or "revision"
	AutoCompactionSetting string // "0" is off
	// CorruptCheckTime is the time between two comparisons of the members' data; 0 is never.
	// CompactHashCheckTime is the same for compacted data, which members compare only with the
	// feature gate CompactHashCheck.
	CorruptCheckTime      time.Duration
	CompactHashCheckTime  time.Duration
	WatchProgressInterval time.Duration
	// WarnApplyAfter and WarnRequestAfter are how long an apply and a unary request may take
	// without a warning.
	WarnApplyAfter   time.Duration
	WarnRequestAfter time.Duration
	// DefragMegabytes: a start defragments what is stored if that frees this many megabytes; 0 is
	// never.
	DefragMegabytes   uint
	KeepAliveMinTime  time.Duration
	KeepAliveInterval time.Duration
	KeepAliveTimeout  time.Duration
	EnablePprof       bool
	EnableGRPCGateway bool
	// Debug adds profiles and traces to the client URLs, and the logs of gRPC.
	Debug bool
	// Metrics is "basic" or "extensive", which adds histograms of gRPC.
	Metrics  string
	Features featuregate.MutableFeatureGate
	// AuthToken is "simple", "jwt" with options after commas, or empty.
	AuthToken           string
	AuthTokenTTLSeconds uint
	BcryptCost          uint

	Logger *slog.Logger
}

// Security is who may connect and how.
type Security struct {
	// ClientTLS and PeerTLS name the files and who is allowed. The cipher suites and versions below
	// are put into both.
	ClientTLS, PeerTLS         transport.TLSInfo
	ClientAutoTLS, PeerAutoTLS bool
	// AdminCAFile has the authorities for certificates of administrators. Without it, whoever may
	// administer the default keyspace is an administrator.
	AdminCAFile                  string
	SelfSignedYears              uint
	CipherSuites                 []string
	TLSMinVersion, TLSMaxVersion string // "TLS1.2", "TLS1.3" or empty
	// CORS has the origins that browsers may come from, and HostWhitelist the host names that
	// requests without TLS may use. "*" or an empty list allows all.
	CORS, HostWhitelist []string
}

// Discovery is how a new cluster finds its members when there is no list.
type Discovery struct {
	// Spec and Token are for discovery through another cluster.
	Spec  clientv3.ConfigSpec
	Token string
	// SRV is the domain whose DNS records name the members, and SRVName the suffix of the service's
	// name.
	SRV, SRVName string
}

// Default holds etcd's defaults.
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
		Discovery:             defaultDiscovery(),
		InitialClusterState:   "new",
		InitialClusterToken:   "etcd-cluster",
		StrictReconfigCheck:   true,
		PreVote:               true,
		ElectionTickAdvance:   true,
		HeartbeatMillis:       100,
		ElectionMillis:        1000,
		SnapshotCount:         10_000,
		SnapshotCatchUp:       5_000,
		MaxLearners:           state.MaxLearners,
		RaftGroups:            1,
		MaxTxnOps:             128,
		MaxRequestBytes:       1.5 * 1024 * 1024,
		MaxConcurrentStreams:  math.MaxUint32,
		AutoCompactionMode:    "periodic",
		AutoCompactionSetting: "0",
		CompactHashCheckTime:  time.Minute,
		WatchProgressInterval: 10 * time.Minute,
		WarnApplyAfter:        100 * time.Millisecond,
		WarnRequestAfter:      300 * time.Millisecond,
		KeepAliveMinTime:      5 * time.Second,
		KeepAliveInterval:     2 * time.Hour,
		KeepAliveTimeout:      20 * time.Second,
		EnableGRPCGateway:     true,
		Metrics:               "basic",
		Features:              newFeatures(),
		AuthToken:             "simple",
		AuthTokenTTLSeconds:   uint(auth.DefaultTokenTTL / time.Second),
		BcryptCost:            uint(bcrypt.DefaultCost),
		Logger:                slog.Default(),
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

// NativeBytes is the memory that RocksDB fills before it stops growing.
func (c *Config) NativeBytes() int64 {
	if c.StorageEngine != EngineRocksDB {
		return 0
	}
	return c.RocksDB.BlockCacheBytes + c.RocksDB.WriteBufferBytes*int64(c.RocksDB.MaxWriteBufferNumber)
}

// LearnerLimit is MaxLearners as state.MemberChange has it.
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

// RequestTimeout is how long a request may wait for the group, as with etcd.
func (c *Config) RequestTimeout() time.Duration {
	return 5*time.Second + 2*time.Duration(c.ElectionMillis)*time.Millisecond
}

// MinLeaseSeconds is etcd's minimum: one and a half election timeouts, in whole heartbeats and then
// rounded up to seconds. So a lease outlives the election of a new leader.
func (c *Config) MinLeaseSeconds() int64 {
	ticks := 3 * (c.ElectionMillis / c.HeartbeatMillis) / 2
	return (int64(ticks)*int64(c.HeartbeatMillis) + 999) / 1000
}

// Token makes the IDs of clusters with the same URLs different.
func (c *Config) Token() string {
	if len(c.Discovery.Spec.Endpoints) > 0 {
		return c.Discovery.Token
	}
	return c.InitialClusterToken
}
