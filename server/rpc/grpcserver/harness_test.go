package grpcserver

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding"
	grpcproto "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

const (
	waitLimit       = 30 * time.Second
	maxReceiveBytes = 4 << 20
)

// echo serves etcd's API for the tests. Most methods echo parts of their request.
type echo struct {
	pb.UnimplementedKVServer
	pb.UnimplementedWatchServer
	pb.UnimplementedMaintenanceServer
	entered      chan struct{} // Compact and Txn signal on this channel before they block
	left         chan error    // Compact sends the reason for its return here
	release      chan struct{} // Defragment and Txn block until this channel is closed
	defragments  *atomic.Int64 // calls of Defragment that have started
	servedInline *atomic.Int64 // requests that Watch's inline message handler has served
}

func (e echo) Txn(context.Context, *pb.TxnRequest) (*pb.TxnResponse, error) {
	e.entered <- struct{}{}
	<-e.release
	return &pb.TxnResponse{}, nil
}

func (echo) Put(_ context.Context, r *pb.PutRequest) (*pb.PutResponse, error) {
	return &pb.PutResponse{PrevKv: &mvccpb.KeyValue{Key: r.Key, Value: r.Value}}, nil
}

// Range returns an error with the request's key as its message. The response metadata describes the RPC that
// it received.
func (echo) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	md, _ := metadata.FromIncomingContext(ctx)
	p, _ := peer.FromContext(ctx)
	_, limited := ctx.Deadline()
	method, _ := grpc.Method(ctx)
	err := errors.Join(
		grpc.SetHeader(ctx, metadata.Pairs("heard", strings.Join(md["said"], ","), "raw-bin", strings.Join(md["raw-bin"], ","))),
		grpc.SetTrailer(ctx, metadata.Pairs("limited", fmt.Sprint(limited), "method", method, "peer", fmt.Sprint(p.Addr != nil))))
	if err != nil {
		return nil, err
	}
	return nil, status.Error(codes.OutOfRange, string(r.Key))
}

func (e echo) Compact(ctx context.Context, _ *pb.CompactionRequest) (*pb.CompactionResponse, error) {
	e.entered <- struct{}{}
	<-ctx.Done()
	e.left <- ctx.Err()
	return nil, ctx.Err()
}

// Watch echoes the key of each request until the client closes the stream. Keys that start with "brief" are
// served inline if the server supports it.
func (e echo) Watch(s pb.Watch_WatchServer) error {
	SetInlineMessageHandler(s.Context(), func(message, dst []byte) ([]byte, bool) {
		var brief pb.WatchRequest
		if proto.Unmarshal(message, &brief) != nil || !bytes.HasPrefix(brief.GetCreateRequest().GetKey(), []byte("brief")) {
			return nil, false
		}
		e.servedInline.Add(1)
		dst, err := proto.MarshalOptions{}.MarshalAppend(dst, &pb.WatchResponse{CancelReason: string(brief.GetCreateRequest().Key)})
		return dst, err == nil
	})
	for {
		r, err := s.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		key := r.GetCreateRequest().GetKey()
		if string(key) == "fail" {
			return status.Error(codes.DataLoss, "as asked")
		}
		if err := s.Send(&pb.WatchResponse{CancelReason: string(key)}); err != nil {
			return err
		}
	}
}

// Snapshot sends more data than any window allows.
func (echo) Snapshot(_ *pb.SnapshotRequest, s pb.Maintenance_SnapshotServer) error {
	for i := range 100 {
		if err := s.Send(&pb.SnapshotResponse{RemainingBytes: uint64(i), Blob: bytes.Repeat([]byte{byte(i)}, 50_000)}); err != nil {
			return err
		}
	}
	return nil
}

// Defragment ignores its context, so it keeps running after the client cancels.
func (e echo) Defragment(context.Context, *pb.DefragmentRequest) (*pb.DefragmentResponse, error) {
	e.defragments.Add(1)
	<-e.release
	return &pb.DefragmentResponse{}, nil
}

// server is implemented by both this package's Server and grpc.Server.
type server interface {
	grpc.ServiceRegistrar
	Serve(net.Listener) error
	GracefulStop()
	Stop()
}

const maxStreams = 100

// kinds holds this package's server, and grpc.Server for comparison.
var kinds = map[string]func() server{
	"transport": func() server { return NewServer(options()) },
	"grpc": func() server {
		return grpc.NewServer(grpc.MaxConcurrentStreams(maxStreams), grpc.MaxRecvMsgSize(maxReceiveBytes),
			grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Second}))
	},
}

func options() Options {
	return Options{
		Credentials: insecure.NewCredentials(), Codec: encoding.GetCodecV2(grpcproto.Name),
		MaxRecvMessageBytes: maxReceiveBytes, MaxConcurrentStreams: maxStreams, MaxUnbudgetedResponseBytes: 1 << 20,
		StallTimeout:         time.Hour,
		KeepaliveEnforcement: keepalive.EnforcementPolicy{MinTime: time.Second},
		Keepalive:            keepalive.ServerParameters{Time: time.Hour, Timeout: time.Minute},
		ConfigureMethod:      withInline(pb.KV_DeleteRange_FullMethodName, deleteInline), MaxInlineRequestBytes: 100,
	}
}

// withInline returns an Options.ConfigureMethod that serves one method inline, and intercepts nothing.
func withInline(method string, factory InlineHandlerFactory) func(MethodDesc) MethodOptions {
	return func(d MethodDesc) (o MethodOptions) {
		o.UnaryInterceptor = func(c context.Context, r any, _ *grpc.UnaryServerInfo, h grpc.UnaryHandler) (any, error) {
			return h(c, r)
		}
		o.StreamInterceptor = func(srv any, s grpc.ServerStream, _ *grpc.StreamServerInfo, h grpc.StreamHandler) error {
			return h(srv, s)
		}
		if d.FullName() == method {
			o.InlineFactory = factory
		}
		return o
	}
}

// DeleteRange responds with a count that identifies the regular handler.
func (echo) DeleteRange(context.Context, *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error) {
	return &pb.DeleteRangeResponse{Deleted: handlerDeleteCount}, nil
}

// handlerDeleteCount is the count from DeleteRange's regular handler. deleteInline responds with the key's
// length.
const handlerDeleteCount = 1000

// deleteInline is the InlineHandlerFactory for DeleteRange. The key selects the result. RPCs without "said"
// in their metadata go to the regular handler.
func deleteInline(ctx context.Context) InlineHandler {
	if md, _ := metadata.FromIncomingContext(ctx); len(md["said"]) == 0 {
		return nil
	}
	return func(d *DeferredCall, request, dst []byte) ([]byte, InlineResult) {
		var r pb.DeleteRangeRequest
		if err := proto.Unmarshal(request, &r); err != nil {
			panic(err)
		}
		dst, err := proto.MarshalOptions{}.MarshalAppend(dst, &pb.DeleteRangeResponse{Deleted: int64(len(r.Key))})
		if err != nil {
			panic(err)
		}
		switch string(r.Key) {
		case "now":
			return dst, InlineResponded
		case "later":
			d.RunOnWorker(func() { d.Respond(&pb.DeleteRangeResponse{Deleted: int64(len(r.Key))}, nil) })
			return nil, InlineDeferred
		case "fail":
			d.RunOnWorker(func() { d.Respond(nil, status.Error(codes.DataLoss, "as asked")) })
			return nil, InlineDeferred
		}
		return nil, InlineDeclined
	}
}

func newEcho() echo {
	return echo{
		release: make(chan struct{}), defragments: new(atomic.Int64), entered: make(chan struct{}, 1000),
		left: make(chan error, 1000), servedInline: new(atomic.Int64),
	}
}

func registerEcho(r grpc.ServiceRegistrar, e echo) {
	pb.RegisterKVServer(r, e)
	pb.RegisterWatchServer(r, e)
	pb.RegisterMaintenanceServer(r, e)
}

// testServer is a running server with a gRPC client.
type testServer struct {
	server
	echo
	kind string
	addr string
	conn *grpc.ClientConn
	done chan error
}

func start(t *testing.T, kind string, options ...grpc.DialOption) *testServer {
	t.Helper()
	return serve(t, kind, kinds[kind](), options...)
}

// startWith starts this package's server with other options.
func startWith(t *testing.T, change func(*Options)) *testServer {
	t.Helper()
	o := options()
	change(&o)
	return serve(t, "transport", NewServer(o))
}

func serve(t *testing.T, kind string, s server, options ...grpc.DialOption) *testServer {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	r := &testServer{server: s, kind: kind, addr: l.Addr().String(), done: make(chan error, 1),
		echo: newEcho()}
	registerEcho(r, r.echo)
	go func() { r.done <- r.Serve(l) }()
	r.conn, err = grpc.NewClient(r.addr, append(options, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(64<<20), grpc.MaxCallSendMsgSize(64<<20)))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = r.conn.Close()
		r.Stop()
		if err := <-r.done; err != nil {
			t.Error(err)
		}
	})
	return r
}

// both runs a test against this package's Server and against grpc.Server.
func both(t *testing.T, test func(*testing.T, context.Context, *testServer), options ...grpc.DialOption) {
	for kind := range kinds {
		t.Run(kind, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
			defer cancel()
			test(t, ctx, start(t, kind, options...))
		})
	}
}

// cancelListenerFunc adapts a function to CancelListener.
type cancelListenerFunc func()

func (f cancelListenerFunc) OnCancel() { f() }
