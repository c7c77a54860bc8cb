package rpc

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"time"

	"google.golang.org/grpc/credentials"
	_ "google.golang.org/grpc/encoding/gzip" // clients may compress, as with etcd
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/keepalive"

	"metastore.io/metastore/server/rpc/access"
	"metastore.io/metastore/server/rpc/admin"
	"metastore.io/metastore/server/rpc/authz"
	"metastore.io/metastore/server/rpc/budget"
	"metastore.io/metastore/server/rpc/callmetrics"
	"metastore.io/metastore/server/rpc/codec"
	"metastore.io/metastore/server/rpc/dispatch"
	"metastore.io/metastore/server/rpc/grpcserver"
	"metastore.io/metastore/server/rpc/httpapi"
	"metastore.io/metastore/server/rpc/intake"
	"metastore.io/metastore/server/rpc/limits"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/rpc/recorder"
	"metastore.io/metastore/server/rpc/replication"
	"metastore.io/metastore/server/rpc/service"
	"metastore.io/metastore/server/rpc/top"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/pace"
)

// maxInFlightProposalBytes limits the total size of the large proposals that are submitted to Raft at a time.
// A higher limit would not increase write throughput, and would delay small proposals.
const maxInFlightProposalBytes = 16 << 20

// Server serves the clients of all keyspaces of a member.
type Server struct {
	// Endpoints serves the HTTP requests of the default keyspace.
	*httpapi.Endpoints
	opts Options
	// backend is that of the default keyspace, whose Raft group also holds the membership.
	backend service.Backend

	// Each of these is the member-wide state of one subpackage.
	dispatcher     *dispatch.Dispatcher
	services       *service.Member
	authentication *authz.Member
	tenantLimits   *limits.Member

	defaultKeyspace *keyspace
	tenants         tenantCache

	intake *intake.Intake
	// keyspacesService also serves the restores that tenants send to their own endpoints.
	keyspacesService   *admin.KeyspacesServer
	healthCheckMetrics httpapi.HealthCheckMetrics
	prefixMetrics      prefixMetrics
}

// New creates a member's Server, with b as its default keyspace. It registers metrics, so each Server needs its own
// registry.
func New(b service.Backend, o Options) (*Server, error) {
	o = o.withDefaults()
	s := &Server{opts: o, backend: b, healthCheckMetrics: httpapi.NewHealthCheckMetrics()}
	s.prefixMetrics.scraped = make(chan struct{}, 1)
	s.tenants.byOriginalID = map[state.KeyspaceID]*tenant{}
	s.intake = s.newIntake()
	s.services = s.newServices()
	grpcMetrics := callmetrics.NewGRPCMetrics(o.EnableLatencyHistograms)
	s.dispatcher = s.newDispatcher(grpcMetrics)
	s.authentication = &authz.Member{
		Options:             o.Auth,
		IsTrustedClientCA:   o.IsTrustedClientCA,
		HasAdminCertificate: o.HasAdminCertificate,
		Now:                 time.Now,
	}
	authorizer := authz.New(s.authentication, b)
	s.tenantLimits = &limits.Member{
		QuotaBytes:    o.QuotaBytes,
		MaxTxnOps:     o.MaxTxnOps,
		ClientCAs:     access.NewCATracker(o.IsTrustedClientCA),
		ClusterAdmins: authorizer,
	}
	s.defaultKeyspace = s.newKeyspace(b, authorizer, limits.NewDefault(o.QuotaBytes), fullView{s}, o.MetricsRegistry)
	s.Endpoints = s.defaultKeyspace.endpoints
	s.keyspacesService = admin.NewKeyspacesServer(s.adminOptions())
	if s.servesTenants() {
		s.services.Replicas = replication.New(
			replication.Options{Options: s.adminOptions(), LeaderChanged: b.LeaderChanged, Logger: o.Logger},
		)
	}
	if err := errors.Join(
		o.MetricsRegistry.Register(&memberMetricsCollector{server: s}),
		o.MetricsRegistry.Register(newAuditDropsMetric(o.AuditLog)),
		grpcMetrics.Register(o.MetricsRegistry),
		s.services.RequestMetrics.Register(o.MetricsRegistry),
		s.healthCheckMetrics.Register(o.MetricsRegistry),
	); err != nil {
		return nil, fmt.Errorf("register metrics: %w", err)
	}
	s.setHealthStatus(true, "")
	return s, nil
}

// TransportOptions returns the limits, keepalive settings and method policies for the grpcserver.Server that
// serves this API. c performs the TLS handshakes.
func (s *Server) TransportOptions(c credentials.TransportCredentials) grpcserver.Options {
	return grpcserver.Options{
		Credentials:                c,
		Codec:                      s.services.Codec,
		MaxRecvMessageBytes:        s.services.MaxMessageBytes,
		MaxConcurrentStreams:       s.opts.MaxConcurrentStreams,
		KeepaliveEnforcement:       keepalive.EnforcementPolicy{MinTime: s.opts.KeepAliveMinTime},
		Keepalive:                  keepalive.ServerParameters{Time: s.opts.KeepAliveInterval, Timeout: s.opts.KeepAliveTimeout},
		MaxInlineRequestBytes:      budget.MaxBudgetExemptBytes,
		MaxUnbudgetedResponseBytes: s.opts.ResponseBudgetBytes / 4,
		ConfigureMethod: func(d grpcserver.MethodDesc) grpcserver.MethodOptions {
			return s.dispatcher.ConfigureMethod(s.defaultKeyspace.target, d)
		},
	}
}

// Register registers all services with g, which must have been created with TransportOptions.
func (s *Server) Register(g *grpcserver.Server) {
	s.defaultKeyspace.services.Register(g)
	metastorepb.RegisterUpgradesServer(g, admin.NewUpgradesServer(s.adminOptions()))
	if s.servesTenants() {
		metastorepb.RegisterKeyspacesServer(g, s.keyspacesService)
		metastorepb.RegisterReplicasServer(g, s.services.Replicas.Service())
		metastorepb.RegisterGroupsServer(g, admin.NewGroupsServer(s.adminOptions()))
	}
}

// ServePeerTop serves another member's Options.CallPeerTop.
func (s *Server) ServePeerTop(ctx context.Context, request []byte) ([]byte, error) {
	return s.services.Top.ServePeer(ctx, request)
}

// RunReplicas makes this member's replicas follow their sources, until ctx is canceled.
func (s *Server) RunReplicas(ctx context.Context) { s.services.Replicas.Run(ctx) }

// Close closes the connections to the sources of replicas. Call it after the last RPC has ended.
func (s *Server) Close() { s.services.Replicas.Close() }

func (s *Server) servesTenants() bool { return s.opts.Keyspaces != nil }

// engineSize returns the space usage of all storage engines, which only the default keyspace reports.
func (s *Server) engineSize() engine.SpaceUsage { return s.backend.Keyspace().Size() }

func (s *Server) newServices() *service.Member {
	o := &s.opts
	samples := new(top.Collector)
	inFlightBytes := min(o.RequestBudgetBytes, max(maxInFlightProposalBytes, 4*int64(o.MaxRequestBytes)))
	return service.NewMember(service.Options{
		EtcdVersion:            EtcdVersion,
		Auth:                   o.Auth,
		MaxRequestBytes:        o.MaxRequestBytes,
		MaxMessageBytes:        o.MaxRequestBytes + requestOverheadBytes,
		MaxTxnOps:              o.MaxTxnOps,
		MaxWriteResponseBytes:  o.MaxWriteResponseBytes,
		MaxRangeResponseBytes:  o.MaxRangeResponseBytes,
		MinLeaseTTLSeconds:     o.MinLeaseTTLSeconds,
		QuotaBytes:             o.QuotaBytes,
		ClusterStartUnixMillis: o.ClusterStartUnixMillis,
		CallPeerTop:            o.CallPeerTop,
		Now:                    time.Now,
		EngineSize:             s.engineSize,
		RequestBudget:          budget.New(inFlightBytes, o.RequestBudgetBytes, nil),
		ResponseBudget:         budget.New(o.ResponseBudgetBytes, o.ResponseBudgetBytes, pace.NewForResourceHolder),
		PasswordSemaphore:      make(chan struct{}, max(runtime.GOMAXPROCS(0)/2, 1)),
		Codec:                  codec.New(),
		Health:                 health.NewServer(),
		Protection:             s.newQuotaProtection(),
		RequestMetrics:         callmetrics.NewRequestMetrics(),
		Recorder:               recorder.New(recorder.Options{AuditLog: o.AuditLog, Logger: o.Logger, Top: samples}),
		Top:                    samples,
		Logger:                 o.Logger,
	})
}

func (s *Server) newDispatcher(grpcMetrics *callmetrics.GRPCMetrics) *dispatch.Dispatcher {
	o := dispatch.Options{
		KeyspaceDomains:      s.opts.KeyspaceDomains,
		DefaultKeyspaceHosts: s.opts.DefaultKeyspaceHosts,
		RejectUnknownHosts:   s.opts.RejectUnknownHosts,
		HasTenants:           s.opts.HasTenants,
		RedirectClients:      s.opts.RedirectClients,
		LeaderLossTimeout:    s.opts.LeaderLossTimeout,
		SlowRequestThreshold: s.opts.SlowRequestThreshold,
		Codec:                s.services.Codec,
		ResponseBudget:       s.services.ResponseBudget,
		GRPCMetrics:          grpcMetrics,
		RequestMetrics:       s.services.RequestMetrics,
		Recorder:             s.services.Recorder,
		Logger:               s.opts.Logger,
	}
	if s.servesTenants() {
		o.ResolveTenant = func(ctx context.Context, name string) (*dispatch.Keyspace, error) {
			t, err := s.resolveTenant(ctx, name)
			if err != nil {
				return nil, err
			}
			return t.target, nil
		}
	}
	return dispatch.New(o)
}
