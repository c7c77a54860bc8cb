package service

import (
	"context"

	"metastore.io/metastore/server/rpc/authz"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/rpc/top"
)

// topServer implements the Top service.
type topServer struct {
	*Keyspace
	metastorepb.UnsafeTopServer
}

// Sample implements metastorepb.TopServer.
func (s *topServer) Sample(ctx context.Context, r *metastorepb.TopRequest) (*metastorepb.TopResponse, error) {
	cluster := top.Cluster{
		Members: s.backend.Keyspace().Members(), LocalID: s.backend.Status().ID, CallPeer: s.member.CallPeerTop,
	}
	tenant := s.cluster.TopKeyspace(ctx)
	ctx = authz.WithIdentityCache(ctx)
	if err := s.authorizer.AuthorizeAdmin(ctx); err != nil { // this keeps the identity, in case the token expires
		return nil, err
	}
	resp, err := s.member.Top.SampleCluster(ctx, cluster, tenant, r)
	if err != nil {
		return nil, err
	}
	// Meanwhile, the caller may have lost the root role, or another tenant may have taken the keyspace's name.
	if err := notFoundIfDeleted(s.backend.Keyspace(), nil); err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	if err := s.authorizer.AuthorizeAdmin(ctx); err != nil {
		return nil, err
	}
	return resp, nil
}
