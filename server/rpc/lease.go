package rpc

import (
	"context"
	"errors"
	"io"
	"math"
	"math/rand/v2"

	"metastore.io/metastore/server/rpc/grpcserver"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/state"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

// leaseServer is etcdserverpb.Lease.
type leaseServer struct {
	*Server
	pb.UnsafeLeaseServer
}

// LeaseGrant chooses a random ID if the client has not chosen one. If another member has granted
// the same ID meanwhile, it tries again. The shortest time to live is a setting of this member. So
// it is applied here, and all members get the result.
func (s *leaseServer) LeaseGrant(ctx context.Context, r *pb.LeaseGrantRequest) (*pb.LeaseGrantResponse, error) {
	if err := s.checkQuota(ctx, leaseOverheadBytes); err != nil {
		return nil, err
	}
	if err := s.checkLeases(); err != nil {
		return nil, err
	}
	r.TTL = max(r.TTL, s.o.MinLeaseSeconds)
	choose := r.ID == 0
	for {
		if choose {
			r.ID = s.freeLeaseID()
		}
		m, err := s.propose(ctx, state.KindLeaseGrant, r)
		if choose && errors.Is(err, rpctypes.ErrGRPCLeaseExist) {
			continue
		}
		resp, _ := m.(*pb.LeaseGrantResponse)
		return resp, err
	}
}

// freeLeaseID returns a positive ID that no lease has here.
func (s *leaseServer) freeLeaseID() int64 {
	leases := s.b.Keyspace().Leases()
	for {
		id := 1 + rand.Int64N(math.MaxInt64)
		if _, taken := leases.Lookup(lease.ID(id)); !taken {
			return id
		}
	}
}

func (s *leaseServer) LeaseRevoke(ctx context.Context, r *pb.LeaseRevokeRequest) (*pb.LeaseRevokeResponse, error) {
	m, err := s.propose(ctx, state.KindLeaseRevoke, r)
	resp, _ := m.(*pb.LeaseRevokeResponse)
	return resp, err
}

// LeaseKeepAlive serves the stream on a goroutine of its own. So the call can end while that goroutine
// waits for the client. The goroutine ends with the call.
func (s *leaseServer) LeaseKeepAlive(stream grpc.BidiStreamingServer[pb.LeaseKeepAliveRequest, pb.LeaseKeepAliveResponse]) error {
	ctx := stream.Context()
	done := make(chan error, 1)
	go func() { done <- s.keepAlive(ctx, stream) }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return rpcerr.FromContext(ctx)
	}
}

func (s *leaseServer) keepAlive(ctx context.Context, stream grpc.BidiStreamingServer[pb.LeaseKeepAliveRequest, pb.LeaseKeepAliveResponse]) error {
	// All messages share one request and one response: nobody keeps them.
	r, resp := new(pb.LeaseKeepAliveRequest), &pb.LeaseKeepAliveResponse{Header: new(pb.ResponseHeader)}
	if s.keyspace == nil { // in others, messages have to wait for their turn, see limitedStream
		s.renewInline(ctx)
	}
	ctx = rememberCaller(ctx)
	for {
		err := stream.RecvMsg(r)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			s.calls.StreamEnded(ctx, "receive", "lease-keepalive", err)
			return err
		}
		if err := s.renew(ctx, r.ID, resp, true); err != nil {
			return err
		}
		if err := stream.Send(resp); err != nil {
			s.calls.StreamEnded(ctx, "send", "lease-keepalive", err)
			return err
		}
	}
}

// renewInline lets the goroutine that reads the connection renew leases, unless it would have to wait.
// To wake the stream's goroutine would cost more than the renewal (make bench WORKLOAD=lease-keepalive).
func (s *leaseServer) renewInline(ctx context.Context) {
	counted := s.methods.Method(pb.Lease_LeaseKeepAlive_FullMethodName)
	r, resp := new(pb.LeaseKeepAliveRequest), &pb.LeaseKeepAliveResponse{Header: new(pb.ResponseHeader)}
	grpcserver.AnswerAtOnce(ctx, func(message, to []byte) ([]byte, bool) {
		if proto.Unmarshal(message, r) != nil || s.renew(ctx, r.ID, resp, false) != nil {
			return nil, false
		}
		s.codec.Received.Add(uint64(len(message)))
		counted.Received.Inc()
		counted.Sent.Inc()
		return s.codec.AppendSmall(to, resp)
	})
}

// renew renews a lease and fills the response. If it would have to wait and may not, it returns errStopped.
func (s *leaseServer) renew(ctx context.Context, id int64, resp *pb.LeaseKeepAliveResponse, mayWait bool) (err error) {
	if s.b.Keyspace().Auth().Enabled() {
		if !mayWait { // the lease may have many keys to check
			return errStopped
		}
		if _, err := s.allow(ctx, func(users *auth.State, by auth.Identity) error { return s.mayRenew(users, by, id) }); err != nil {
			return err
		}
	}
	// The revision comes first: a client that sees its lease alive at a revision must not find it revoked
	// at an earlier one.
	resp.Header.Revision, resp.ID = s.b.Keyspace().KV().Rev(), id
	s.complete(resp.Header)
	var renewed bool
	if resp.TTL, renewed = s.b.RenewLeaseAtOnce(lease.ID(id)); renewed {
		return nil
	}
	if !mayWait {
		return errStopped
	}
	if resp.TTL, err = s.b.RenewLease(ctx, lease.ID(id)); err != nil && !errors.Is(err, lease.ErrNotFound) {
		return rpcerr.ToGRPC(err)
	}
	return nil
}

// mayRenew allows users to renew a lease if they may write all its keys.
func (s *leaseServer) mayRenew(users *auth.State, by auth.Identity, id int64) error {
	if err := users.CheckKnown(by); err != nil {
		return err
	}
	return users.CheckLeaseWrite(by, id, leaseKeys(s.b.Keyspace()))
}

// mayList allows users to see leases if they may read all their keys.
func mayList(m *state.Keyspace, ids ...lease.ID) permission {
	return func(users *auth.State, by auth.Identity) error {
		if err := users.CheckKnown(by); err != nil {
			return err
		}
		for _, id := range ids {
			if err := users.CheckLeaseRead(by, int64(id), leaseKeys(m)); err != nil {
				return err
			}
		}
		return nil
	}
}

func leaseKeys(m *state.Keyspace) auth.LeaseKeys {
	return func(id int64) [][]byte { return m.LeaseKeys(lease.ID(id)) }
}

func (s *leaseServer) LeaseTimeToLive(ctx context.Context, r *pb.LeaseTimeToLiveRequest) (*pb.LeaseTimeToLiveResponse, error) {
	m, err := s.readable(ctx, false)
	if err != nil {
		return nil, err
	}
	var wanted []lease.ID
	if r.Keys {
		wanted = append(wanted, lease.ID(r.ID))
	}
	allowed, err := s.allow(ctx, mayList(m, wanted...))
	if err != nil {
		return nil, err
	}
	resp := &pb.LeaseTimeToLiveResponse{Header: s.headerAt(m.KV().Rev()), ID: r.ID}
	granted, ok := m.Leases().Lookup(lease.ID(r.ID))
	if !ok {
		return s.noLease(ctx, r.ID)
	}
	left, err := s.b.LeaseRemaining(ctx, lease.ID(r.ID))
	if errors.Is(err, lease.ErrNotFound) {
		return s.noLease(ctx, r.ID)
	}
	if err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	resp.TTL, resp.GrantedTTL = int64(max(left, 0).Seconds()), granted.TTLSeconds
	if r.Keys {
		resp.Keys = m.LeaseKeys(lease.ID(r.ID))
		return resp, allowed.recheck()
	}
	return resp, nil
}

// noLease answers that there is no lease. The deletion of the lease's keys may become readable a moment
// after the lease is gone. So noLease waits until it can answer with a revision that includes it.
func (s *leaseServer) noLease(ctx context.Context, id int64) (*pb.LeaseTimeToLiveResponse, error) {
	m, err := s.readable(ctx, false)
	if err != nil {
		return nil, err
	}
	return &pb.LeaseTimeToLiveResponse{Header: s.headerAt(m.KV().Rev()), ID: id, TTL: -1}, nil
}

func (s *leaseServer) LeaseLeases(ctx context.Context, _ *pb.LeaseLeasesRequest) (*pb.LeaseLeasesResponse, error) {
	m, err := s.readable(ctx, false)
	if err != nil {
		return nil, err
	}
	ids := m.Leases().ByExpiry(s.now())
	allowed, err := s.allow(ctx, mayList(m, ids...))
	if err != nil {
		return nil, err
	}
	resp := &pb.LeaseLeasesResponse{Header: s.headerAt(m.KV().Rev())}
	for _, id := range ids {
		resp.Leases = append(resp.Leases, &pb.LeaseStatus{ID: int64(id)})
	}
	return resp, allowed.recheck()
}
