package rpc

import (
	"context"
	"math"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/rpc/replication"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"
)

const stubLeaseTTLSeconds = 10

// stubSource is a source that is far ahead of its replica, and renews every lease.
type stubSource struct {
	pb.UnimplementedKVServer
	pb.UnimplementedAuthServer
	pb.UnimplementedLeaseServer
	// authRevision is 0 while authentication is disabled.
	authRevision atomic.Uint64
	// onRenewal runs before a renewal is confirmed.
	onRenewal atomic.Pointer[func(context.Context)]
	puts      atomic.Int32
}

func (s *stubSource) Range(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error) {
	return &pb.RangeResponse{Header: &pb.ResponseHeader{ClusterId: 1, Revision: 1000}}, nil
}

func (s *stubSource) Put(context.Context, *pb.PutRequest) (*pb.PutResponse, error) {
	s.puts.Add(1)
	return &pb.PutResponse{Header: &pb.ResponseHeader{Revision: 1}}, nil
}

func (s *stubSource) AuthStatus(context.Context, *pb.AuthStatusRequest) (*pb.AuthStatusResponse, error) {
	return &pb.AuthStatusResponse{Enabled: s.authRevision.Load() != 0, AuthRevision: s.authRevision.Load()}, nil
}

// LeaseTimeToLive attaches the key "mine" to lease 1, and "theirs" to all others.
func (s *stubSource) LeaseTimeToLive(_ context.Context, r *pb.LeaseTimeToLiveRequest) (*pb.LeaseTimeToLiveResponse, error) {
	key := "theirs"
	if r.ID == 1 {
		key = "mine"
	}
	return &pb.LeaseTimeToLiveResponse{Header: &pb.ResponseHeader{Revision: 1}, Keys: [][]byte{[]byte(key)}}, nil
}

func (s *stubSource) LeaseKeepAlive(stream pb.Lease_LeaseKeepAliveServer) error {
	r, err := stream.Recv()
	if err != nil {
		return err
	}
	if f := s.onRenewal.Load(); f != nil {
		(*f)(stream.Context())
	}
	return stream.Send(&pb.LeaseKeepAliveResponse{Header: &pb.ResponseHeader{Revision: 1000}, ID: r.ID, TTL: stubLeaseTTLSeconds})
}

// forwardingReplica is a replica of a stubSource. No session runs, so it copies nothing.
type forwardingReplica struct {
	*testServer
	source *stubSource
}

func serveForwardingReplica(t *testing.T, syncedAtUnixMillis int64) forwardingReplica {
	t.Helper()
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	source, g := new(stubSource), grpc.NewServer()
	pb.RegisterKVServer(g, source)
	pb.RegisterAuthServer(g, source)
	pb.RegisterLeaseServer(g, source)
	go func() { _ = g.Serve(lis) }()
	t.Cleanup(g.Stop)
	r := forwardingReplica{serve(t, Options{}, watch.Options{}), source}
	r.s.services.Replicas = replication.New(replication.Options{})
	t.Cleanup(r.s.Close)
	r.commit(t, state.NewSetReplicationCommand(&state.Replication{
		Phase: state.PhaseFollowing, Session: 1, SyncedAtUnixMillis: syncedAtUnixMillis,
		Source: &state.ReplicaSource{Endpoints: []string{lis.Addr().String()}, ClusterID: 1},
	}, 0))
	return r
}

func (r forwardingReplica) commit(t *testing.T, c state.Command) {
	t.Helper()
	if res, _, err := r.Propose(t.Context(), c); err != nil || res.Err != nil {
		t.Errorf("commit: %v, %v", err, res.Err)
	}
}

func (r forwardingReplica) renew(t *testing.T, id int64) (ttlSeconds int64, _ error) {
	stream, err := pb.NewLeaseClient(r.conn).LeaseKeepAlive(t.Context())
	if err != nil {
		return 0, err
	}
	_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: id}) // if Send fails, Recv returns the cause
	resp, err := stream.Recv()
	return resp.GetTTL(), err
}

func TestReplicaForwardsRenewalsConcurrentlyAndRespondsInOrder(t *testing.T) {
	const leases = 50
	r := serveForwardingReplica(t, 1)
	// The renewals that arrive during one round trip to the source share the next.
	var inFlight, roundTrips atomic.Int32
	r.source.onRenewal.Store(new(func(context.Context) {
		if inFlight.Add(1) == 1 {
			roundTrips.Add(1)
		}
		time.Sleep(100 * time.Millisecond)
		inFlight.Add(-1)
	}))
	stream, err := pb.NewLeaseClient(r.conn).LeaseKeepAlive(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for id := range int64(leases) {
		_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: id}) // if Send fails, Recv returns the cause
	}
	_ = stream.CloseSend() // it never fails
	for id := range int64(leases) {
		if resp, err := stream.Recv(); err != nil || resp.ID != id || resp.TTL != stubLeaseTTLSeconds {
			t.Fatalf("response %d is %v, %v", id, resp, err)
		}
	}
	if n := roundTrips.Load(); n > leases/5 {
		t.Errorf("%d round trips", n)
	}
}

func TestReplicaRenewsDuringReloadButNotFirstLoad(t *testing.T) {
	for syncedAt, want := range []codes.Code{codes.Unavailable, codes.OK} {
		r := serveForwardingReplica(t, int64(syncedAt))
		r.commit(t, state.NewReplicaDiscardCommand(1, 0, math.MaxInt64, 0))
		if _, err := r.renew(t, 1); status.Code(err) != want {
			t.Errorf("synced at %d: got %v, want %v", syncedAt, err, want)
		}
	}
}

func TestReloadingReplicaAuthorizesRenewalsWithTheSourcesKeys(t *testing.T) {
	r := serveForwardingReplica(t, 1)
	r.source.authRevision.Store(5)
	c, err := state.NewReplicaAuthCommand(1, true, 5,
		[]*authpb.User{{Name: []byte("root"), Roles: []string{"root"}}, {Name: []byte("user"), Roles: []string{"r"}}},
		[]*authpb.Role{{Name: []byte("r"), KeyPermission: []*authpb.Permission{{PermType: authpb.Permission_WRITE, Key: []byte("mine")}}}})
	if err != nil {
		t.Fatal(err)
	}
	r.commit(t, c)
	r.commit(t, state.NewReplicaDiscardCommand(1, 0, math.MaxInt64, 0))
	for id, want := range map[int64]error{1: nil, 2: rpctypes.ErrGRPCPermissionDenied} {
		_, err := r.s.services.Replicas.RenewLease(t.Context(), r.member, auth.Identity{User: "user", Revision: 5}, id)
		if status.Code(err) != status.Code(want) {
			t.Errorf("lease %d: got %v, want %v", id, err, want)
		}
	}
}

func TestReplicaConfirmsRenewalOnlyIfItKnowsItIsNotPromoted(t *testing.T) {
	r := serveForwardingReplica(t, 1)
	r.setFail(raftgroup.ErrLeaderTransferTimeout)
	if ttl, err := r.renew(t, 1); err == nil {
		t.Errorf("a member without a quorum confirmed a TTL of %d", ttl)
	}
	r.setFail(nil)
	promote := func(context.Context) {
		r.commit(t, state.NewSetReplicationCommand(&state.Replication{Version: r.Keyspace().Replication().Version}, 0))
	}
	r.source.onRenewal.Store(&promote)
	if ttl, err := r.renew(t, 1); ttl != 0 || err != nil {
		t.Errorf("a lease that only the former source has got a TTL of %d and error %v", ttl, err)
	}
}

func TestReplicaWithOutdatedUsersForwardsOnlyRenewals(t *testing.T) {
	r := serveForwardingReplica(t, 1)
	r.source.authRevision.Store(5)
	if ttl, err := r.renew(t, 1); ttl != stubLeaseTTLSeconds || err != nil {
		t.Errorf("a renewal got a TTL of %d and error %v", ttl, err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	if _, err := pb.NewKVClient(r.conn).Put(ctx, &pb.PutRequest{Key: []byte("a")}); err == nil || r.source.puts.Load() != 0 {
		t.Errorf("an anonymous put returned %v, and the source received %d", err, r.source.puts.Load())
	}
}

// The handler of a request whose client has given up can outlive Close.
func TestClosedReplicaDoesNotReconnectToItsSource(t *testing.T) {
	r := serveForwardingReplica(t, 1)
	r.s.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	if err := r.s.services.Replicas.AwaitCurrentUsers(ctx, r.member); err == nil {
		t.Error("the replica connected to its source after Close")
	}
}
