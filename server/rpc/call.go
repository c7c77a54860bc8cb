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

// unaryCall is a unary call, and the context of its handler. Its response reserves memory while the
// handler reads it, and in the end as much as its real size.
type unaryCall struct {
	callFacts
	reservation budget.Reservation
	// more has the pairs of a large response that follow the message.
	more codec.Pairs

	handler grpc.UnaryHandler
	// The call has taken so many turns of its rules, which begin at turnAt.
	turns  int
	turnAt time.Time
	// admitted says that only the handler is left to run.
	admitted bool

	inlineCall
}

// callFacts is the part of a unaryCall that is needed to end it.
type callFacts struct {
	context.Context
	// s is the Server of the call's keyspace, once that is found.
	s       *Server
	header  *callHeader
	request any
	begin   time.Time
	// rules are the rules of the keyspace that have accepted the caller.
	rules *access.Rules
}

// start begins a call that s has received.
func (c *unaryCall) start(ctx context.Context, s *Server, h *callHeader, request any, handler grpc.UnaryHandler) {
	h.method.Started.Inc()
	h.method.Received.Inc()
	*c = unaryCall{
		callFacts:   callFacts{Context: ctx, s: s, header: h, request: request, begin: time.Now()},
		reservation: s.reservation(ctx, s.responses), handler: handler,
	}
}

// unary serves a call that has a goroutine of its own from the start.
func (s *Server) unary(ctx context.Context, request any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	c := new(unaryCall)
	c.start(ctx, s, s.readHeader(ctx, info.FullMethod, "unary"), request, handler)
	return c.end(c.serve())
}

// serve finds the keyspace of the call, makes the checks that all calls need, and runs the handler. If an
// inline call stops, serve is called again.
func (c *unaryCall) serve() (any, error) {
	if !c.admitted {
		if err := c.enterKeyspace(); err != nil {
			return nil, err
		}
		if err := c.admit(); err != nil {
			return nil, err
		}
		c.admitted = true
	}
	return c.handler(c, c.request)
}

// admit refuses calls that a learner does not serve, calls that require a leader while there is none,
// and calls for which the caller has no permission.
func (c *unaryCall) admit() error {
	s := c.s
	if !s.b.Current() {
		switch c.request.(type) {
		case *healthpb.HealthCheckRequest:
		case *pb.StatusRequest:
			s.tellStatus(c)
			return rpctypes.ErrGRPCNoLeader
		default:
			if err := mustStop(c); err != nil {
				return err
			}
			patience, cancel := context.WithTimeout(c, currentTimeout)
			defer cancel()
			if err := s.untilCurrent(patience); err != nil {
				return err
			}
		}
	}
	st := s.b.Status()
	if st.Learner && !servedByLearner(c.request) {
		return rpctypes.ErrGRPCNotSupportedForLearner
	}
	if st.Leader == 0 && c.isInline() { // it would wait long, and the barrier does not watch its deadline
		return c.stop(ownGoroutine)
	}
	if err := c.header.admit(st.Leader); err != nil {
		return err
	}
	return s.allowCall(c, c.request)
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

// beginOf returns when the work on a request began.
func beginOf(c *unaryCall, request any) time.Time {
	if c != nil && c.request == request {
		return c.begin
	}
	return time.Now()
}

// reservation begins the reservation of a call that s serves.
func (s *Server) reservation(ctx context.Context, of *budget.Budget) budget.Reservation {
	d := of.Reservation(ctx)
	if s.keyspace != nil {
		d.In(s.keyspace.id())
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

// callOf returns the unary call that a context belongs to; nil: there is none.
func callOf(ctx context.Context) *unaryCall {
	c, ok := ctx.(*unaryCall)
	if !ok {
		c, _ = ctx.Value(callKey{}).(*unaryCall)
	}
	return c
}

// reservationOf returns the reservation of the call's response; nil: it has none.
func reservationOf(ctx context.Context) *budget.Reservation {
	if c := callOf(ctx); c != nil {
		return &c.reservation
	}
	return nil
}

// grow reserves memory while the call's response is read. It is nil if there is no call, and for an inline
// one, which reads only small pairs.
func (c *unaryCall) grow() state.Grow {
	if c == nil || c.isInline() {
		return nil
	}
	return c.reservation.Grow
}

// end counts and logs a call, and returns what gRPC gets. All unary calls end here.
func (c *unaryCall) end(resp any, err error) (any, error) {
	if api := c.s.keyspace; api != nil {
		err = api.outcome(err)
		r := api.rules()
		r.Charge(c.answerBytes(resp))
		if err == nil && r != c.rules && onlyReads(c.request) {
			if err = api.checkCaller(c.Context, false); err != nil {
				resp = nil
			}
		}
	}
	if took := time.Since(c.begin); c.s.ended(c.header.method, took, err) {
		c.log(resp, took)
	}
	m, ok := resp.(proto.Message)
	if err != nil || !ok || len(c.more) == 0 && codec.IsSmall(m) || !m.ProtoReflect().IsValid() {
		c.reservation.Release()
		return resp, err
	}
	return codec.Reserve(m, c.more, &c.reservation), nil
}

// answerBytes is the size by which an answer counts for the limit of its keyspace. Inline calls and most
// writes reserve nothing while they read.
func (c *unaryCall) answerBytes(resp any) int64 {
	m, ok := resp.(proto.Message)
	if c.reservation.SizeBytes() > 0 || !ok {
		return c.reservation.SizeBytes()
	}
	return int64(codec.AboutBytes(m))
}

// onlyReads tells whether a request reads keys and changes nothing. Only then may the answer be
// withheld. After a write, the client would think that it has failed.
func onlyReads(request any) bool {
	switch r := request.(type) {
	case *pb.RangeRequest, *metastorepb.ChangesRequest:
		return true
	case *pb.TxnRequest:
		return txn.IsReadOnly(r)
	}
	return false
}
