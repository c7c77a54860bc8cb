package rpc

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/rpc/access"
	"metastore.io/metastore/server/rpc/budget"
	"metastore.io/metastore/server/rpc/codec"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/txn"
)

// unaryCall holds the state of a unary RPC and is also the context passed to its handler. The handler
// reserves memory for the response as it reads, and finishCall adjusts the reservation to the response's
// actual size.
type unaryCall struct {
	callInfo
	reservation budget.Reservation
	// extraKVs holds the encoded key-value pairs of a large response, which are sent after the message.
	extraKVs codec.EncodedKVs

	handler grpc.UnaryHandler
	// rateLimitTokens is the number of tokens taken from the keyspace's rate limiter. The RPC may not run
	// before throttledUntil, which is zero if the RPC is not throttled.
	rateTokens int
	notBefore  time.Time
	// admitted is set once routing and admission have passed, so that a resumed call only reruns the handler.
	admitted bool

	inlineCall
}

// callInfo is the part of a unaryCall that is needed to complete the RPC.
type callInfo struct {
	context.Context
	// server is the Server of the RPC's keyspace, or of the default keyspace until the RPC is routed.
	s         *Server
	header    *callHeader
	request   any
	startTime time.Time
	// policy is the keyspace's access policy that admitted the caller.
	policy *access.Policy
}

// initAndCount initializes c for an RPC that s has received, and counts the RPC.
func (c *unaryCall) start(ctx context.Context, s *Server, h *callHeader, request any, handler grpc.UnaryHandler) {
	h.method.Started.Inc()
	h.method.Received.Inc()
	*c = unaryCall{
		callInfo:    callInfo{Context: ctx, s: s, header: h, request: request, startTime: time.Now()},
		reservation: s.newReservation(ctx, s.responseBudget), handler: handler,
	}
}

// unaryInterceptor serves a unary RPC that runs on its own goroutine from the start.
func (s *Server) unaryInterceptor(ctx context.Context, request any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	c := new(unaryCall)
	c.start(ctx, s, s.parseHeader(ctx, info.FullMethod, "unary"), request, handler)
	return c.end(c.serve())
}

// serve routes the RPC to its keyspace, runs the admission checks and calls the handler. If an inline call is
// suspended, serve is called again to resume it.
func (c *unaryCall) serve() (any, error) {
	if !c.admitted {
		if err := c.routeToKeyspace(); err != nil {
			return nil, err
		}
		if err := c.admit(); err != nil {
			return nil, err
		}
		c.admitted = true
	}
	return c.handler(c, c.request)
}

// checkAdmission waits until a restarted member has caught up. It then rejects RPCs that a learner does not
// serve, RPCs that require a leader while there is none, and RPCs for which the caller lacks permission.
func (c *unaryCall) admit() error {
	s := c.s
	if !s.backend.IsCaughtUp() {
		switch c.request.(type) {
		case *healthpb.HealthCheckRequest:
		case *pb.StatusRequest:
			s.setStatusHeaders(c)
			return rpctypes.ErrGRPCNoLeader
		default:
			if err := suspendIfInline(c); err != nil {
				return err
			}
			waitCtx, cancel := context.WithTimeout(c, catchUpTimeout)
			defer cancel()
			if err := s.waitUntilCaughtUp(waitCtx); err != nil {
				return err
			}
		}
	}
	st := s.backend.Status()
	if st.Learner && !servedByLearner(c.request) {
		return rpctypes.ErrGRPCNotSupportedForLearner
	}
	if st.Leader == 0 && c.isInline() { // the wait could be long, and readBatcher does not enforce deadlines
		return c.suspend(needsGoroutine)
	}
	if err := c.header.admit(st.Leader); err != nil {
		return err
	}
	return s.authorizeRequest(c, c.request)
}

func servedByLearner(req any) bool {
	switch r := req.(type) {
	case *pb.StatusRequest, *healthpb.HealthCheckRequest:
		return true
	case *pb.RangeRequest:
		return r.Serializable
	}
	return false
}

// requestStartTime returns the start time of c if request is c's own request, and the current time otherwise.
func requestStartTime(c *unaryCall, request any) time.Time {
	if c != nil && c.request == request {
		return c.startTime
	}
	return time.Now()
}

// newReservation returns an empty reservation in the given budget, attributed to the keyspace of s.
func (s *Server) newReservation(ctx context.Context, from *budget.Budget) budget.Reservation {
	d := from.NewReservation(ctx)
	if s.tenant != nil {
		d.SetKeyspace(s.tenant.id())
	}
	return d
}

type callKey struct{}

// Value implements context.Context.
func (c *unaryCall) Value(key any) any {
	if key == (callKey{}) {
		return c
	}
	return c.Context.Value(key)
}

// callFromContext returns the unary RPC that ctx belongs to, or nil.
func callFromContext(ctx context.Context) *unaryCall {
	c, ok := ctx.(*unaryCall)
	if !ok {
		c, _ = ctx.Value(callKey{}).(*unaryCall)
	}
	return c
}

// responseReservation returns the memory reservation for the response of the unary RPC in ctx, or nil.
func responseReservation(ctx context.Context) *budget.Reservation {
	if c := callFromContext(ctx); c != nil {
		return &c.reservation
	}
	return nil
}

// growFunc returns the callback that reserves memory while the response is read. It returns nil if c is nil
// or inline; inline calls read only small values.
func (c *unaryCall) growFunc() state.ReserveFunc {
	if c == nil || c.isInline() {
		return nil
	}
	return c.reservation.Grow
}

// end records metrics, logs the RPC if necessary, and returns the values to hand to gRPC. Every unary RPC
// ends here.
func (c *unaryCall) end(resp any, err error) (any, error) {
	if api := c.s.tenant; api != nil {
		err = api.translateError(err)
		r := api.policy()
		r.ChargeResponse(c.responseBytes(resp))
		if err == nil && r != c.policy && isReadOnlyRequest(c.request) {
			if err = api.checkClientCert(c.Context, false); err != nil {
				resp = nil
			}
		}
	}
	if took := time.Since(c.startTime); c.s.recordCall(c.header.method, took, err) {
		c.log(resp, took)
	}
	m, ok := resp.(proto.Message)
	if err != nil || !ok || len(c.extraKVs) == 0 && codec.IsSmall(m) || !m.ProtoReflect().IsValid() {
		c.reservation.Release()
		return resp, err
	}
	return codec.WithReservation(m, c.extraKVs, &c.reservation), nil
}

// responseBytes returns the size that is charged against the keyspace's rate limit. Inline calls and most
// writes have no reservation, so their size is estimated from the response.
func (c *unaryCall) responseBytes(resp any) int64 {
	m, ok := resp.(proto.Message)
	if c.reservation.SizeBytes() > 0 || !ok {
		return c.reservation.SizeBytes()
	}
	return int64(codec.EstimateSize(m))
}

// isReadOnlyRequest reports whether a request reads keys and changes nothing. Only such a request may fail
// after its handler has succeeded; for a write, the client would wrongly conclude that nothing changed.
func isReadOnlyRequest(request any) bool {
	switch r := request.(type) {
	case *pb.RangeRequest, *metastorepb.ChangesRequest:
		return true
	case *pb.TxnRequest:
		return txn.IsReadOnly(r)
	}
	return false
}
