package rpc

import (
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"metastore.io/metastore/server/rpc/access"
	"metastore.io/metastore/server/rpc/httpapi"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/state"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"
)

// tenantAPI serves one keyspace other than the default one. An idle tenantAPI has no goroutines or timers.
type tenantAPI struct {
	server *Server
	// router is shared by all keyspaces.
	router   *router
	services map[string]any
	handlers map[string]grpc.UnaryHandler
	// exportSlots limits concurrent exports by cluster administrators. It is separate from the limit on the
	// tenant's own snapshots, and has several slots so that one backup to slow storage does not block
	// another.
	exportSlots chan struct{}
	// restoreLock is held while the tenant restores the keyspace through this member.
	restoreLock chan struct{}
	// rejected counts the requests and watchers that were rejected by the keyspace's limits.
	rejected atomic.Uint64

	cachedPolicy atomic.Pointer[access.Policy] // cache for accessPolicy
	// cachedHTTPHandler is created on the first HTTP request.
	httpOnce sync.Once
	http     http.Handler
}

func newTenantAPI(base *Server, k *state.Keyspace) *tenantAPI {
	a := &tenantAPI{router: base.router, services: map[string]any{}, handlers: map[string]grpc.UnaryHandler{}, exportSlots: make(chan struct{}, maxSnapshots), restoreLock: make(chan struct{}, 1)}
	s := &Server{
		backend: base.opts.Keyspaces.BackendFor(k), opts: base.opts, requestMetrics: base.requestMetrics, codec: base.codec, grpcMetrics: base.grpcMetrics, now: base.now,
		defragLock: make(chan struct{}, 1), snapshotSlots: make(chan struct{}, 1), health: base.health, healthCheckMetrics: base.healthCheckMetrics,
		hashLock: make(chan struct{}, 1), hashSlots: base.hashSlots, changesReadSlots: make(chan struct{}, maxChangesReads),
		requestBudget: base.requestBudget, responseBudget: base.responseBudget, passwordLimiter: base.passwordLimiter.forTenant(), tenant: a,
	}
	s.metrics, s.leaderMonitor, s.readBatcher.s = &metrics{s: s}, leaderMonitor{backend: s.backend, timeout: s.opts.LeaderLossTimeout}, s
	a.server = s
	s.registerKeyspaceServices(a)
	return a
}

// id returns the keyspace ID under which memory reservations are accounted.
func (a *tenantAPI) id() uint32 { return uint32(a.server.backend.Keyspace().ID()) }

// policy returns the access policy for the keyspace's current settings.
func (a *tenantAPI) policy() *access.Policy {
	info := a.server.backend.Info()
	r := a.cachedPolicy.Load()
	if r == nil || r.Info != info {
		r = access.NewPolicy(info, a.server.opts.QuotaBytes, a.router.clientCAs)
		a.cachedPolicy.Store(r)
	}
	return r
}

// throttleStream delays the next chunk of a streamed response while the keyspace's large responses have
// exceeded its rate limit, as for a range request. a is nil for the default keyspace, which is never
// throttled.
func (a *tenantAPI) throttleStream(ctx context.Context) error {
	if a == nil {
		return nil
	}
	return sleep(ctx, a.policy().ResponseDelay())
}

// sleep waits for d, or returns the RPC's error if ctx is done first.
func sleep(ctx context.Context, d time.Duration) error {
	if d == 0 {
		return nil
	}
	wait := time.NewTimer(d)
	defer wait.Stop()
	select {
	case <-wait.C:
		return nil
	case <-ctx.Done():
		return rpcerr.FromContext(ctx)
	}
}

// routeToKeyspace binds the RPC to the keyspace that it addresses, and waits for that keyspace's rate
// limiter.
func (c *unaryCall) routeToKeyspace() error {
	if h := c.header; h.routeErr != nil || !h.isTenant {
		return h.routeErr
	}
	if c.s.tenant == nil {
		api, err := c.s.router.await(c, c.header.keyspace)
		if err != nil {
			return err
		}
		if c.handler = api.handlers[c.header.method.Name]; c.handler == nil {
			return errDefaultKeyspaceOnly(c.header.method.Name)
		}
		c.s = api.server
		c.reservation.SetKeyspace(api.id())
	}
	if c.policy == nil {
		if err := c.s.tenant.admit(c); err != nil {
			return err
		}
	}
	if c.notBefore.IsZero() {
		return nil
	}
	if err := suspendIfInline(c); err != nil {
		return err
	}
	err := sleep(c, max(time.Until(c.notBefore), 0))
	if err != nil {
		c.policy.Refund(c.rateTokens)
	}
	return err
}

// admit checks the client certificate of an RPC and reserves its rate limit tokens.
func (a *tenantAPI) admit(c *unaryCall) error {
	r := a.policy()
	if r != c.header.acceptedBy.Load() {
		if err := a.checkClientCert(c, false); err != nil {
			return err
		}
		c.header.acceptedBy.Store(r)
	}
	req := c.request.(proto.Message)
	tokens, wait, err := r.ReserveRequest(a.server.rateLimitBytes(req))
	if err != nil {
		a.rejected.Add(1)
		return err
	}
	if mayReturnManyKeys(req) {
		wait = max(wait, r.ResponseDelay())
	}
	if c.policy, c.rateTokens = r, tokens; wait > 0 {
		c.notBefore = time.Now().Add(wait)
	}
	return nil
}

// mayReturnManyKeys reports whether the response to a request can contain many keys.
func mayReturnManyKeys(req proto.Message) bool {
	switch r := req.(type) {
	case *pb.RangeRequest:
		return len(r.RangeEnd) > 0 && !r.CountOnly
	case *metastorepb.ChangesRequest:
		return true
	}
	return false
}

// translateError replaces err with a "keyspace not found" error if the keyspace was deleted during the RPC.
func (a *tenantAPI) translateError(err error) error {
	if a != nil && err != nil && a.server.backend.Keyspace().IsDeleted() {
		return rpcerr.ToGRPC(state.ErrKeyspaceNotFound)
	}
	return err
}

// tenantStream applies the keyspace's rate limit to the messages that a client sends. It fails the stream
// once the keyspace no longer trusts the client's certificate.
type tenantStream struct {
	grpc.ServerStream
	tenant *tenantAPI
	// acceptedBy is the access policy that last accepted the client's certificate.
	acceptedBy atomic.Pointer[access.Policy]
}

// recheckClientCert verifies the client's certificate again if the access policy has changed.
func (s *tenantStream) recheckClientCert() error {
	r := s.tenant.policy()
	if r == s.acceptedBy.Load() {
		return nil
	}
	if err := s.tenant.checkClientCert(s.Context(), true); err != nil {
		return err
	}
	s.acceptedBy.Store(r)
	return nil
}

// SendMsg implements grpc.ServerStream.
func (s *tenantStream) SendMsg(m any) error {
	if err := s.recheckClientCert(); err != nil {
		return err
	}
	return s.ServerStream.SendMsg(m)
}

// RecvMsg implements grpc.ServerStream.
func (s *tenantStream) RecvMsg(m any) error {
	if err := s.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	r := s.tenant.policy()
	if err := sleep(s.Context(), r.ReserveMessage()); err != nil {
		r.RefundMessage()
		return err
	}
	return s.recheckClientCert()
}

// admitWatcher reports whether the keyspace is below its watcher limit, and counts a rejection if it is not.
func (a *tenantAPI) admitWatcher() bool {
	if a == nil {
		return true
	}
	limit := a.policy().Watchers
	if limit < 0 || int64(a.server.backend.Hub().Watchers()) < limit {
		return true
	}
	a.rejected.Add(1)
	return false
}

// clientURLs returns the URL that the caller used to reach the keyspace, or nil if it is unknown.
func (a *tenantAPI) clientURLs(ctx context.Context) []string {
	scheme := "http://"
	if p, ok := peer.FromContext(ctx); ok {
		if _, secure := p.AuthInfo.(credentials.TLSInfo); secure || httpapi.IsGateway(p) && httpapi.IsSecure(ctx) {
			scheme = "https://"
		}
	}
	if host := metadata.ValueFromIncomingContext(ctx, ":authority"); len(host) > 0 {
		return []string{scheme + host[0]}
	}
	return nil
}
