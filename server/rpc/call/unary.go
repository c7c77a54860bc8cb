package call

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/rpc/access"
	"metastore.io/metastore/server/rpc/budget"
	"metastore.io/metastore/server/rpc/codec"
	"metastore.io/metastore/server/store/state"
)

// Target is the keyspace that a unary RPC is addressed to. It is safe for concurrent use.
type Target interface {
	// Serve admits the RPC and runs its handler. If the handler suspends the RPC, Serve may be called again later.
	Serve(c *Unary) (any, error)
	// Finish is called once for every RPC, and returns its final outcome. It must not block.
	Finish(c *Unary, response any, err error) (any, error)
	// NewResponseReservation returns an empty reservation that counts against the keyspace.
	NewResponseReservation(ctx context.Context) budget.Reservation
}

// Unary holds the state of a unary RPC and is also the context passed to its handler. The handler
// reserves memory for the response as it reads, and finish adjusts the reservation to the response's
// actual size.
type Unary struct {
	unaryInfo
	ResponseReservation budget.Reservation
	// EncodedResponseKVs holds the encoded key-value pairs of a large response, which are sent after the message.
	EncodedResponseKVs codec.EncodedKVs

	Handler grpc.UnaryHandler
	// RateLimitTokens is the number of tokens that the RPC took from the keyspace's rate limiter.
	RateLimitTokens int
	// ThrottledUntil is the earliest time at which the rate limiter lets the RPC run, or zero if it is not
	// throttled.
	ThrottledUntil time.Time
	// IsRouted and IsAdmitted record the steps that the RPC does not repeat if it is suspended and resumed.
	IsRouted, IsAdmitted bool
	isCounted            bool

	inlineCallState
}

// unaryInfo is the part of a Unary that is needed to send the response and record metrics. A write
// keeps only this part while it waits to be committed.
type unaryInfo struct {
	context.Context
	// Target is the default keyspace until the RPC has been routed.
	Target    Target
	Metadata  *Metadata
	Request   any
	StartTime time.Time
	// AccessPolicy is the keyspace's access policy at the time the caller's certificate and rate limit were
	// checked.
	AccessPolicy *access.Policy
}

// ServeUnary serves a unary RPC that runs on its own goroutine from the start.
func ServeUnary(ctx context.Context, t Target, h *Metadata, request any, handler grpc.UnaryHandler) (any, error) {
	c := new(Unary)
	c.start(ctx, t, h, request, handler)
	return c.finish(c.serve())
}

// start initializes c, and counts the RPC in the gRPC metrics.
func (c *Unary) start(ctx context.Context, t Target, h *Metadata, request any, handler grpc.UnaryHandler) {
	h.Method.Metrics.RPCsStarted.Inc()
	h.Method.Metrics.MessagesReceived.Inc()
	*c = Unary{
		unaryInfo:           unaryInfo{Context: ctx, Target: t, Metadata: h, Request: request, StartTime: time.Now()},
		ResponseReservation: t.NewResponseReservation(ctx),
		Handler:             handler,
	}
}

func (c *Unary) serve() (any, error) { return c.Target.Serve(c) }

// finish returns the values to hand to gRPC. Every unary RPC ends here.
func (c *Unary) finish(resp any, err error) (any, error) {
	resp, err = c.Target.Finish(c, resp, err)
	m, ok := resp.(proto.Message)
	if err != nil || !ok || !c.needsReservation(m) {
		c.ResponseReservation.Release()
		return resp, err
	}
	return codec.WrapWithReservation(m, c.EncodedResponseKVs, &c.ResponseReservation), nil
}

// needsReservation reports whether a response counts against the memory budget until it is sent.
func (c *Unary) needsReservation(resp proto.Message) bool {
	isSmall := len(c.EncodedResponseKVs) == 0 && codec.IsSmallResponse(resp)
	return !isSmall && resp.ProtoReflect().IsValid()
}

// CountOnce reports whether a handler, which may run several times for one request, has yet to count it. c may be nil.
func (c *Unary) CountOnce(request any) bool {
	if c == nil || c.Request != request {
		return true
	}
	isFirst := !c.isCounted
	c.isCounted = true
	return isFirst
}

// RequestStartTime returns the time from which a request's latency is measured. For a request from a client,
// that is when its RPC started. For a request that the server creates itself, such as for a lock, it is the
// current time.
func RequestStartTime(c *Unary, request any) time.Time {
	if c != nil && c.Request == request {
		return c.StartTime
	}
	return time.Now()
}

type unaryContextKey struct{}

// Value implements context.Context.
func (c *Unary) Value(key any) any {
	if key == (unaryContextKey{}) {
		return c
	}
	return c.Context.Value(key)
}

// UnaryFromContext returns the unary RPC that ctx belongs to, or nil.
func UnaryFromContext(ctx context.Context) *Unary {
	c, ok := ctx.(*Unary)
	if !ok {
		c, _ = ctx.Value(unaryContextKey{}).(*Unary)
	}
	return c
}

// ResponseReservation returns the memory reservation for the response of the unary RPC in ctx, or nil.
func ResponseReservation(ctx context.Context) *budget.Reservation {
	if c := UnaryFromContext(ctx); c != nil {
		return &c.ResponseReservation
	}
	return nil
}

// ReserveMemoryFunc returns the callback that reserves memory while the response is built. It returns nil if
// c is nil, or if the RPC runs on the goroutine that reads the connection, where only small values are read.
func (c *Unary) ReserveMemoryFunc() state.ReserveBytesFunc {
	if c == nil || c.IsInline() {
		return nil
	}
	return c.ResponseReservation.Grow
}

// ResponseBytes returns the response size that is charged against the keyspace's rate limit. It uses the size
// of the response's memory reservation, or an estimate if there is no reservation.
func (c *Unary) ResponseBytes(resp any) int64 {
	m, ok := resp.(proto.Message)
	if c.ResponseReservation.SizeBytes() > 0 || !ok {
		return c.ResponseReservation.SizeBytes()
	}
	return int64(codec.EstimateResponseBytes(m))
}
