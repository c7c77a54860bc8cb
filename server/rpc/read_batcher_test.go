package rpc

import (
	"context"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/store/watch"
)

// A client cancels its read before the read barrier starts. The other reads in the batch must still succeed.
func TestCanceledReadDoesNotFailBatch(t *testing.T) {
	s := serve(t, Options{}, watch.Options{})
	s.mu.Lock()
	s.needsBarrier, s.hold = true, make(chan struct{})
	s.mu.Unlock()
	conn, err := grpc.NewClient(s.addr, grpc.WithTransportCredentials(insecure.NewCredentials())) // a raw connection does not retry
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	kv := pb.NewKVClient(conn)
	// The server reads a connection in order, so it has seen all earlier requests once it has served this one.
	flush := func() {
		must[*pb.RangeResponse](t)(kv.Range(t.Context(), &pb.RangeRequest{Key: []byte("k"), Serializable: true}))
	}
	read := func(ctx context.Context) <-chan error {
		stream := must[grpc.ClientStream](t)(conn.NewStream(ctx, &grpc.StreamDesc{}, pb.KV_Range_FullMethodName))
		if err := stream.SendMsg(&pb.RangeRequest{Key: []byte("k")}); err != nil {
			t.Fatal(err)
		}
		flush()
		done := make(chan error, 1)
		go func() { done <- stream.RecvMsg(new(pb.RangeResponse)) }()
		return done
	}
	first := read(t.Context())
	eventually(t, func() bool { return s.held.Load() == 1 }) // the read barrier has started
	ctx, cancel := context.WithCancel(t.Context())
	impatient := read(ctx)
	cancel()
	if err := <-impatient; status.Code(err) != codes.Canceled {
		t.Errorf("the read that was given up: %v", err)
	}
	flush()
	patient := read(t.Context())
	close(s.hold)
	for name, done := range map[string]<-chan error{"the first": first, "the patient": patient} {
		if err := <-done; err != nil {
			t.Errorf("%s read: %v", name, err)
		}
	}
	if n := s.held.Load(); n != 2 {
		t.Errorf("%d read barriers, want one for the first read and one for the other two", n)
	}
}
