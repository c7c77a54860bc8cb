package service

import (
	"context"

	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"

	"metastore.io/metastore/server/rpc/authz"
)

// lockServer implements etcd's Lock service. The owner of the oldest key under the lock's prefix holds the
// lock. Each key is attached to its owner's lease.
type lockServer struct {
	*Keyspace
	v3lockpb.UnsafeLockServer
}

// Lock blocks until the lock is acquired. If the request has no lease, Lock grants one; the client must then
// take the lease ID from the returned key and keep the lease alive.
func (s *lockServer) Lock(ctx context.Context, r *v3lockpb.LockRequest) (*v3lockpb.LockResponse, error) {
	ctx = authz.WithIdentityCache(ctx)
	session, err := s.newSession(ctx, r.Lease)
	if err != nil {
		return nil, err
	}
	m := concurrency.NewMutex(session, string(r.Name))
	if err := m.Lock(ctx); err != nil {
		s.revokeSessionLease(ctx, session, r.Lease)
		return nil, err
	}
	return &v3lockpb.LockResponse{Header: m.Header(), Key: []byte(m.Key())}, nil
}

// Unlock deletes the key that Lock returned.
func (s *lockServer) Unlock(ctx context.Context, r *v3lockpb.UnlockRequest) (*v3lockpb.UnlockResponse, error) {
	resp, err := s.newInProcessClient(ctx).Delete(ctx, string(r.Key))
	if err != nil {
		return nil, err
	}
	return &v3lockpb.UnlockResponse{Header: resp.Header}, nil
}
