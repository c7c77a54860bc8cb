package rpc

import (
	"fmt"
	"time"

	"metastore.io/metastore/server/rpc/admin"
	"metastore.io/metastore/server/rpc/budget"
	"metastore.io/metastore/server/rpc/callmetrics"
	"metastore.io/metastore/server/rpc/codec"
	"metastore.io/metastore/server/rpc/grpcserver"
	"metastore.io/metastore/server/rpc/httpapi"
	"metastore.io/metastore/server/rpc/metastorepb"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	_ "google.golang.org/grpc/encoding/gzip" // clients may compress, as with etcd
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
)

// maxInFlightProposalBytes limits the total size of large proposals handed to the replica at a time. More
// would not increase write throughput, and would delay small proposals.
const maxInFlightProposalBytes = 16 << 20

// Server serves the clients of one keyspace.
type Server struct {
	// Endpoints serves the HTTP requests. For a tenant, it is created on the first HTTP request (see
	// tenantAPI.httpHandler).
	*httpapi.Endpoints

	backend        Backend
	opts           Options
	metrics        *metrics
	requestMetrics *callmetrics.Requests
	codec          *codec.Codec
	readBatcher    readBatcher
	grpcMetrics    *callmetrics.Methods
	leaderMonitor  leaderMonitor
	// now is the clock used for JWTs.
	now func() time.Time
	// defragLock is held while a defragmentation runs.
	defragLock         chan struct{}
	health             *health.Server
	healthCheckMetrics httpapi.CheckMetrics
	// snapshotSlots limits the concurrent Snapshot RPCs.
	snapshotSlots chan struct{}
	// hashLock is held while this keyspace is being hashed. hashSemaphore is shared by all keyspaces and
	// limits the concurrent hashes on the member.
	hashLock, hashSlots chan struct{}
	// changesReadSlots limits the concurrent change feed reads.
	changesReadSlots chan struct{}
	// requestBudget and responseBudget bound the memory of RPCs across all keyspaces.
	requestBudget, responseBudget *budget.Budget
	passwordLimiter               passwordLimiter

	// keyspaceRouter is set only on the default keyspace's Server, and only if tenant keyspaces are enabled.
	// tenantAPI is set only on a tenant's Server.
	router *router
	tenant *tenantAPI
}

// New creates the Server of the default keyspace. It registers metrics, so each Server needs its own
// registry.
func New(b Backend, o Options) (*Server, error) {
	s := &Server{
		backend: b, opts: o.withDefaults(), now: time.Now, health: health.NewServer(), codec: codec.New(), passwordLimiter: newPasswordLimiter(),
		healthCheckMetrics: httpapi.NewCheckMetrics(), requestMetrics: callmetrics.NewRequests(), grpcMetrics: callmetrics.NewMethods(o.Histograms),
		defragLock: make(chan struct{}, 1), snapshotSlots: make(chan struct{}, maxSnapshots),
		hashLock: make(chan struct{}, 1), hashSlots: make(chan struct{}, maxHashes), changesReadSlots: make(chan struct{}, maxChangesReads),
	}
	s.requestBudget = budget.New(min(s.opts.RequestBudgetBytes, max(maxInFlightProposalBytes, 4*int64(s.opts.MaxRequestBytes))), s.opts.RequestBudgetBytes, nil)
	s.responseBudget = budget.New(s.opts.ResponseBudgetBytes, s.opts.ResponseBudgetBytes, s.activity)
	s.leaderMonitor, s.readBatcher.s = leaderMonitor{backend: b, timeout: s.opts.LeaderLossTimeout}, s
	s.metrics, s.Endpoints = &metrics{s: s}, s.newEndpoints(s.opts.Registry)
	if err := s.opts.Registry.Register(s.metrics); err != nil {
		return nil, fmt.Errorf("register store metrics: %w", err)
	}
	if err := s.grpcMetrics.Register(s.opts.Registry); err != nil {
		return nil, fmt.Errorf("register gRPC metrics: %w", err)
	}
	if err := s.requestMetrics.Register(s.opts.Registry); err != nil {
		return nil, fmt.Errorf("register request metrics: %w", err)
	}
	if err := s.healthCheckMetrics.Register(s.opts.Registry); err != nil {
		return nil, fmt.Errorf("register health check metrics: %w", err)
	}
	if s.opts.Keyspaces != nil {
		s.router = newRouter(s)
	}
	s.setServing(true, "")
	return s, nil
}

// TransportOptions returns the limits, keepalive settings and interceptors for the grpcserver.Server that
// serves this API. c performs the TLS handshakes.
func (s *Server) TransportOptions(c credentials.TransportCredentials) grpcserver.Options {
	return grpcserver.Options{
		Credentials:          c,
		Codec:                s.codec,
		MaxReceiveBytes:      s.opts.MaxRequestBytes + requestOverheadBytes,
		MaxConcurrentStreams: s.opts.MaxConcurrentStreams,
		Enforcement:          keepalive.EnforcementPolicy{MinTime: s.opts.KeepAliveMinTime},
		Keepalive:            keepalive.ServerParameters{Time: s.opts.KeepAliveInterval, Timeout: s.opts.KeepAliveTimeout},
		MaxInlineBytes:       budget.ExemptBytes,
		MaxUnreservedBytes:   s.opts.ResponseBudgetBytes / 4,
		InlineHandlers:       s.inlineMethods(),
		SendTimeoutStreams:   []string{pb.KV_RangeStream_FullMethodName},
		Unary:                s.unaryInterceptor,
		Stream: func(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
			return s.grpcMetrics.CountStream(srv, ss, info.FullMethod, func(srv any, ss grpc.ServerStream) error { return s.streamInterceptor(srv, ss, info, next) })
		},
	}
}

// Registrar is a gRPC server on which services can be registered.
type Registrar interface {
	grpc.ServiceRegistrar
	GetServiceInfo() map[string]grpc.ServiceInfo
}

// Register registers all services with g.
func (s *Server) Register(g Registrar) {
	s.registerKeyspaceServices(g)
	metastorepb.RegisterUpgradesServer(g, admin.NewUpgradesServer(s.adminOptions()))
	if s.router != nil {
		metastorepb.RegisterKeyspacesServer(g, s.router.keyspacesService)
		metastorepb.RegisterGroupsServer(g, admin.NewGroupsServer(s.adminOptions()))
	}
	s.grpcMetrics.Add(g.GetServiceInfo())
}

// registerKeyspaceServices registers the services that every keyspace offers.
func (s *Server) registerKeyspaceServices(g grpc.ServiceRegistrar) {
	pb.RegisterKVServer(g, &kvServer{Server: s})
	pb.RegisterWatchServer(g, &watchServer{Server: s})
	pb.RegisterLeaseServer(g, &leaseServer{Server: s})
	pb.RegisterClusterServer(g, &clusterServer{Server: s})
	pb.RegisterMaintenanceServer(g, &maintenanceServer{Server: s})
	pb.RegisterAuthServer(g, &authServer{Server: s})
	v3lockpb.RegisterLockServer(g, &lockServer{Server: s})
	v3electionpb.RegisterElectionServer(g, &electionServer{Server: s})
	metastorepb.RegisterChangesServer(g, &changesServer{Server: s})
	healthpb.RegisterHealthServer(g, s.health)
}

// header returns a response header without a revision.
func (s *Server) header() *pb.ResponseHeader {
	st := s.backend.Status()
	return &pb.ResponseHeader{ClusterId: st.ClusterID, MemberId: st.ID, RaftTerm: st.Term}
}

// headerAt returns a response header with the given revision.
func (s *Server) headerAt(rev int64) *pb.ResponseHeader {
	h := s.header()
	h.Revision = rev
	return h
}

// fillHeader sets the cluster ID, member ID and Raft term, which the state machine does not know.
func (s *Server) fillHeader(h *pb.ResponseHeader) {
	st := s.backend.Status()
	h.ClusterId, h.MemberId, h.RaftTerm = st.ClusterID, st.ID, st.Term
}
