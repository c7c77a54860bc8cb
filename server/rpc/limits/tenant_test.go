package limits

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/state/statetest"
)

// testBackend is a Backend without watchers.
type testBackend struct {
	Backend
	info     *state.KeyspaceInfo
	keyspace *state.Keyspace
}

func (b testBackend) Info() *state.KeyspaceInfo { return b.info }
func (b testBackend) Keyspace() *state.Keyspace { return b.keyspace }

// endless is a stream whose client always has another message.
type endless struct {
	grpc.ServerStream
	ctx context.Context // the context of the stream
}

func (s endless) Context() context.Context { return s.ctx }
func (endless) RecvMsg(any) error          { return nil }

// A message that the rate limiter would delay past the deadline is not served.
func TestMessagesBeyondTheDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		info := &state.KeyspaceInfo{Settings: state.KeyspaceSettings{RequestsPerSecond: 1}}
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		s := &tenantStream{
			ServerStream: endless{ctx: ctx},
			tenant:       NewTenant(&Member{}, testBackend{info: info}),
		}
		if err := s.RecvMsg(nil); err != nil {
			t.Fatal(err)
		}
		if err := s.RecvMsg(nil); status.Code(err) != codes.DeadlineExceeded {
			t.Errorf("the second message within a second: %v", err)
		}
	})
}

// Canceled streams refund the tokens of their waiting messages.
func TestCanceledStreamsRefundTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		info := &state.KeyspaceInfo{Settings: state.KeyspaceSettings{RequestsPerSecond: 1}}
		in := NewTenant(&Member{}, testBackend{info: info})
		receive := func(ctx context.Context) error {
			return (&tenantStream{ServerStream: endless{ctx: ctx}, tenant: in}).RecvMsg(nil)
		}
		if err := receive(t.Context()); err != nil {
			t.Fatal(err)
		}
		for i := range 5 { // the streams time out in the order in which they started
			ctx, cancel := context.WithTimeout(t.Context(), time.Duration(i+1)*time.Millisecond)
			defer cancel()
			go func() { _ = receive(ctx) }()
			synctest.Wait()
		}
		time.Sleep(10 * time.Millisecond)
		began := time.Now()
		if err := receive(t.Context()); err != nil || time.Since(began) > time.Second {
			t.Errorf("the next message: %v after %v", err, time.Since(began))
		}
	})
}

func TestScannedKeysCountTowardRateLimit(t *testing.T) {
	const keys = 100
	store := statetest.New(t)
	for i := range keys {
		store.Put(fmt.Sprint("k", i), "v")
	}
	write := &pb.TxnRequest{Compare: []*pb.Compare{{Key: []byte("k"), RangeEnd: []byte("l")}}, Success: []*pb.RequestOp{
		{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("k")}}},
	}}
	tenant := NewTenant(&Member{MaxTxnOps: 128}, testBackend{keyspace: store.Keyspace})
	if got, want := tenant.rateLimitCostBytes(write), proto.Size(write)+keys*rateLimitBytesPerScannedKey; got != want {
		t.Errorf("a transaction that compares %d keys counts as %d bytes, want %d", keys, got, want)
	}
}
