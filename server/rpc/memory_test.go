package rpc

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/rpc/grpcserver"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"
)

// stall requests a range on its own connection and never reads the response.
func (s *testServer) stall(t *testing.T, ctx context.Context, method string, r *pb.RangeRequest) *grpc.ClientConn {
	t.Helper()
	conn, err := grpc.NewClient(s.addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, method, grpc.StaticMethod())
	if err == nil {
		err = stream.SendMsg(r)
	}
	if err == nil {
		err = stream.CloseSend()
	}
	if err != nil {
		t.Fatal(err)
	}
	return conn
}

func (s *testServer) fill(t *testing.T, prefix string, n, sizeBytes int) {
	t.Helper()
	for i := range n {
		must[*clientv3.PutResponse](t)(s.client.Put(t.Context(), fmt.Sprintf("%s%03d", prefix, i), strings.Repeat("v", sizeBytes)))
	}
}

// Clients that never read their responses hold a bounded amount of memory, and other clients are still
// served. The memory is released when they disconnect.
func TestStalledResponses(t *testing.T) {
	const limit = 16 << 20
	s := serve(t, Options{ResponseBudgetBytes: limit}, watch.Options{})
	s.s.services.ResponseBudget.WaitTimeout = 10 * time.Millisecond
	s.fill(t, "k", 40, 100<<10)
	all := &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}
	ctx, cancel := context.WithCancel(t.Context())
	var conns []*grpc.ClientConn
	for i := range 20 {
		method := pb.KV_Range_FullMethodName
		if i%4 == 3 {
			method = pb.KV_RangeStream_FullMethodName
		}
		conns = append(conns, s.stall(t, ctx, method, all))
	}
	eventually(t, func() bool { return s.s.services.ResponseBudget.UsedBytes() >= limit/4 })
	for i := range 40 {
		r := must[*clientv3.GetResponse](t)(s.client.Get(t.Context(), fmt.Sprintf("k%03d", i)))
		if len(r.Kvs) != 1 || len(r.Kvs[0].Value) != 100<<10 {
			t.Fatalf("while others stall: %v", r.Header)
		}
		if used := s.s.services.ResponseBudget.UsedBytes(); used > limit {
			t.Fatalf("%d bytes are under way", used)
		}
	}
	for _, c := range conns[:10] { // these connections break, and the other calls are canceled
		_ = c.Close()
	}
	cancel()
	eventually(t, func() bool { runtime.GC(); return s.s.services.ResponseBudget.UsedBytes() == 0 })
	r := must[*clientv3.GetResponse](t)(s.client.Get(t.Context(), "k", clientv3.WithPrefix()))
	if len(r.Kvs) != 40 {
		t.Errorf("%d pairs", len(r.Kvs))
	}
	eventually(t, func() bool { return s.s.services.ResponseBudget.UsedBytes() == 0 })
}

// A proxy carries all clients over one connection. Lists that are not being read delay no other RPC on it, even
// if they hold the connection's share of the budget, and are still complete when their clients continue.
func TestSlowReadersDoNotBlockSharedConnection(t *testing.T) {
	const lists, keys = 3, 9
	s := serveWith(t, Options{ResponseBudgetBytes: 73 << 20}, watch.Options{}, func(o *grpcserver.Options) {
		o.StallTimeout = time.Hour
	})
	s.fill(t, "k", keys, 1<<20)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	var slow []grpc.ClientStream
	for range lists {
		list := must[grpc.ClientStream](t)(s.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true},
			pb.KV_Range_FullMethodName, grpc.MaxCallRecvMsgSize(1<<30)))
		all := &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}
		if err := errors.Join(list.SendMsg(all), list.CloseSend()); err != nil {
			t.Fatal(err)
		}
		must[metadata.MD](t)(list.Header()) // The headers arrive once the response is complete.
		slow = append(slow, list)
	}
	lease := must[*clientv3.LeaseGrantResponse](t)(s.client.Grant(ctx, 60))
	must[*clientv3.LeaseKeepAliveResponse](t)(s.client.KeepAliveOnce(ctx, lease.ID))
	must[*clientv3.GetResponse](t)(s.client.Get(ctx, "k000"))
	for _, list := range slow {
		if r := new(pb.RangeResponse); list.RecvMsg(r) != nil || len(r.Kvs) != keys {
			t.Errorf("a slow client got %d of %d keys", len(r.Kvs), keys)
		}
	}
}

// Response buffers are reused after they are sent. No client receives another client's data, even if clients
// disconnect in the middle of a response.
func TestRecycledResponses(t *testing.T) {
	s := serve(t, Options{}, watch.Options{})
	const clients, pairs = 8, 60
	value := func(c int) string { return strings.Repeat(string(rune('a'+c)), 1000+5000*c) }
	for c := range clients {
		for i := range pairs {
			must[*clientv3.PutResponse](t)(s.client.Put(t.Context(), fmt.Sprintf("%d/%03d", c, i), value(c)))
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	for range 4 {
		s.stall(t, ctx, pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: []byte("0"), RangeEnd: []byte("9")})
	}
	var all sync.WaitGroup
	for c := range clients {
		all.Go(func() {
			for round := range 50 {
				r, err := s.client.Get(t.Context(), fmt.Sprintf("%d/", c), clientv3.WithPrefix())
				if err != nil || len(r.Kvs) != pairs {
					t.Errorf("client %d: %v, %v", c, r, err)
					return
				}
				for _, kv := range r.Kvs {
					if string(kv.Value) != value(c) {
						t.Errorf("client %d got %q…", c, kv.Value[:10])
						return
					}
				}
				if round == 25 && c == 0 {
					cancel()
				}
			}
		})
	}
	all.Wait()
	cancel()
}

func eventually(t *testing.T, ok func() bool) {
	t.Helper()
	for deadline := time.Now().Add(20 * time.Second); !ok(); time.Sleep(time.Millisecond) { // polling interval
		if time.Now().After(deadline) {
			t.Fatal("not within 20 s")
		}
	}
}

// A response that exceeds the budget is rejected with gRPC's error, but can be streamed.
func TestResponseTooLarge(t *testing.T) {
	s := serve(t, Options{ResponseBudgetBytes: 1}, watch.Options{}) // the server raises this budget to its minimum of 12 MiB
	s.fill(t, "k", 80, 100<<10)
	ctx := t.Context()
	kv := pb.NewKVClient(s.conn)
	_, err := kv.Range(ctx, &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")})
	if status.Code(err) != codes.ResourceExhausted || !strings.Contains(err.Error(), "trying to send message larger than max (") {
		t.Errorf("one range: %v", err)
	}
	half := func(from, to string) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte(from), RangeEnd: []byte(to)}}}
	}
	if _, err := kv.Txn(ctx, &pb.TxnRequest{
		Success: []*pb.RequestOp{half("k", "k040"), half("k040", "l")},
	}); status.Code(err) != codes.ResourceExhausted {
		t.Errorf("a transaction: %v", err)
	}
	stream := must[pb.KV_RangeStreamClient](t)(kv.RangeStream(ctx, &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}))
	n := 0
	for {
		r, err := stream.Recv()
		if err != nil {
			break
		}
		for _, kv := range r.RangeResponse.Kvs {
			if string(kv.Key) != fmt.Sprintf("k%03d", n) || len(kv.Value) != 100<<10 {
				t.Fatalf("pair %d is %s with %d bytes", n, kv.Key, len(kv.Value))
			}
			n++
		}
	}
	if n != 80 {
		t.Errorf("%d pairs came in chunks", n)
	}
	// The response to a write may exceed the limit for reads.
	if r, err := s.client.Delete(ctx, "k", clientv3.WithPrefix(), clientv3.WithPrevKV()); err != nil || len(r.PrevKvs) != 80 {
		t.Errorf("delete: %v", err)
	}
	eventually(t, func() bool { return s.s.services.ResponseBudget.UsedBytes() == 0 })
}

// A Range response may exceed the budget if it is in memory only once. A client that does not read such a
// response is cut off in favor of the next one.
func TestOversizedRange(t *testing.T) {
	s := serve(t, Options{ResponseBudgetBytes: 12 << 20, MaxRangeResponseBytes: 16 << 20}, watch.Options{})
	s.s.services.ResponseBudget.OversizedSendTimeout = time.Second
	s.fill(t, "k", 20, 1<<20)
	ctx, kv, anySize := t.Context(), pb.NewKVClient(s.conn), grpc.MaxCallRecvMsgSize(1<<30)
	all := &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}
	page := &pb.RangeRequest{Key: all.Key, RangeEnd: all.RangeEnd, Limit: 14}

	stalled := must[grpc.ClientStream](t)(s.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, pb.KV_Range_FullMethodName, anySize))
	if err := errors.Join(stalled.SendMsg(page), stalled.CloseSend()); err != nil {
		t.Fatal(err)
	}
	must[metadata.MD](t)(stalled.Header()) // The headers arrive once the response is complete.
	if r := must[*pb.RangeResponse](t)(kv.Range(ctx, page, anySize)); len(r.Kvs) != 14 || r.Count != 20 || !r.More {
		t.Errorf("%d of %d pairs", len(r.Kvs), r.Count)
	}
	if err := stalled.RecvMsg(new(pb.RangeResponse)); status.Code(err) != codes.Internal {
		t.Errorf("the stalled client: %v", err)
	}

	tooLarge := func(name string, r *pb.RangeRequest, opts ...grpc.CallOption) {
		if _, err := kv.Range(ctx, r, append(opts, anySize)...); !strings.Contains(fmt.Sprint(err),
			"trying to send message larger than max (") {
			t.Errorf("%s: %v", name, err)
		}
	}
	tooLarge("beyond the maximum", all)
	tooLarge("compressed", page, grpc.UseCompressor("gzip"))
	tooLarge("sorted", &pb.RangeRequest{Key: all.Key, RangeEnd: []byte("k014"), SortOrder: pb.RangeRequest_DESCEND})
	must[*pb.RangeResponse](t)(kv.Range(ctx, page, anySize))
}

// slowMember blocks all proposals until the test releases them.
type slowMember struct {
	*member
	entered chan int
	gate    chan struct{}
}

func (m *slowMember) Propose(ctx context.Context, c state.Command) (state.CommandResult, uint64, error) {
	m.entered <- len(c.Body)
	<-m.gate
	return m.member.Propose(ctx, c)
}

// Requests that exceed the request memory budget wait, and are then rejected. Small requests are still
// served, and the requests that were accepted take effect.
func TestTooManyRequestBytes(t *testing.T) {
	m := &slowMember{member: newMember(t, watch.Options{}), entered: make(chan int, 100), gate: make(chan struct{})}
	s, err := New(m, Options{RequestBudgetBytes: 8 << 20})
	if err != nil {
		t.Fatal(err)
	}
	s.services.RequestBudget.WaitTimeout = 20 * time.Millisecond
	kv := kvOf(s.defaultKeyspace)
	put := func(key string, size int) error {
		_, err := kv.Put(t.Context(), &pb.PutRequest{Key: []byte(key), Value: make([]byte, size)})
		return err
	}
	const puts = 20
	results := make(chan error, puts)
	for i := range puts {
		go func() { results <- put(fmt.Sprintf("k%d", i), 1<<20) }()
	}
	refused := 0
	for range puts - 3 { // one connection may hold 3/8 of the budget
		if err := <-results; !errors.Is(err, rpctypes.ErrGRPCRequestTooManyRequests) {
			t.Fatalf("beyond the budget: %v", err)
		}
		refused++
	}
	small := make(chan error, 1)
	go func() { small <- put("small", 1000) }()
	for size := 0; size < 1000 || size > 2000; size = <-m.entered {
	}
	close(m.gate)
	if err := <-small; err != nil {
		t.Errorf("small: %v", err)
	}
	for range puts - refused {
		if err := <-results; err != nil {
			t.Errorf("within the budget: %v", err)
		}
	}
	if r := must[*pb.RangeResponse](t)(m.m.Range(&pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")})); len(r.Kvs) != puts-refused {
		t.Errorf("%d pairs are there", len(r.Kvs))
	}
	if s.services.RequestBudget.UsedBytes() != 0 {
		t.Errorf("%d bytes are left", s.services.RequestBudget.UsedBytes())
	}
}
