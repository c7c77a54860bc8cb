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

// keyspaceAPI serves one keyspace beside the default one. When idle, it has no goroutine and no
// timer.
type keyspaceAPI struct {
	server *Server
	// router has this keyspace and all others.
	router   *router
	services map[string]any
	handlers map[string]grpc.UnaryHandler
	// exports holds a token for each export of the keyspace by an administrator. Exports do not wait
	// for the snapshots of the keyspace's own clients. One backup to slow storage does not hold up
	// another one.
	exports chan struct{}
	// restores holds a token while the keyspace's own clients restore it through this member.
	restores chan struct{}
	// refused counts the requests and watchers that were refused because of the keyspace's limits.
	refused atomic.Uint64

	lastRules atomic.Pointer[access.Rules] // see rules
	// http is made at the first request.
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

// id is the keyspace's, for budgets.
func (a *keyspaceAPI) id() uint32 { return uint32(a.server.b.Keyspace().ID()) }

// rules returns the newest settings of the keyspace, with defaults.
func (a *keyspaceAPI) rules() *access.Rules {
	info := a.server.b.Info()
	r := a.lastRules.Load()
	if r == nil || r.Info != info {
		r = access.NewRules(info, a.server.o.QuotaBytes, a.router.authorities)
		a.lastRules.Store(r)
	}
	return r
}

// paceStream makes the next part of a long answer wait, as a list has to. The default keyspace has no
// keyspaceAPI, and nothing waits.
func (a *keyspaceAPI) paceStream(ctx context.Context) error {
	if a == nil {
		return nil
	}
	return pause(ctx, a.rules().Debt())
}

// pause waits, unless the call ends before.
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

// enterKeyspace hands a call to the keyspace that it names, and waits for the call's turn there.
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

// accept checks the certificate of a call, and takes the call's turns.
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

// mayReadMuch tells whether the answer to a request may have many keys.
func mayReadMuch(req proto.Message) bool {
	switch r := req.(type) {
	case *pb.RangeRequest:
		return len(r.RangeEnd) > 0 && !r.CountOnly
	case *metastorepb.ChangesRequest:
		return true
	}
	return false
}

// outcome returns the error that the client gets. If the keyspace was deleted during the call, the
// error says so.
func (a *keyspaceAPI) outcome(err error) error {
	if a != nil && err != nil && a.server.b.Keyspace().Gone() {
		return rpcerr.ToGRPC(state.ErrKeyspaceNotFound)
	}
	return err
}

// limitedStream makes the messages of a client wait for their turn. It ends the stream when the
// keyspace no longer accepts the client's certificate.
type limitedStream struct {
	grpc.ServerStream
	keyspace *keyspaceAPI
	// accepted are the rules that last accepted the client.
	accepted atomic.Pointer[access.Rules]
}

// check checks the client again if the rules have changed.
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

// mayWatch tells whether the keyspace may have another watcher.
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

// url returns the URL by which the client of a call reaches the keyspace, or nothing if it is not
// known.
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
