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
	read := func(ctx context.Context) <-chan error {
		done := make(chan error, 1)
		go func() {
			_, err := kv.Range(ctx, &pb.RangeRequest{Key: []byte("k")})
			done <- err
		}()
		return done
	}
	next := func(ok func(*readBatch) bool) {
		t.Helper()
		eventually(t, func() bool {
			s.s.readBatcher.mu.Lock()
			defer s.s.readBatcher.mu.Unlock()
			return s.s.readBatcher.isServingBatches && ok(s.s.readBatcher.pendingBatch)
		})
	}
	first := read(t.Context())
	next(func(r *readBatch) bool { return r == nil }) // the read barrier has started
	ctx, cancel := context.WithCancel(t.Context())
	impatient := read(ctx)
	next(func(r *readBatch) bool { return r != nil && len(r.reads) == 1 })
	cancel()
	if err := <-impatient; status.Code(err) != codes.Canceled {
		t.Errorf("the read that was given up: %v", err)
	}
	next(func(r *readBatch) bool { return r.activeReadCount == 0 })
	patient := read(t.Context())
	next(func(r *readBatch) bool { return len(r.reads) == 2 })
	close(s.hold)
	for name, done := range map[string]<-chan error{"the first": first, "the patient": patient} {
		if err := <-done; err != nil {
			t.Errorf("%s read: %v", name, err)
		}
	}
}
