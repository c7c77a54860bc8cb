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

// To wake a goroutine costs more than a put or a get. So small requests of the KV service are served inline:
// their handlers run on the goroutine that reads the connection, which must never wait. Before a handler
// waits, it asks mustStop. An inline handler then returns without any effect, and its call goes on as the
// wait requires:
//
//	ownGoroutine  the handler runs again, on a goroutine that may wait
//	readBarrier   the handler runs again inline, after a barrier that many reads share (barrier.go)
//	commit        the goroutine that applies the call's command answers it (inlinewrite.go)
//
// Without this, puts and gets of 1,000 clients cost about twice the CPU (make bench WORKLOAD=put-1000,get-1000).
type need int

const (
	nothing need = iota
	ownGoroutine
	readBarrier
	commit
)

// errStopped is what an inline handler returns when it has to stop. No client gets it.
var errStopped = errors.New("rpc: the call goes on later")

// inlineCall is the part of a unaryCall that only inline calls use.
type inlineCall struct {
	// deferred answers the call. It is nil if the call has a goroutine of its own.
	deferred *grpcserver.Deferred
	// needs is why the handler has stopped.
	needs need
	// barred says that the call has waited for a ReadBarrier, and barrierErr is its error.
	barred     bool
	barrierErr error
	// encoded is the request of a write, as the client has encoded it. It becomes the body of the command.
	// Inline requests are so small that they need no budget.
	encoded []byte
	kind    state.Kind
	by      auth.Identity
	// memory is for the answer of a read. It belongs to the goroutine that runs the handler.
	memory *state.RangeMemory
}

// isInline tells whether the call must not wait. c may be nil.
func (c *unaryCall) isInline() bool { return c != nil && c.deferred != nil }

// stop ends an inline handler.
func (c *unaryCall) stop(n need) error {
	c.needs = n
	return errStopped
}

// hasStopped tells whether the handler is returning because of stop. It then counts nothing. c may be nil.
func (c *unaryCall) hasStopped() bool { return c != nil && c.needs != nothing }

// mustStop has to be asked before anything that waits or takes long, and before any effect that must not be
// repeated. If it returns an error, the handler returns, too.
func mustStop(ctx context.Context) error {
	if c := callOf(ctx); c.isInline() {
		return c.stop(ownGoroutine)
	}
	return nil
}

// decoder decodes a request. unused is an earlier request whose memory it may take. For a write, it also
// returns a copy of the bytes. If it fails, the call does not begin inline.
type decoder func(request []byte, unused any) (r proto.Message, encoded []byte, err error)

// decoders are for the methods that are served inline.
var decoders = map[string]decoder{
	pb.KV_Range_FullMethodName: func(request []byte, unused any) (proto.Message, []byte, error) {
		r, ok := unused.(*pb.RangeRequest)
		if !ok {
			r = new(pb.RangeRequest)
		}
		if err := codec.DecodeRange(request, r); err != nil || len(r.RangeEnd) > 0 {
			return nil, nil, errLongWork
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
		if err != nil || !isShort(r) {
			return nil, nil, errLongWork
		}
		return r, encoded, nil
	},
}

var errLongWork = errors.New("rpc: the request may take long")

// maxInlineOps is how many compares and operations an inline transaction may have.
const maxInlineOps = 16

// isShort tells whether the checks of a transaction take only microseconds.
func isShort(r *pb.TxnRequest) bool {
	isNested := func(op *pb.RequestOp) bool { return op.GetRequestTxn() != nil }
	return len(r.Compare)+len(r.Success)+len(r.Failure) <= maxInlineOps &&
		!slices.ContainsFunc(r.Success, isNested) && !slices.ContainsFunc(r.Failure, isNested)
}

// inlineMethods tells the transport how to begin these calls.
func (s *Server) inlineMethods() map[string]grpcserver.AtOnce {
	all := map[string]grpcserver.AtOnce{}
	for _, m := range pb.KV_ServiceDesc.Methods {
		name := "/" + pb.KV_ServiceDesc.ServiceName + "/" + m.MethodName
		if decode := decoders[name]; decode != nil {
			handler := bind(m.Handler, &kvServer{Server: s})
			all[name] = func(ctx context.Context) grpcserver.Answerer { return s.answerer(ctx, name, decode, handler) }
		}
	}
	return all
}

// spareCalls are inline calls that nobody needs any more, and spareMemory is for the answers of reads. So a
// read of one key allocates nothing here.
var (
	spareCalls  = sync.Pool{New: func() any { return new(unaryCall) }}
	spareMemory = sync.Pool{New: func() any { return &state.RangeMemory{NowBytes: budget.FreeBytes / 2} }}
)

// answerer begins the calls that have the same header fields.
func (s *Server) answerer(ctx context.Context, method string, decode decoder, handler grpc.UnaryHandler) grpcserver.Answerer {
	h := s.readHeader(ctx, method, "unary")
	return func(d *grpcserver.Deferred, request, to []byte) ([]byte, grpcserver.Outcome) {
		c := spareCalls.Get().(*unaryCall)
		r, encoded, err := decode(request, c.request)
		if err != nil {
			spareCalls.Put(c)
			return nil, grpcserver.ForHandler // if the bytes are no request, the client gets gRPC's own error
		}
		s.codec.Received.Add(uint64(len(request)))
		c.start(ctx, s, h, r, handler)
		c.deferred, c.encoded, c.memory = d, encoded, spareMemory.Get().(*state.RangeMemory)
		defer spareMemory.Put(c.memory)
		resp, err := c.serve()
		if c.hasStopped() {
			c.goOn()
			return nil, grpcserver.AnsweredLater
		}
		defer spareCalls.Put(c)
		if resp, err = c.end(resp, err); err == nil {
			if response, ok := s.codec.AppendSmall(to, resp); ok {
				return response, grpcserver.Answered
			}
		}
		d.Answer(resp, err)
		return nil, grpcserver.AnsweredLater
	}
}

// goOn hands on a call whose handler has stopped. From now on, the call belongs to another goroutine.
func (c *unaryCall) goOn() {
	needs := c.needs
	switch c.needs = nothing; needs {
	case readBarrier:
		c.s.barrier.add(c)
	case commit: // no handler writes after a barrier, so Forget is called only once
		c.propose()
	default:
		if !c.leave(c.serve) {
			c.endUnserved()
		}
	}
}

// leave lets a goroutine of the call's own do the rest. It returns false if the client has given up.
func (c *unaryCall) leave(rest func() (any, error)) bool {
	d := c.deferred
	c.deferred = nil
	return d.Continue(func(ctx context.Context) (any, error) {
		c.Context = ctx
		c.reservation = c.s.reservation(ctx, c.s.responses)
		return c.end(rest())
	})
}

// endUnserved counts a call whose client has given up before it was served.
func (c *unaryCall) endUnserved() {
	if !c.turnAt.IsZero() {
		c.rules.GiveBack(c.turns)
	}
	_, _ = c.end(nil, rpcerr.ToGRPC(context.Canceled))
}
