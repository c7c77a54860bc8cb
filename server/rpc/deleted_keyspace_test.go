package rpc

import (
	"context"
	"fmt"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"
)

// vanishingKeyspace serves the stub of a deleted keyspace while isDeleted is set. If hasMoved is set too, the
// next read barrier finds the keyspace again.
type vanishingKeyspace struct {
	*member
	isDeleted, hasMoved bool
}

func (b *vanishingKeyspace) Keyspace() *state.Keyspace {
	if b.isDeleted {
		return b.member.Keyspace().NewDeletedKeyspaceStub()
	}
	return b.member.Keyspace()
}

func (b *vanishingKeyspace) CanReadNow() bool { return false }

func (b *vanishingKeyspace) ReadBarrier(context.Context) error {
	b.isDeleted = b.isDeleted && !b.hasMoved
	return nil
}

func serveVanishingKeyspace(t *testing.T, keys int) (*Server, *vanishingKeyspace) {
	t.Helper()
	b := &vanishingKeyspace{member: newMember(t, watch.Options{})}
	s := must[*Server](t)(New(b, Options{}))
	for i := range keys {
		put := &pb.PutRequest{Key: fmt.Appendf(nil, "k%03d", i)}
		must[*pb.PutResponse](t)(kvOf(s.defaultKeyspace).Put(t.Context(), put))
	}
	return s, b
}

// discardingStream calls onSend for each message.
type discardingStream[M any] struct {
	grpc.ServerStream
	ctx    context.Context
	onSend func(m any)
}

func (s discardingStream[M]) Context() context.Context { return s.ctx }
func (s discardingStream[M]) Send(m *M) error          { return s.SendMsg(m) }
func (s discardingStream[M]) SendMsg(m any) error      { s.onSend(m); return nil }

func TestRangeStreamTellsDeletionFromMove(t *testing.T) {
	const keys = 40 // several chunks
	for hasMoved, want := range map[bool]codes.Code{false: codes.NotFound, true: codes.OK} {
		s, b := serveVanishingKeyspace(t, keys)
		var count int64
		stream := discardingStream[pb.RangeStreamResponse]{ctx: t.Context(), onSend: func(m any) {
			b.isDeleted, b.hasMoved, count = true, hasMoved, m.(*pb.RangeStreamResponse).RangeResponse.Count
		}}
		err := kvOf(s.defaultKeyspace).RangeStream(&pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}, stream)
		if status.Code(err) != want || err == nil && count != keys {
			t.Errorf("moved: %t: %d of %d keys and %v, want %s", hasMoved, count, keys, err, want)
		}
	}
}

// A keyspace can be deleted after an RPC has been routed to it, for example while the RPC is throttled.
func TestDeletedKeyspaceDoesNotLookEmpty(t *testing.T) {
	s, b := serveVanishingKeyspace(t, 1)
	b.isDeleted = true
	ctx, maintenance, ignore := t.Context(), maintenanceOf(s.defaultKeyspace), func(any) {}
	errOf := func(_ any, err error) error { return err }
	for name, err := range map[string]error{
		"Hash":   errOf(maintenance.Hash(ctx, &pb.HashRequest{})),
		"HashKV": errOf(maintenance.HashKV(ctx, &pb.HashKVRequest{})),
		"Status": errOf(maintenance.Status(ctx, &pb.StatusRequest{})),
		"Snapshot": maintenance.Snapshot(&pb.SnapshotRequest{},
			discardingStream[pb.SnapshotResponse]{ctx: ctx, onSend: ignore}),
		"Observe": electionOf(s.defaultKeyspace).Observe(&v3electionpb.LeaderRequest{Name: []byte("k")},
			discardingStream[v3electionpb.LeaderResponse]{ctx: ctx, onSend: ignore}),
	} {
		if status.Code(err) != codes.NotFound {
			t.Errorf("%s: %v, want NotFound", name, err)
		}
	}
	if r, err := b.Keyspace().Range(&pb.RangeRequest{Key: []byte("k000")}); err == nil {
		t.Errorf("a caller that does not check for the deletion reads %v", r)
	}
}
