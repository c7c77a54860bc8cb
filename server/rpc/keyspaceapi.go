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
type keyspaceAPI struct {
	server *Server
	// router is shared by all keyspaces.
	router   *router
	services map[string]any
	handlers map[string]grpc.UnaryHandler
	// exportSlots limits concurrent exports by cluster administrators. It is separate from the limit on the
	// tenant's own snapshots, and has several slots so that one backup to slow storage does not block
	// another.
	exports chan struct{}
	// restoreLock is held while the tenant restores the keyspace through this member.
	restores chan struct{}
	// rejected counts the requests and watchers that were rejected by the keyspace's limits.
	refused atomic.Uint64

	lastRules atomic.Pointer[access.Rules] // cache for policy
	// http is created on the first HTTP request.
	httpOnce sync.Once
	http     http.Handler
}

func newKeyspaceAPI(base *Server, k *state.Keyspace) *keyspaceAPI {
	a := &keyspaceAPI{router: base.router, services: map[string]any{}, handlers: map[string]grpc.UnaryHandler{}, exports: make(chan struct{}, maxSnapshots), restores: make(chan struct{}, 1)}
	s := &Server{
		b: base.o.Keyspaces.In(k), o: base.o, calls: base.calls, codec: base.codec, methods: base.methods, now: base.now,
		defragmenting: make(chan struct{}, 1), snapshots: make(chan struct{}, 1), health: base.health, checks: base.checks,
		hashing: make(chan struct{}, 1), hashes: base.hashes, changesReads: make(chan struct{}, maxChangesReads),
		requests: base.requests, responses: base.responses, passwords: base.passwords.another(), keyspace: a,
	}
	s.metrics, s.leader, s.barrier.s = &metrics{s: s}, leaderMonitor{b: s.b, patience: s.o.LeaderLossTimeout}, s
	a.server = s
	s.registerForKeyspace(a)
	return a
}

// id returns the keyspace ID under which memory reservations are accounted.
func (a *keyspaceAPI) id() uint32 { return uint32(a.server.b.Keyspace().ID()) }

// policy returns the access policy for the keyspace's current settings.
func (a *keyspaceAPI) rules() *access.Rules {
	info := a.server.b.Info()
	r := a.lastRules.Load()
	if r == nil || r.Info != info {
		r = access.NewRules(info, a.server.o.QuotaBytes, a.router.authorities)
		a.lastRules.Store(r)
	}
	return r
}

// throttleStream delays the next chunk of a streamed response until earlier large responses are paid off, as
// for a range request. a is nil for the default keyspace, which is never throttled.
func (a *keyspaceAPI) paceStream(ctx context.Context) error {
	if a == nil {
		return nil
	}
	return pause(ctx, a.rules().Debt())
}

// sleep waits for d, or returns the RPC's error if ctx is done first.
func pause(ctx context.Context, d time.Duration) error {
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
func (c *unaryCall) enterKeyspace() error {
	if h := c.header; h.routeErr != nil || !h.named {
		return h.routeErr
	}
	if c.s.keyspace == nil {
		api, err := c.s.router.await(c, c.header.keyspace)
		if err != nil {
			return err
		}
		if c.handler = api.handlers[c.header.method.Name]; c.handler == nil {
			return errDefaultOnly(c.header.method.Name)
		}
		c.s = api.server
		c.reservation.In(api.id())
	}
	if c.rules == nil {
		if err := c.s.keyspace.accept(c); err != nil {
			return err
		}
	}
	if c.turnAt.IsZero() {
		return nil
	}
	if err := mustStop(c); err != nil {
		return err
	}
	err := pause(c, max(time.Until(c.turnAt), 0))
	if err != nil {
		c.rules.GiveBack(c.turns)
	}
	return err
}

// admit checks the client certificate of an RPC and reserves its rate limit tokens.
func (a *keyspaceAPI) accept(c *unaryCall) error {
	r := a.rules()
	if r != c.header.accepted.Load() {
		if err := a.checkCaller(c, false); err != nil {
			return err
		}
		c.header.accepted.Store(r)
	}
	req := c.request.(proto.Message)
	turns, wait, err := r.Take(a.server.requestBytes(req))
	if err != nil {
		a.refused.Add(1)
		return err
	}
	if mayReadMuch(req) {
		wait = max(wait, r.Debt())
	}
	if c.rules, c.turns = r, turns; wait > 0 {
		c.turnAt = time.Now().Add(wait)
	}
	return nil
}

// mayReturnManyKeys reports whether the response to a request can contain many keys.
func mayReadMuch(req proto.Message) bool {
	switch r := req.(type) {
	case *pb.RangeRequest:
		return len(r.RangeEnd) > 0 && !r.CountOnly
	case *metastorepb.ChangesRequest:
		return true
	}
	return false
}

// translateError replaces err with a "keyspace not found" error if the keyspace was deleted during the RPC.
func (a *keyspaceAPI) outcome(err error) error {
	if a != nil && err != nil && a.server.b.Keyspace().Gone() {
		return rpcerr.ToGRPC(state.ErrKeyspaceNotFound)
	}
	return err
}

// tenantStream applies the keyspace's rate limit to the messages that a client sends. It fails the stream
// once the keyspace no longer trusts the client's certificate.
type limitedStream struct {
	grpc.ServerStream
	keyspace *keyspaceAPI
	// acceptedBy is the access policy that last accepted the client's certificate.
	accepted atomic.Pointer[access.Rules]
}

// recheckClientCert verifies the client's certificate again if the access policy has changed.
func (s *limitedStream) check() error {
	r := s.keyspace.rules()
	if r == s.accepted.Load() {
		return nil
	}
	if err := s.keyspace.checkCaller(s.Context(), true); err != nil {
		return err
	}
	s.accepted.Store(r)
	return nil
}

// SendMsg implements grpc.ServerStream.
func (s *limitedStream) SendMsg(m any) error {
	if err := s.check(); err != nil {
		return err
	}
	return s.ServerStream.SendMsg(m)
}

// RecvMsg implements grpc.ServerStream.
func (s *limitedStream) RecvMsg(m any) error {
	if err := s.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	r := s.keyspace.rules()
	if err := pause(s.Context(), r.TakeMessage()); err != nil {
		r.ReturnMessage()
		return err
	}
	return s.check()
}

// admitWatcher reports whether the keyspace is below its watcher limit, and counts a rejection if it is not.
func (a *keyspaceAPI) mayWatch() bool {
	if a == nil {
		return true
	}
	limit := a.rules().Watchers
	if limit < 0 || int64(a.server.b.Hub().Watchers()) < limit {
		return true
	}
	a.refused.Add(1)
	return false
}

// clientURLs returns the URL that the caller used to reach the keyspace, or nil if it is unknown.
func (a *keyspaceAPI) url(ctx context.Context) []string {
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
