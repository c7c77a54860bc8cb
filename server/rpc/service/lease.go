package service

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"metastore.io/metastore/server/rpc/authz"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/state"
)

// leaseServer implements etcd's Lease service.
type leaseServer struct {
	*Keyspace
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
	r.TTL = max(r.TTL, s.member.MinLeaseTTLSeconds)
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

// newLeasePermissionCheck returns a check that requires read permission on all keys attached to the leases.
func newLeasePermissionCheck(m *state.Keyspace, ids ...lease.ID) authz.PermissionCheck {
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
	m, err := s.KeyspaceForRead(ctx, false)
	if err != nil {
		return nil, err
	}
	var wanted []lease.ID
	if r.Keys {
		wanted = append(wanted, lease.ID(r.ID))
	}
	grant, err := s.authorizeForwardable(ctx, newLeasePermissionCheck(m, wanted...))
	if err != nil {
		return nil, err
	}
	if resp, forwarded, err := forwardToSource[*pb.LeaseTimeToLiveResponse](ctx, s.Keyspace, r); forwarded {
		return resp, err
	}
	resp := &pb.LeaseTimeToLiveResponse{Header: s.newResponseHeaderAt(m.KV().Rev()), ID: r.ID}
	granted, ok := m.Leases().Lookup(lease.ID(r.ID))
	if !ok {
		return s.leaseNotFoundResponse(ctx, r.ID)
	}
	remaining, err := s.backend.LeaseRemaining(ctx, lease.ID(r.ID))
	if errors.Is(err, state.ErrFenced) { // the lease does not expire
		remaining = time.Duration(granted.TTLSeconds) * time.Second
		err = nil
	}
	if errors.Is(err, lease.ErrNotFound) {
		return s.leaseNotFoundResponse(ctx, r.ID)
	}
	if err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	resp.TTL = int64(max(remaining, 0).Seconds())
	resp.GrantedTTL = granted.TTLSeconds
	if r.Keys {
		resp.Keys = m.LeaseKeys(lease.ID(r.ID))
		return resp, grant.RecheckAuthRevision()
	}
	return resp, nil
}

// leaseNotFoundResponse returns the LeaseTimeToLive response for a lease that does not exist. A revoked lease
// can disappear slightly before its keys do. A linearizable read therefore ensures that the keys are also
// gone at the response's revision.
func (s *leaseServer) leaseNotFoundResponse(ctx context.Context, id int64) (*pb.LeaseTimeToLiveResponse, error) {
	m, err := s.KeyspaceForRead(ctx, false)
	if err != nil {
		return nil, err
	}
	return &pb.LeaseTimeToLiveResponse{Header: s.newResponseHeaderAt(m.KV().Rev()), ID: id, TTL: -1}, nil
}

func (s *leaseServer) LeaseLeases(ctx context.Context, r *pb.LeaseLeasesRequest) (*pb.LeaseLeasesResponse, error) {
	m, err := s.KeyspaceForRead(ctx, false)
	if err != nil {
		return nil, err
	}
	ids := m.Leases().IDsSortedByExpiry(s.member.Now())
	grant, err := s.authorizeForwardable(ctx, newLeasePermissionCheck(m, ids...))
	if err != nil {
		return nil, err
	}
	if resp, forwarded, err := forwardToSource[*pb.LeaseLeasesResponse](ctx, s.Keyspace, r); forwarded {
		return resp, err
	}
	resp := &pb.LeaseLeasesResponse{Header: s.newResponseHeaderAt(m.KV().Rev())}
	for _, id := range ids {
		resp.Leases = append(resp.Leases, &pb.LeaseStatus{ID: int64(id)})
	}
	return resp, grant.RecheckAuthRevision()
}
