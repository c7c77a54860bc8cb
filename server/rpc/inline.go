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

// inlineSuspendReason says why an inline handler was suspended.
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

// errSuspended is returned by an inline handler that would block. It never reaches a client.
var errSuspended = errors.New("rpc: inline handler suspended")

// inlineCallState is the part of a unaryCall that only inline calls use.
type inlineCallState struct {
	// deferredCall is used to send the response. It is nil if the RPC runs on its own goroutine.
	deferredCall *grpcserver.DeferredCall
	// suspendReason is why the handler was suspended.
	suspendReason inlineSuspendReason
	// readBarrierDone is set once the RPC has waited for a ReadBarrier, and barrierErr is that barrier's error.
	readBarrierDone bool
	readBarrierErr  error
	// encodedRequest is a write request as the client encoded it, which becomes the body of the command. Inline
	// requests are too small to need a memory reservation.
	encodedRequest []byte
	commandKind    state.CommandKind
	callerIdentity auth.Identity
	// rangeScratchMemory is scratch space for the response of a read. It belongs to the goroutine that runs the handler.
	rangeScratchMemory *state.RangeResponseBuffer
}

// isInline reports whether the handler runs inline and therefore must not block. c may be nil.
func (c *unaryCall) isInline() bool { return c != nil && c.deferredCall != nil }

// suspend records why the inline handler cannot continue, and returns the error that the handler must return.
func (c *unaryCall) suspend(reason inlineSuspendReason) error {
	c.suspendReason = reason
	return errSuspended
}

// isSuspended reports whether the handler is returning because of suspend, in which case it must not record
// metrics. c may be nil.
func (c *unaryCall) isSuspended() bool { return c != nil && c.suspendReason != notSuspended }

// suspendIfInline must be called before anything that blocks or is slow, and before any side effect that must
// not be repeated. If it returns an error, the handler must return that error.
func suspendIfInline(ctx context.Context) error {
	if c := unaryCallFromContext(ctx); c.isInline() {
		return c.suspend(needsGoroutine)
	}
	return nil
}

// inlineDecoder decodes a request, and may reuse the memory of an earlier request passed as reusable. For a
// write, it also returns a copy of the encoded request. If it fails, the RPC is not served inline.
type inlineDecoder func(request []byte, reusable any) (r proto.Message, encoded []byte, err error)

// inlineDecoderByMethod lists the methods that can be served inline.
var inlineDecoderByMethod = map[string]inlineDecoder{
	pb.KV_Range_FullMethodName: func(request []byte, reusable any) (proto.Message, []byte, error) {
		r, ok := reusable.(*pb.RangeRequest)
		if !ok {
			r = new(pb.RangeRequest)
		}
		if err := codec.DecodeRangeRequest(request, r); err != nil || len(r.RangeEnd) > 0 {
			return nil, nil, errTooExpensiveForInline
		}
		return r, nil, nil
	},
	pb.KV_Put_FullMethodName: func(request []byte, _ any) (proto.Message, []byte, error) {
		r, encoded := new(pb.PutRequest), bytes.Clone(request)
		return r, encoded, fastpb.DecodePut(encoded, r)
	},
	pb.KV_DeleteRange_FullMethodName: func(request []byte, _ any) (proto.Message, []byte, error) {
		r := new(pb.DeleteRangeRequest)
		return r, bytes.Clone(request), proto.Unmarshal(request, r)
	},
	pb.KV_Txn_FullMethodName: func(request []byte, _ any) (proto.Message, []byte, error) {
		encoded := bytes.Clone(request)
		r, err := fastpb.DecodeTxn(encoded)
		if err != nil || !isInlineTxn(r) {
			return nil, nil, errTooExpensiveForInline
		}
		return r, encoded, nil
	},
}

var errTooExpensiveForInline = errors.New("rpc: request is too expensive to serve inline")

// maxInlineTxnOps limits the total number of compares and operations in an inline transaction.
const maxInlineTxnOps = 16

// isInlineTxn reports whether a transaction is small enough to be validated within microseconds.
func isInlineTxn(r *pb.TxnRequest) bool {
	isNested := func(op *pb.RequestOp) bool { return op.GetRequestTxn() != nil }
	return len(r.Compare)+len(r.Success)+len(r.Failure) <= maxInlineTxnOps &&
		!slices.ContainsFunc(r.Success, isNested) && !slices.ContainsFunc(r.Failure, isNested)
}

// inlineHandlerFactories returns the inline handler factories for the transport, by full method name.
func (s *Server) inlineHandlerFactories() map[string]grpcserver.InlineHandlerFactory {
	all := map[string]grpcserver.InlineHandlerFactory{}
	for _, m := range pb.KV_ServiceDesc.Methods {
		name := "/" + pb.KV_ServiceDesc.ServiceName + "/" + m.MethodName
		if decode := inlineDecoderByMethod[name]; decode != nil {
			handler := bindUnaryHandler(m.Handler, &kvServer{Server: s})
			all[name] = func(ctx context.Context) grpcserver.InlineHandler {
				return s.newInlineHandler(ctx, name, decode, handler)
			}
		}
	}
	return all
}

// unaryCallPool recycles inline calls, and rangeMemoryPool recycles the scratch space of reads. Together they let
// a single-key read pass through this package without allocating.
var (
	unaryCallPool   = sync.Pool{New: func() any { return new(unaryCall) }}
	rangeMemoryPool = sync.Pool{New: func() any {
		return &state.RangeResponseBuffer{NonBlockingMaxBytes: budget.MaxUnreservedMessageBytes / 2}
	}}
)

// newInlineHandler returns the inline handler for RPCs that share the header fields in ctx.
func (s *Server) newInlineHandler(ctx context.Context, method string, decode inlineDecoder, handler grpc.UnaryHandler) grpcserver.InlineHandler {
	h := s.parseCallMetadata(ctx, method, "unary")
	return func(d *grpcserver.DeferredCall, request, to []byte) ([]byte, grpcserver.InlineResult) {
		c := unaryCallPool.Get().(*unaryCall)
		r, encoded, err := decode(request, c.request)
		if err != nil {
			unaryCallPool.Put(c)
			return nil, grpcserver.InlineDeclined // for a malformed request, the regular path returns gRPC's own error
		}
		s.codec.ReceivedBytes.Add(uint64(len(request)))
		c.initAndCount(ctx, s, h, r, handler)
		c.deferredCall, c.encodedRequest, c.rangeScratchMemory = d, encoded, rangeMemoryPool.Get().(*state.RangeResponseBuffer)
		defer rangeMemoryPool.Put(c.rangeScratchMemory)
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

// resumeSuspended schedules the rest of a suspended RPC. Afterwards, c belongs to another goroutine.
func (c *unaryCall) resumeSuspended() {
	reason := c.suspendReason
	switch c.suspendReason = notSuspended; reason {
	case needsReadBarrier:
		c.server.readBatcher.enqueueRead(c)
	case needsCommit: // no handler writes after a read barrier, so NotifyOnCancel is called only once
		c.proposeInlineWrite()
	default:
		if !c.continueOnGoroutine(c.serve) {
			c.endCanceled()
		}
	}
}

// continueOnGoroutine runs rest on a goroutine that may block. It returns false if the client has already
// canceled the RPC.
func (c *unaryCall) continueOnGoroutine(rest func() (any, error)) bool {
	d := c.deferredCall
	c.deferredCall = nil
	return d.ContinueOnWorker(func(ctx context.Context) (any, error) {
		c.Context = ctx
		c.responseReservation = c.server.newMemoryReservation(ctx, c.server.responseMemoryBudget)
		return c.finishCall(rest())
	})
}

// endCanceled ends an RPC that the client canceled before it was served, and refunds its rate limit tokens.
func (c *unaryCall) endCanceled() {
	if !c.throttledUntil.IsZero() {
		c.accessPolicy.RefundRequestTokens(c.rateLimitTokens)
	}
	_, _ = c.finishCall(nil, rpcerr.ToGRPC(context.Canceled))
}
