package rpc

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"

	"metastore.io/metastore/server/rpc/budget"
	"metastore.io/metastore/server/rpc/codec"
	"metastore.io/metastore/server/rpc/grpcserver"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/fastpb"
	"metastore.io/metastore/server/store/state"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

// inlineSuspendReason says what a handler needs to wait for when it returns early to avoid blocking.
//
// Waking a goroutine costs more than a put or a get, so small KV requests are served inline: their handlers
// run on the goroutine that reads the connection, which must never block. Before a handler blocks, it calls
// suspendIfInline. An inline handler then returns without side effects, and the RPC resumes in one of three
// ways:
//
//	needsGoroutine    the handler runs again on a goroutine that may block
//	needsReadBarrier  the handler runs again inline after a shared read barrier (read_batcher.go)
//	needsCommit       the goroutine that applies the command sends the response (inline_write.go)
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

// errWouldBlock is returned by a handler that would have to block while it runs on the goroutine that reads
// the connection. The request is then resumed elsewhere, so clients never see this error.
var errWouldBlock = errors.New("rpc: handler would block the goroutine that reads the connection")

// inlineCallState is the part of a unaryCall that is used only if the RPC is served inline, that is, on the
// goroutine that reads the connection.
type inlineCallState struct {
	// deferredCall sends the response of an RPC that is served inline. It is nil if the RPC runs on its own
	// goroutine.
	deferredCall *grpcserver.DeferredCall
	// suspendReason says what the handler needs to wait for, if it returned early to avoid blocking.
	suspendReason inlineSuspendReason
	// readBarrierDone is set once the RPC has waited for Backend.ReadBarrier.
	readBarrierDone bool
	// readBarrierErr is the error that Backend.ReadBarrier returned.
	readBarrierErr error
	// encodedRequest is a write request as the client encoded it. It is proposed unchanged as the body of the
	// Raft command, and is too small to count against the request memory budget.
	encodedRequest []byte
	commandKind    state.CommandKind
	callerIdentity auth.Identity
	// rangeResponseBuffer is a reusable buffer in which a Range response is built. It belongs to the goroutine
	// that runs the handler.
	rangeResponseBuffer *state.RangeResponseBuffer
}

// isInline reports whether the handler runs on the goroutine that reads the connection, and therefore must
// not block. c may be nil.
func (c *unaryCall) isInline() bool { return c != nil && c.deferredCall != nil }

// suspend makes a handler return early instead of blocking the goroutine that reads the connection. It
// records what the handler needs to wait for, so that the RPC can be resumed later. The handler must return
// the resulting error.
func (c *unaryCall) suspend(reason inlineSuspendReason) error {
	c.suspendReason = reason
	return errWouldBlock
}

// isSuspended reports whether the handler is returning early to avoid blocking the goroutine that reads the
// connection. Such an RPC is resumed later, so the handler must not record metrics yet. c may be nil.
func (c *unaryCall) isSuspended() bool { return c != nil && c.suspendReason != notSuspended }

// suspendIfInline returns errWouldBlock if the handler runs on the goroutine that reads the connection. The
// handler must return that error, and then runs again on its own goroutine. Call suspendIfInline before
// anything that blocks or is slow, and before any side effect that must not be repeated.
func suspendIfInline(ctx context.Context) error {
	if c := unaryCallFromContext(ctx); c.isInline() {
		return c.suspend(needsGoroutine)
	}
	return nil
}

// inlineDecoder decodes a request on the goroutine that reads the connection. It may reuse the memory of
// reusable, which is an earlier request. For a write, it also returns a copy of the encoded request. If it
// fails, the regular gRPC handler serves the RPC.
type inlineDecoder func(request []byte, reusable any) (r proto.Message, encoded []byte, err error)

func decodeInlineRange(request []byte, reusable any) (proto.Message, []byte, error) {
	r, ok := reusable.(*pb.RangeRequest)
	if !ok {
		r = new(pb.RangeRequest)
	}
	if err := codec.DecodeRangeRequest(request, r); err != nil || len(r.RangeEnd) > 0 {
		return nil, nil, errRequestNeedsGoroutine
	}
	return r, nil, nil
}

func decodeInlinePut(request []byte, _ any) (proto.Message, []byte, error) {
	r, encoded := new(pb.PutRequest), bytes.Clone(request)
	return r, encoded, fastpb.DecodePut(encoded, r)
}

func decodeInlineDeleteRange(request []byte, _ any) (proto.Message, []byte, error) {
	r := new(pb.DeleteRangeRequest)
	return r, bytes.Clone(request), proto.Unmarshal(request, r)
}

func decodeInlineTxn(request []byte, _ any) (proto.Message, []byte, error) {
	encoded := bytes.Clone(request)
	r, err := fastpb.DecodeTxn(encoded)
	if err != nil || !isSmallTxn(r) {
		return nil, nil, errRequestNeedsGoroutine
	}
	return r, encoded, nil
}

var errRequestNeedsGoroutine = errors.New("rpc: request is too expensive to handle on the goroutine that reads the connection")

// maxOpsInSmallTxn is the largest total number of compares and operations in a transaction that is served on
// the goroutine that reads the connection.
const maxOpsInSmallTxn = 16

// isSmallTxn reports whether a transaction is small enough to be validated within microseconds, so that it
// can be served on the goroutine that reads the connection.
func isSmallTxn(r *pb.TxnRequest) bool {
	isNested := func(op *pb.RequestOp) bool { return op.GetRequestTxn() != nil }
	return len(r.Compare)+len(r.Success)+len(r.Failure) <= maxOpsInSmallTxn &&
		!slices.ContainsFunc(r.Success, isNested) && !slices.ContainsFunc(r.Failure, isNested)
}

// unaryCallPool recycles unaryCall structs, and rangeResponseBufferPool recycles the buffers in which Range responses
// are built. Together they let this package serve a single-key read without allocating.
var (
	unaryCallPool           = sync.Pool{New: func() any { return new(unaryCall) }}
	rangeResponseBufferPool = sync.Pool{New: func() any {
		return &state.RangeResponseBuffer{NonBlockingMaxBytes: budget.MaxBudgetExemptBytes / 2}
	}}
)

// newInlineHandler returns a non-blocking handler, which runs on the goroutine that reads the connection. It
// serves all RPCs to the method that have the same gRPC metadata as ctx.
func (s *Server) newInlineHandler(
	ctx context.Context, m *registeredMethod, handler grpc.UnaryHandler,
) grpcserver.InlineHandler {
	h := s.parseCallMetadata(ctx, m)
	return func(d *grpcserver.DeferredCall, request, to []byte) ([]byte, grpcserver.InlineResult) {
		c := unaryCallPool.Get().(*unaryCall)
		r, encoded, err := m.inline(request, c.request)
		if err != nil {
			unaryCallPool.Put(c)
			// The regular gRPC handler takes over, and returns gRPC's own error if the request is malformed.
			return nil, grpcserver.InlineDeclined
		}
		s.codec.ReceivedBytes.Add(uint64(len(request)))
		c.initAndRecordStart(ctx, s, h, r, handler)
		c.deferredCall, c.encodedRequest, c.rangeResponseBuffer = d, encoded, rangeResponseBufferPool.Get().(*state.RangeResponseBuffer)
		defer rangeResponseBufferPool.Put(c.rangeResponseBuffer)
		resp, err := c.serve()
		if c.isSuspended() {
			c.resumeSuspended()
			return nil, grpcserver.InlineDeferred
		}
		defer unaryCallPool.Put(c)
		if resp, err = c.finishCall(resp, err); err == nil {
			if response, ok := s.codec.AppendSmallResponse(to, resp); ok {
				return response, grpcserver.InlineResponded
			}
		}
		d.Respond(resp, err)
		return nil, grpcserver.InlineDeferred
	}
}

// resumeSuspended schedules the continuation of an RPC whose handler returned early to avoid blocking. The
// caller must not use c afterwards, because another goroutine then owns it.
func (c *unaryCall) resumeSuspended() {
	reason := c.suspendReason
	switch c.suspendReason = notSuspended; reason {
	case needsReadBarrier:
		c.server.readBatcher.enqueueRead(c)
	case needsCommit:
		// proposeWriteAsync calls NotifyOnCancel, which is allowed only once per RPC. The only other caller
		// is readBatcher, and an RPC that has waited there never proposes a write.
		c.proposeWriteAsync()
	default:
		if !c.continueOnGoroutine(c.serve) {
			c.finishCanceledCall()
		}
	}
}

// continueOnGoroutine finishes the RPC by calling the function rest on a separate goroutine, where it may
// block. It returns false if the client has already canceled the RPC.
func (c *unaryCall) continueOnGoroutine(rest func() (any, error)) bool {
	d := c.deferredCall
	c.deferredCall = nil
	return d.HandOffToWorker(func(ctx context.Context) (any, error) {
		c.Context = ctx
		c.responseReservation = c.server.newMemoryReservation(ctx, c.server.responseMemoryBudget)
		return c.finishCall(rest())
	})
}

// finishCanceledCall ends an RPC that the client canceled before it was served, and refunds its rate limit tokens.
func (c *unaryCall) finishCanceledCall() {
	if !c.throttledUntil.IsZero() {
		c.accessPolicy.RefundRequestTokens(c.rateLimitTokens)
	}
	_, _ = c.finishCall(nil, rpcerr.ToGRPC(context.Canceled))
}
