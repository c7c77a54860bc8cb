package differential

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

const (
	requestLimit = 1536 << 10
	messageLimit = requestLimit + 512<<10
)

// putOfSize returns a put request whose encoding has size bytes.
func putOfSize(size int) *pb.PutRequest {
	r := &pb.PutRequest{Key: []byte("large")}
	r.Value = make([]byte, size-proto.Size(r)-5)
	r.Value = make([]byte, len(r.Value)+size-proto.Size(r))
	return r
}

// largeCall is a call with gRPC call options. It prints the size of its request instead of the content.
type largeCall struct {
	call
	options []grpc.CallOption
}

func (c largeCall) String() string {
	return fmt.Sprintf("%s, %d bytes, %v", c.method, proto.Size(c.request), c.options)
}

func (c largeCall) play(ctx context.Context, s *server) result {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	a := methods[c.method].call(ctx, s.conn, c.method, c.request, c.options...)
	for _, r := range a.messages {
		normalize(c.request, r)
	}
	return a
}

func putOps(n int) []*pb.RequestOp {
	all := make([]*pb.RequestOp, n)
	for i := range all {
		all[i] = &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: fmt.Append(nil, "op", i)}}}
	}
	return all
}

func nestedTxn(outer, inner int) *pb.TxnRequest {
	t := &pb.TxnRequest{Success: putOps(outer - 1)}
	in := &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Failure: putOps(inner)}}}
	t.Success = append(t.Success, in)
	return t
}

func txnWithCompares(n int) *pb.TxnRequest {
	t := &pb.TxnRequest{}
	for range n {
		t.Compare = append(t.Compare, &pb.Compare{Key: []byte("a")})
	}
	return t
}

// Messages at and just above each limit get the same responses as in etcd, with and without compression.
func TestRequestLimitsMatchEtcd(t *testing.T) {
	t.Parallel()
	servers := startServers(t, serverOptions{})
	var steps []step
	add := func(method string, r proto.Message, o ...grpc.CallOption) {
		steps = append(steps, largeCall{call{"", method, r}, o})
	}
	// etcd adds about 18 bytes to a request before it checks the size.
	for _, size := range []int{
		requestLimit - 30, requestLimit, requestLimit + 1, messageLimit - 1, messageLimit, messageLimit + 1, 2 * messageLimit,
	} {
		add(pb.KV_Put_FullMethodName, putOfSize(size))
		add(pb.KV_Put_FullMethodName, putOfSize(size), grpc.UseCompressor(gzip.Name))
		// The proposal size limit does not apply to reads.
		add(pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: make([]byte, size-5)})
		add(pb.KV_Txn_FullMethodName, &pb.TxnRequest{Success: []*pb.RequestOp{
			{Request: &pb.RequestOp_RequestPut{RequestPut: putOfSize(size - 10)}}}})
		add(pb.Auth_RoleDelete_FullMethodName, &pb.AuthRoleDeleteRequest{Role: string(make([]byte, size-5))})
		add(pb.KV_DeleteRange_FullMethodName, &pb.DeleteRangeRequest{Key: make([]byte, size-5)})
	}
	for _, n := range []int{127, 128, 129} {
		add(pb.KV_Txn_FullMethodName, &pb.TxnRequest{Success: putOps(n)})
		add(pb.KV_Txn_FullMethodName, &pb.TxnRequest{Failure: putOps(n)})
		add(pb.KV_Txn_FullMethodName, txnWithCompares(n))
		add(pb.KV_Txn_FullMethodName, nestedTxn(28, n-28))
	}
	// Build a response that exceeds a gRPC client's default limit of 4 MiB.
	for i := range 4 {
		add(pb.KV_Put_FullMethodName, &pb.PutRequest{Key: fmt.Append(nil, "part", i), Value: make([]byte, requestLimit-100)})
	}
	whole := &pb.RangeRequest{Key: []byte("part"), RangeEnd: []byte("paru")}
	add(pb.KV_Range_FullMethodName, whole)
	add(pb.KV_Range_FullMethodName, whole, grpc.MaxCallRecvMsgSize(4<<20))
	add(pb.KV_Range_FullMethodName, whole, grpc.UseCompressor(gzip.Name))
	runAndCompare(t, servers, steps...)
}

// openWatchStream opens a long-lived watch stream, and waits until its watcher is created.
func openWatchStream(ctx context.Context, s *server) error {
	w, err := pb.NewWatchClient(s.conn).Watch(ctx)
	if err != nil {
		return err
	}
	create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k")}}
	if err := w.Send(&pb.WatchRequest{RequestUnion: create}); err != nil {
		return err
	}
	r, err := w.Recv()
	if err == nil && !r.Created {
		err = errors.New("not created")
	}
	return err
}

// A connection accepts a thousand concurrent streams by default, or up to the configured limit. Further
// streams wait.
func TestStreamLimitMatchesEtcd(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		limit   uint32
		streams int
		more    bool // one more RPC succeeds
	}{{0, 1000, true}, {100, 99, true}, {100, 100, false}} {
		for _, s := range startServers(t, serverOptions{maxStreams: c.limit}) {
			ctx, cancel := context.WithTimeout(t.Context(), 2*callTimeout)
			defer cancel()
			errs := make(chan error, c.streams)
			var opening sync.WaitGroup
			for range c.streams {
				opening.Go(func() { errs <- openWatchStream(ctx, s) })
			}
			opening.Wait()
			close(errs)
			for err := range errs {
				if err != nil {
					t.Fatalf("%s, at most %d streams: %v", s.name, c.limit, err)
				}
			}
			short := callTimeout
			if !c.more {
				short = 200 * time.Millisecond
			}
			one, done := context.WithTimeout(ctx, short)
			defer done()
			_, err := pb.NewKVClient(s.conn).Range(one, &pb.RangeRequest{Key: []byte("k")})
			if (err == nil) != c.more {
				t.Errorf("%s: with %d of %d streams a call says %v", s.name, c.streams, c.limit, status.Convert(err))
			}
		}
	}
}
