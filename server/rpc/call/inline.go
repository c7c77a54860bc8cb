package call

import (
	"context"
	"errors"
	"sync"

	"google.golang.org/grpc"

	"metastore.io/metastore/server/rpc/budget"
	"metastore.io/metastore/server/rpc/codec"
	"metastore.io/metastore/server/rpc/grpcserver"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/state"
)

// inlineSuspendReason says what a handler needs to wait for when it returns early to avoid blocking.
//
// Waking a goroutine costs more than a put or a get, so small KV requests are served inline: their handlers
// run on the goroutine that reads the connection, which must never block. Before a handler blocks, it calls
// SuspendIfInline. An inline handler then returns early, and the RPC continues in one of three ways:
//
//	needsGoroutine    the handler runs again on a goroutine that may block
//	needsReadBarrier  the handler runs again inline after a shared read barrier (read_batcher.go)
//	needsCommit       the handler has proposed its command, and the apply goroutine responds (inline_write.go)
//
// Without inline handling, puts and gets from 1,000 clients cost about twice the CPU (make bench
// WORKLOAD=put-1000,get-1000).
type inlineSuspendReason int

const (
	notSuspended inlineSuspendReason = iota
	needsGoroutine
	needsReadBarrier
	needsCommit
)

// ErrWouldBlock is returned by a handler that would have to block while it runs on the goroutine that reads
// the connection. The request is then resumed elsewhere, so clients never see this error.
var ErrWouldBlock = errors.New("rpc: handler would block the goroutine that reads the connection")

// inlineCallState is the part of a Unary that is used only if the RPC is served inline, that is, on the
// goroutine that reads the connection.
type inlineCallState struct {
	// deferredCall sends the response of an RPC that is served inline. It is nil if the RPC runs on its own
	// goroutine.
	deferredCall *grpcserver.DeferredCall
	// suspendReason says what the handler needs to wait for, if it returned early to avoid blocking.
	suspendReason inlineSuspendReason
	// batcher is where the RPC waits if it needs a read barrier.
	batcher *ReadBatcher
	// readBarrierDone is set once the RPC has waited for Raft.ReadBarrier.
	readBarrierDone bool
	// readBarrierErr is the error that Raft.ReadBarrier returned.
	readBarrierErr error
	// EncodedRequest is a write request as the client encoded it. It is proposed unchanged as the body of the
	// Raft command, and is too small to count against the request memory budget.
	EncodedRequest []byte
	// RangeResponseBuffer is a reusable buffer in which a Range response is built. It belongs to the goroutine
	// that runs the handler.
	RangeResponseBuffer *state.RangeResponseBuffer
}

// IsInline reports whether the handler runs on the goroutine that reads the connection, and therefore must
// not block. c may be nil.
func (c *Unary) IsInline() bool { return c != nil && c.deferredCall != nil }

// suspend makes a handler return early instead of blocking the goroutine that reads the connection. It
// records what the handler needs to wait for, so that the RPC can be resumed later. The handler must return
// the resulting error.
func (c *Unary) suspend(reason inlineSuspendReason) error {
	c.suspendReason = reason
	return ErrWouldBlock
}

// IsSuspended reports whether the handler is returning early to avoid blocking the goroutine that reads the
// connection. Such an RPC is resumed later, so the handler must not record metrics yet. c may be nil.
func (c *Unary) IsSuspended() bool { return c != nil && c.suspendReason != notSuspended }

// SuspendIfInline returns ErrWouldBlock if the handler runs on the goroutine that reads the connection. The
// handler must return that error, and then runs again on its own goroutine. Call SuspendIfInline before
// anything that blocks or is slow, and before any side effect that must not be repeated.
func SuspendIfInline(ctx context.Context) error {
	if c := UnaryFromContext(ctx); c.IsInline() {
		return c.suspend(needsGoroutine)
	}
	return nil
}

// unaryPool recycles Unary structs, and rangeResponseBufferPool recycles the buffers in which Range responses
// are built. Together they let this package serve a single-key read without allocating.
var (
	unaryPool               = sync.Pool{New: func() any { return new(Unary) }}
	rangeResponseBufferPool = sync.Pool{New: func() any {
		return &state.RangeResponseBuffer{NonBlockingMaxBytes: budget.MaxBudgetExemptBytes / 2}
	}}
)

// NewInlineHandler returns a non-blocking handler, which runs on the goroutine that reads the connection. It
// serves all RPCs to the method that have the metadata h.
func NewInlineHandler(ctx context.Context, t Target, h *Metadata, handler grpc.UnaryHandler, cdc *codec.Codec) grpcserver.InlineHandler {
	decode := inlineDecoderByMethod[h.Method.FullName]
	return func(d *grpcserver.DeferredCall, request, to []byte) ([]byte, grpcserver.InlineResult) {
		c := unaryPool.Get().(*Unary)
		r, encoded, err := decode(request, c.Request)
		if err != nil {
			unaryPool.Put(c)
			// The regular gRPC handler takes over, and returns gRPC's own error if the request is malformed.
			return nil, grpcserver.InlineDeclined
		}
		cdc.ReceivedBytes.Add(uint64(len(request)))
		c.start(ctx, t, h, r, handler)
		c.deferredCall = d
		c.EncodedRequest = encoded
		c.RangeResponseBuffer = rangeResponseBufferPool.Get().(*state.RangeResponseBuffer)
		defer rangeResponseBufferPool.Put(c.RangeResponseBuffer)
		resp, err := c.serve()
		if c.IsSuspended() {
			c.resumeSuspended()
			return nil, grpcserver.InlineDeferred
		}
		defer unaryPool.Put(c)
		if resp, err = c.finish(resp, err); err == nil {
			if response, ok := cdc.AppendSmallResponse(to, resp); ok {
				return response, grpcserver.InlineResponded
			}
		}
		d.Respond(resp, err)
		return nil, grpcserver.InlineDeferred
	}
}

// resumeSuspended schedules the continuation of an RPC whose handler returned early to avoid blocking. The
// caller must not use c afterwards, because another goroutine then owns it.
func (c *Unary) resumeSuspended() {
	reason := c.suspendReason
	c.suspendReason = notSuspended
	switch reason {
	case needsReadBarrier:
		c.batcher.enqueueRead(c)
	case needsCommit:
		unaryPool.Put(c) // A pendingAsyncWrite has taken over.
	default:
		if !c.continueOnGoroutine(c.serve) {
			c.finishCanceledCall()
		}
	}
}

// continueOnGoroutine finishes the RPC by calling the function rest on a separate goroutine, where it may
// block. It returns false if the client has already canceled the RPC.
func (c *Unary) continueOnGoroutine(rest func() (any, error)) bool {
	d := c.deferredCall
	c.deferredCall = nil
	return d.HandOffToWorker(func(ctx context.Context) (any, error) {
		c.Context = ctx
		c.ResponseReservation = c.Target.NewResponseReservation(ctx)
		return c.finish(rest())
	})
}

// finishCanceledCall ends an RPC that the client canceled before it was served, and refunds its rate limit tokens.
func (c *Unary) finishCanceledCall() {
	if !c.ThrottledUntil.IsZero() {
		c.AccessPolicy.RefundRequestTokens(c.RateLimitTokens)
	}
	_, _ = c.finish(nil, rpcerr.ToGRPC(context.Canceled))
}
