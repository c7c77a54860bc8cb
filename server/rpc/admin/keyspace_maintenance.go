package admin

import (
	"context"
	"errors"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/state"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// Compact compacts a keyspace on behalf of a cluster administrator, who does not need the tenant's
// credentials.

func (s *KeyspacesServer) Compact(
	ctx context.Context, r *metastorepb.KeyspaceCompactRequest,
) (*metastorepb.KeyspaceCompactResponse, error) {
	k, err := s.currentKeyspace(ctx, r.Name)
	if err != nil {
		return nil, err
	}
	rev := r.Revision
	if rev == 0 {
		if rev = k.KV().Rev(); rev == k.KV().CompactRev() {
			return &metastorepb.KeyspaceCompactResponse{Keyspace: s.keyspaceToProto(k)}, nil
		}
	}
	if err := s.proposeInKeyspace(ctx, k, state.KindCompact, &pb.CompactionRequest{Revision: rev}); err != nil {
		return nil, err
	}
	return &metastorepb.KeyspaceCompactResponse{Keyspace: s.keyspaceToProto(k)}, nil
}

func (s *KeyspacesServer) Disarm(ctx context.Context, r *metastorepb.KeyspaceDisarmRequest) (*metastorepb.KeyspaceDisarmResponse, error) {
	k, err := s.currentKeyspace(ctx, r.Name)
	if err == nil {
		err = s.disarmAlarms(ctx, k, pb.AlarmType_NONE)
	}
	if err != nil {
		return nil, err
	}
	return &metastorepb.KeyspaceDisarmResponse{Keyspace: s.keyspaceToProto(k)}, nil
}

// currentKeyspace returns the named keyspace once this member has applied all its acknowledged writes.
func (s *KeyspacesServer) currentKeyspace(ctx context.Context, name string) (*state.Keyspace, error) {
	api, err := s.opts.DefaultServer.ResolveTenantServer(ctx, name)
	if err != nil {
		return nil, err
	}
	if err := api.Backend().ReadBarrier(ctx); err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	return api.Backend().Keyspace(), nil
}

// disarmAlarms disarms the alarms of the given type, or all alarms for AlarmType_NONE.
func (s *KeyspacesServer) disarmAlarms(ctx context.Context, k *state.Keyspace, kind pb.AlarmType) error {
	for _, a := range k.Alarms() {
		if kind != pb.AlarmType_NONE && a.Alarm != kind {
			continue
		}
		if err := s.proposeInKeyspace(ctx, k, state.KindAlarm,
			&pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, MemberID: a.MemberID, Alarm: a.Alarm}); err != nil {
			return err
		}
	}
	return nil
}

// proposeInKeyspace proposes a command in a tenant's keyspace, bypassing the tenant's permissions. The caller
// must already be authorized.
func (s *KeyspacesServer) proposeInKeyspace(ctx context.Context, k *state.Keyspace, kind state.CommandKind, m proto.Message) error {
	body, err := proto.Marshal(m)
	if err != nil {
		return status.Error(codes.Internal, err.Error())
	}
	r, _, err := s.opts.DefaultServer.TenantServerFor(k).Backend().Propose(ctx, state.Command{Kind: kind, Body: body})
	if err := errors.Join(err, r.Err); err != nil {
		return rpcerr.ToGRPC(err)
	}
	return nil
}
