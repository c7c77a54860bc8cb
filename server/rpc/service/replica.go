package service

import (
	"cmp"
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/rpc/authz"
	"metastore.io/metastore/server/rpc/call"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/rpc/policy"
	"metastore.io/metastore/server/rpc/replication"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/state"
)

func (s *Keyspace) isReplica() bool { return s.backend.Keyspace().Replication().IsReplica() }

// awaitSource completes the linearizable read of a keyspace that is a replica or is fenced, as the policy.DataKind of the
// RPC's method requires.
func (s *Keyspace) awaitSource(ctx context.Context, k *state.Keyspace) (*state.Keyspace, error) {
	switch data := call.MethodFromContext(ctx).Data; {
	case data == policy.NoData, data == policy.LeaseData && !k.Replication().IsReplica():
		return k, nil
	case !k.Replication().IsReplica():
		return nil, rpcerr.ToGRPC(state.ErrFenced)
	}
	if err := call.SuspendIfInline(ctx); err != nil {
		return nil, err
	}
	if err := s.member.Replicas.ReadBarrier(ctx, s.backend); err != nil {
		return nil, err
	}
	return s.KeyspaceForRead(ctx, true)
}

// forwardToSource sends an authorized request to the source if the keyspace is a replica. If forwarded is false,
// the caller must serve the request itself.
func forwardToSource[R replication.Response](ctx context.Context, s *Keyspace, request proto.Message) (resp R, forwarded bool, err error) {
	if !s.isReplica() {
		return resp, false, nil
	}
	r, err := s.member.Replicas.Forward(ctx, s.backend, request)
	if err != nil {
		return resp, !errors.Is(err, replication.ErrNotReplica), err
	}
	s.fillResponseHeader(r.GetHeader())
	return r.(R), true, nil
}

// awaitCurrentUsers must precede the permission check of a request that a replica forwards. Root users do not wait,
// so that they can work while the replica fails to copy the source's users.
func (s *Keyspace) awaitCurrentUsers(ctx context.Context, identity auth.Identity) error {
	users := s.backend.Keyspace().Auth()
	isRoot := users.Enabled() && users.CheckAdmin(identity) == nil
	if !s.isReplica() || isRoot {
		return nil
	}
	return s.member.Replicas.AwaitCurrentUsers(ctx, s.backend)
}

// authorizeForwardable is like Authorizer.Authorize, for a read that a replica forwards.
func (s *Keyspace) authorizeForwardable(ctx context.Context, check authz.PermissionCheck) (authz.Grant, error) {
	grant, err := s.authorizer.Authorize(ctx, check)
	if err != nil || !s.isReplica() {
		return grant, err
	}
	if err := s.awaitCurrentUsers(ctx, grant.Identity); err != nil {
		return grant, err
	}
	return grant, grant.RecheckAuthRevision()
}

// forwardWrite authorizes a write as applying it would, and forwards it to the source of a replica.
func (s *Keyspace) forwardWrite(
	ctx context.Context, identity auth.Identity, request proto.Message,
) (resp proto.Message, forwarded bool, err error) {
	if err := call.SuspendIfInline(ctx); err != nil {
		return nil, true, err
	}
	if err := s.awaitCurrentUsers(ctx, identity); err != nil {
		return nil, true, err
	}
	k := s.backend.Keyspace()
	if k.Auth().CheckAdmin(identity) != nil {
		// The permission to use a lease depends on the keys that the source has attached to it.
		if err := s.member.Replicas.ReadBarrier(ctx, s.backend); err != nil {
			return nil, true, err
		}
		k = s.backend.Keyspace()
	}
	users := k.Auth()
	keys := newLeaseKeysLookup(k)
	switch r := request.(type) {
	case *pb.PutRequest:
		err = users.CheckPut(identity, r, keys)
	case *pb.DeleteRangeRequest:
		err = users.CheckDelete(identity, r)
	case *pb.TxnRequest:
		err = users.CheckTxn(identity, r, keys)
	case *pb.LeaseRevokeRequest:
		err = cmp.Or(users.CheckCallerAuthenticated(identity), users.CheckLeaseWrite(identity, r.ID, keys))
	case *pb.LeaseGrantRequest:
		err = users.CheckCallerAuthenticated(identity)
	default:
		err = users.CheckAdmin(identity)
	}
	if err != nil {
		return nil, true, rpcerr.ToGRPC(err)
	}
	return forwardToSource[replication.Response](ctx, s, request)
}

// fencesServer implements the Fences service.
type fencesServer struct {
	*Keyspace
	metastorepb.UnsafeFencesServer
}

func (s *fencesServer) Update(ctx context.Context, r *metastorepb.FenceUpdateRequest) (*metastorepb.FenceUpdateResponse, error) {
	return s.member.Replicas.UpdateFences(ctx, s.backend, r)
}
