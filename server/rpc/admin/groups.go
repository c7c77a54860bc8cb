package admin

import (
	"context"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/state"
)

// GroupsServer implements the Groups service.
type GroupsServer struct {
	metastorepb.UnsafeGroupsServer
	opts Options
}

// NewGroupsServer creates the Groups service.
func NewGroupsServer(o Options) *GroupsServer { return &GroupsServer{opts: o} }

func (s *GroupsServer) Add(ctx context.Context, _ *metastorepb.GroupAddRequest) (*metastorepb.GroupAddResponse, error) {
	if s.opts.Backend.Keyspace().FeatureLevel() < state.FeatureLevelRaftGroups {
		if _, err := s.opts.Backend.FinishUpgrade(ctx); err != nil {
			return nil, rpcerr.ToGRPC(wrapUpgradeError("adding a second Raft group", err))
		}
	}
	identity, err := s.opts.DefaultServer.IdentifyCaller(ctx)
	if err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	g, err := s.opts.Catalog.AddGroup(ctx, identity)
	if err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	return &metastorepb.GroupAddResponse{Group: groupToProto(g)}, nil
}

func (s *GroupsServer) List(ctx context.Context, _ *metastorepb.GroupListRequest) (*metastorepb.GroupListResponse, error) {
	if _, err := s.opts.DefaultServer.KeyspaceForRead(ctx, true); err != nil {
		return nil, err
	}
	resp := &metastorepb.GroupListResponse{}
	for _, g := range s.opts.Catalog.GroupStatus() {
		resp.Groups = append(resp.Groups, groupToProto(g))
	}
	return resp, nil
}

func groupToProto(g raftgroup.GroupStatus) *metastorepb.Group {
	return &metastorepb.Group{
		Id: uint32(g.GroupID), Leader: g.LeaderID, RaftTerm: g.Term, RaftAppliedIndex: g.AppliedIndex,
		Keyspaces: int64(g.KeyspaceCount), SizeBytes: g.SizeBytes,
	}
}
