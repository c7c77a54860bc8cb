package rpc

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"math"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/rpc/audit"
	"metastore.io/metastore/server/rpc/authz"
	"metastore.io/metastore/server/store/state"
)

// requestOverheadBytes is the amount by which an encoded message may exceed MaxRequestBytes, as in etcd.
const requestOverheadBytes = 512 << 10

// Options configures the API server. A zero field selects its default.
type Options struct {
	// MaxRequestBytes is the maximum size of a write request. The default is 1.5 MiB.
	MaxRequestBytes int
	// MaxTxnOps is the maximum number of operations in one branch of a transaction. The default is 128.
	MaxTxnOps int
	// QuotaBytes is the storage quota. The default is 2 GiB, and a negative value disables the quota.
	QuotaBytes int64
	// QuotaProtection enables package protection for the member's quota, and by default for those of the keyspaces.
	QuotaProtection bool
	// MaxConcurrentStreams limits the concurrent RPCs per connection. The default is no limit.
	MaxConcurrentStreams uint32
	// RequestBudgetBytes limits the total size of queued proposals; further requests are rejected. The
	// default is 256 MiB.
	//
	// ResponseBudgetBytes limits the total size of responses that are being built or sent; further requests
	// wait briefly and are then rejected. The default is 4 GiB.
	//
	// Messages of up to budget.MaxBudgetExemptBytes count against neither limit.
	RequestBudgetBytes, ResponseBudgetBytes int64
	// MaxWriteResponseBytes is the size limit for the response to a write. If the limit for read responses,
	// which derives from ResponseBudgetBytes, is higher, that limit applies instead. Writes may need the
	// higher limit because, unlike reads, they cannot be retried with pagination. The default is 256 MiB.
	MaxWriteResponseBytes int64
	// MaxRangeResponseBytes is the size limit for the one Range response that may be in memory in addition to
	// ResponseBudgetBytes (see budget.Reservation.ReadOversized). It has no effect if the limit that derives
	// from ResponseBudgetBytes is higher.
	MaxRangeResponseBytes int64
	// KeepAliveMinTime is the minimum interval between a client's pings. Clients that ping more often are
	// disconnected. The default is 5 s.
	KeepAliveMinTime time.Duration
	// KeepAliveInterval is how long a client may be idle before the server pings it, and KeepAliveTimeout is
	// how long the server waits for the reply. The defaults are 2 h and 20 s.
	KeepAliveInterval, KeepAliveTimeout time.Duration
	// SlowRequestThreshold is the duration above which a unary RPC is logged as slow. The default is 300 ms.
	SlowRequestThreshold time.Duration
	// AuditLog records requests. It may be nil.
	AuditLog *audit.Log
	// NotServingDuringDefrag makes the gRPC health service report NOT_SERVING during a defragmentation.
	NotServingDuringDefrag bool
	// EnableLatencyHistograms enables the gRPC latency histograms.
	EnableLatencyHistograms bool
	// MinLeaseTTLSeconds is the minimum lease TTL. Shorter requested TTLs are raised to it. The default is 1.
	MinLeaseTTLSeconds int64
	// RedirectClients sends etcd's Go clients to other members while this one cannot serve.
	RedirectClients bool
	// ServingState returns that of the whole member, for its readiness. The default is that of the default keyspace.
	ServingState func() raftgroup.ServingState
	// LeaderLossTimeout is how long the member may be without a leader before it cancels the streams that
	// require one (clientv3.WithRequireLeader). The default is 3 s, which is three election timeouts.
	LeaderLossTimeout time.Duration
	// SnapshotUploadDir holds uploaded snapshots during their import. The default is the system's temporary
	// directory.
	SnapshotUploadDir string
	// CheckFreeSpace returns an error unless that directory's volume has space for more bytes. It may be nil.
	CheckFreeSpace func(bytes int64) error
	// ClusterStartUnixMillis is when the cluster first started after it was created, restored or forced into
	// a new cluster, or 0 if unknown. The change feed reports it as ChangesResponse.DataSince.
	ClusterStartUnixMillis int64
	// MemberSettingsSummary describes this member's configuration, and is sent in a header of Status
	// responses.
	MemberSettingsSummary string
	// IsAutoCompacted reports whether the member compacts a keyspace automatically. It may be nil.
	IsAutoCompacted func(*state.KeyspaceInfo) bool
	// Auth configures client authentication.
	Auth authz.Options
	// Keyspaces manages the tenant keyspaces. If it is nil, only the default keyspace is served.
	Keyspaces Keyspaces
	// KeyspaceDomains lists the DNS domains under which clients reach a tenant keyspace, as NAME.DOMAIN. If it is
	// empty, no tenant keyspace is reachable.
	KeyspaceDomains []string
	// DefaultKeyspaceHosts lists the hosts under which clients are expected to use the default keyspace, as names,
	// *.DOMAIN or IP addresses. If there are KeyspaceDomains, requests under other hosts are logged, and rejected
	// if RejectUnknownHosts is set.
	DefaultKeyspaceHosts []string
	RejectUnknownHosts   bool
	// HasTenants reports whether a tenant keyspace exists. Until then, a client that is served is not logged for
	// its host. It may be nil.
	HasTenants func() bool
	// IsTrustedClientCA reports whether a CA is in the member's client CA bundle. If the function is nil, the
	// bundle is treated as empty.
	IsTrustedClientCA func(authority *x509.Certificate) bool
	// HasAdminCertificate reports whether the client presented a certificate from the admin CA (see
	// package authz). It is nil if no admin CA is configured.
	HasAdminCertificate func(client *tls.ConnectionState) bool
	// CallPeerTop passes a request to another member's Server.ServePeerTop (see top.Cluster). It may be nil if there
	// is no other member.
	CallPeerTop func(ctx context.Context, id uint64, request []byte) ([]byte, error)
	// MetricsRegistry receives the server's metrics and is exposed at /metrics. The default is a new registry with
	// the Go and process collectors.
	MetricsRegistry *prometheus.Registry
	Logger          *slog.Logger
}

func (o Options) withDefaults() Options {
	setDefaultIfZero(&o.MaxRequestBytes, 1536<<10)
	setDefaultIfZero(&o.MaxTxnOps, 128)
	setDefaultIfZero(&o.QuotaBytes, 2<<30)
	setDefaultIfZero(&o.MaxConcurrentStreams, math.MaxUint32)
	setDefaultIfZero(&o.RequestBudgetBytes, 256<<20)
	setDefaultIfZero(&o.ResponseBudgetBytes, 4<<30)
	setDefaultIfZero(&o.MaxWriteResponseBytes, 256<<20)
	// Raise the memory budgets if necessary, so that they fit the largest allowed request and a response with
	// an equally large value.
	o.RequestBudgetBytes = max(o.RequestBudgetBytes, 4*int64(o.MaxRequestBytes))
	o.ResponseBudgetBytes = max(o.ResponseBudgetBytes, 8*int64(o.MaxRequestBytes))
	setDefaultIfZero(&o.KeepAliveMinTime, 5*time.Second)
	setDefaultIfZero(&o.KeepAliveInterval, 2*time.Hour)
	setDefaultIfZero(&o.KeepAliveTimeout, 20*time.Second)
	setDefaultIfZero(&o.SlowRequestThreshold, 300*time.Millisecond)
	setDefaultIfZero(&o.MinLeaseTTLSeconds, 1)
	setDefaultIfZero(&o.LeaderLossTimeout, 3*time.Second)
	if o.Keyspaces == nil {
		o.KeyspaceDomains = nil
	}
	if o.MetricsRegistry == nil {
		o.MetricsRegistry = prometheus.NewRegistry()
		o.MetricsRegistry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return o
}

func setDefaultIfZero[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}
