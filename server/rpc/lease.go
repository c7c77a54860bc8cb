package rpc

import (
	"context"
	"errors"
	"io"
	"math"
	"math/rand/v2"
	"time"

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

// leaseServer implements etcd's Lease service.
type leaseServer struct {
	*Server
	pb.UnsafeLeaseServer
}

// LeaseGrant picks a random ID if the client did not choose one, and retries if another member granted the
// same ID concurrently. The minimum TTL is a per-member setting, so it is applied before the proposal to keep
// apply deterministic.
func (s *leaseServer) LeaseGrant(ctx context.Context, r *pb.LeaseGrantRequest) (*pb.LeaseGrantResponse, error) {
	if err := s.checkQuota(ctx, leaseOverheadBytes); err != nil {
		return nil, err
	}
	if err := s.checkLeaseQuota(); err != nil {
		return nil, err
	}
	r.TTL = max(r.TTL, s.opts.MinLeaseTTLSeconds)
	choose := r.ID == 0
	for {
		if choose {
			r.ID = s.unusedLeaseID()
		}
		m, err := s.propose(ctx, state.KindLeaseGrant, r)
		if choose && errors.Is(err, rpctypes.ErrGRPCLeaseExist) {
			continue
		}
		resp, _ := m.(*pb.LeaseGrantResponse)
		return resp, err
	}
}

// unusedLeaseID returns a positive ID that no lease known to this member has.
func (s *leaseServer) unusedLeaseID() int64 {
	leases := s.backend.Keyspace().Leases()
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

// LeaseKeepAlive serves the stream on a separate goroutine, so that the handler can return while that
// goroutine is blocked in RecvMsg. The goroutine exits when the RPC ends.
func (s *leaseServer) LeaseKeepAlive(stream grpc.BidiStreamingServer[pb.LeaseKeepAliveRequest, pb.LeaseKeepAliveResponse]) error {
	ctx := stream.Context()
	done := make(chan error, 1)
	go func() { done <- s.serveKeepAliveStream(ctx, stream) }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return rpcerr.FromContext(ctx)
	}
}

func (s *leaseServer) serveKeepAliveStream(
	ctx context.Context, stream grpc.BidiStreamingServer[pb.LeaseKeepAliveRequest, pb.LeaseKeepAliveResponse],
) error {
	// The request and response are reused for every message, because nothing retains them.
	r, resp := new(pb.LeaseKeepAliveRequest), &pb.LeaseKeepAliveResponse{Header: new(pb.ResponseHeader)}
	if s.tenantAPI == nil { // a tenant's keep-alives must go through RecvMsg, which applies the keyspace's rate limit
		s.enableRenewalOnReaderGoroutine(ctx)
	}
	ctx = withIdentityCache(ctx)
	for {
		err := stream.RecvMsg(r)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			s.requestMetrics.ObserveStreamError(ctx, "receive", "lease-keepalive", err)
			return err
		}
		if err := s.renewLease(ctx, r.ID, resp, true); err != nil {
			return err
		}
		if err := stream.Send(resp); err != nil {
			s.requestMetrics.ObserveStreamError(ctx, "send", "lease-keepalive", err)
			return err
		}
	}
}

// enableRenewalOnReaderGoroutine lets the goroutine that reads the connection renew leases, as long as that does not block.
// Waking the stream's goroutine would cost more than the renewal (make bench WORKLOAD=lease-keepalive).
func (s *leaseServer) enableRenewalOnReaderGoroutine(ctx context.Context) {
	counted := methodFromContext(ctx).metrics
	r, resp := new(pb.LeaseKeepAliveRequest), &pb.LeaseKeepAliveResponse{Header: new(pb.ResponseHeader)}
	grpcserver.SetInlineMessageHandler(ctx, func(message, to []byte) ([]byte, bool) {
		if proto.Unmarshal(message, r) != nil || s.renewLease(ctx, r.ID, resp, false) != nil {
			return nil, false
		}
		s.codec.ReceivedBytes.Add(uint64(len(message)))
		counted.MessagesReceived.Inc()
		counted.MessagesSent.Inc()
		return s.codec.AppendSmallResponse(to, resp)
	})
}

// renewLease renews a lease and fills in resp. If mayBlock is false and the renewal would block, renewLease
// returns errWouldBlock.
func (s *leaseServer) renewLease(ctx context.Context, id int64, resp *pb.LeaseKeepAliveResponse, mayBlock bool) (err error) {
	if s.backend.Keyspace().Auth().Enabled() {
		// The permission check visits every key of the lease, which is too slow for the goroutine that reads
		// the connection.
		if !mayBlock {
			return errWouldBlock
		}
		if _, err := s.authorize(ctx, func(users *auth.State, identity auth.Identity) error {
			return s.checkRenewPermission(users, identity, id)
		}); err != nil {
			return err
		}
	}
	// Read the revision before renewing. If it were read afterwards, the lease could be revoked in between,
	// and the response would report it as alive at a revision after its revocation.
	resp.Header.Revision, resp.ID = s.backend.Keyspace().KV().Rev(), id
	s.fillResponseHeader(resp.Header)
	var renewed bool
	if s.backend.Keyspace().Replication().IsWritable() {
		if resp.TTL, renewed = s.backend.TryRenewLease(lease.ID(id)); renewed {
			return nil
		}
	}
	if !mayBlock {
		return errWouldBlock
	}
	if r, forwarded, err := forwardToSource[*pb.LeaseKeepAliveResponse](ctx, s.Server, &pb.LeaseKeepAliveRequest{ID: id}); forwarded {
		resp.TTL = r.GetTTL()
		return err
	}
	if resp.TTL, err = s.backend.RenewLease(ctx, lease.ID(id)); err != nil && !errors.Is(err, lease.ErrNotFound) {
		return rpcerr.ToGRPC(err)
	}
	return nil
}

// checkRenewPermission requires write permission on all keys attached to the lease.
func (s *leaseServer) checkRenewPermission(users *auth.State, identity auth.Identity, id int64) error {
	if err := users.CheckCallerAuthenticated(identity); err != nil {
		return err
	}
	return users.CheckLeaseWrite(identity, id, newLeaseKeysLookup(s.backend.Keyspace()))
}

// newLeasePermissionCheck returns a check that requires read permission on all keys attached to the leases.
func newLeasePermissionCheck(m *state.Keyspace, ids ...lease.ID) permissionCheck {
	return func(users *auth.State, identity auth.Identity) error {
		if err := users.CheckCallerAuthenticated(identity); err != nil {
			return err
		}
		for _, id := range ids {
			if err := users.CheckLeaseRead(identity, int64(id), newLeaseKeysLookup(m)); err != nil {
				return err
			}
		}
		return nil
	}
}

func newLeaseKeysLookup(m *state.Keyspace) auth.LeaseKeysFunc {
	return func(id int64) [][]byte { return m.LeaseKeys(lease.ID(id)) }
}

func (s *leaseServer) LeaseTimeToLive(ctx context.Context, r *pb.LeaseTimeToLiveRequest) (*pb.LeaseTimeToLiveResponse, error) {
	m, err := s.keyspaceForRead(ctx, false)
	if err != nil {
		return nil, err
	}
	var wanted []lease.ID
	if r.Keys {
		wanted = append(wanted, lease.ID(r.ID))
	}
	authz, err := s.authorize(ctx, newLeasePermissionCheck(m, wanted...))
	if err != nil {
		return nil, err
	}
	if resp, forwarded, err := forwardToSource[*pb.LeaseTimeToLiveResponse](ctx, s.Server, r); forwarded {
		return resp, err
	}
	resp := &pb.LeaseTimeToLiveResponse{Header: s.newResponseHeaderAt(m.KV().Rev()), ID: r.ID}
	granted, ok := m.Leases().Lookup(lease.ID(r.ID))
	if !ok {
		return s.leaseNotFoundResponse(ctx, r.ID)
	}
	remaining, err := s.backend.LeaseRemaining(ctx, lease.ID(r.ID))
	if errors.Is(err, state.ErrFenced) { // the lease does not expire
		remaining, err = time.Duration(granted.TTLSeconds)*time.Second, nil
	}
	if errors.Is(err, lease.ErrNotFound) {
		return s.leaseNotFoundResponse(ctx, r.ID)
	}
	if err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	resp.TTL, resp.GrantedTTL = int64(max(remaining, 0).Seconds()), granted.TTLSeconds
	if r.Keys {
		resp.Keys = m.LeaseKeys(lease.ID(r.ID))
		return resp, authz.recheckAuthRevision()
	}
	return resp, nil
}

// leaseNotFoundResponse returns the LeaseTimeToLive response for a lease that does not exist. A revoked lease
// can disappear slightly before its keys do. A linearizable read therefore ensures that the keys are also
// gone at the response's revision.
func (s *leaseServer) leaseNotFoundResponse(ctx context.Context, id int64) (*pb.LeaseTimeToLiveResponse, error) {
	m, err := s.keyspaceForRead(ctx, false)
	if err != nil {
		return nil, err
	}
	return &pb.LeaseTimeToLiveResponse{Header: s.newResponseHeaderAt(m.KV().Rev()), ID: id, TTL: -1}, nil
}

func (s *leaseServer) LeaseLeases(ctx context.Context, r *pb.LeaseLeasesRequest) (*pb.LeaseLeasesResponse, error) {
	m, err := s.keyspaceForRead(ctx, false)
	if err != nil {
		return nil, err
	}
	ids := m.Leases().IDsSortedByExpiry(s.jwtClock())
	authz, err := s.authorize(ctx, newLeasePermissionCheck(m, ids...))
	if err != nil {
		return nil, err
	}
	if resp, forwarded, err := forwardToSource[*pb.LeaseLeasesResponse](ctx, s.Server, r); forwarded {
		return resp, err
	}
	resp := &pb.LeaseLeasesResponse{Header: s.newResponseHeaderAt(m.KV().Rev())}
	for _, id := range ids {
		resp.Leases = append(resp.Leases, &pb.LeaseStatus{ID: int64(id)})
	}
	return resp, authz.recheckAuthRevision()
}
