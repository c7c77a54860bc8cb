package rpc

import (
	"context"

	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/state"
)

// groupsServer is metastorepb.Groups.
type groupsServer struct {
	*Server
	metastorepb.UnsafeGroupsServer
}

func (s *groupsServer) Add(ctx context.Context, _ *metastorepb.GroupAddRequest) (*metastorepb.GroupAddResponse, error) {
	if err := s.allowAdmin(ctx); err != nil {
		return nil, err
	}
	if s.b.Keyspace().Level() < state.GroupsLevel {
		if _, err := s.b.FinishUpgrade(ctx); err != nil {
			return nil, wireError(needsUpgrade("the second group", err))
		}
	}
	by, err := s.identify(ctx)
	if err != nil {
		return nil, wireError(err)
	}
	g, err := s.o.Keyspaces.AddGroup(ctx, by)
	if err != nil {
		return nil, wireError(err)
	}
	return &metastorepb.GroupAddResponse{Group: describeGroup(g)}, nil
}

func (s *groupsServer) List(ctx context.Context, _ *metastorepb.GroupListRequest) (*metastorepb.GroupListResponse, error) {
	if _, err := s.readable(ctx, true); err != nil {
		return nil, err
	}
	resp := &metastorepb.GroupListResponse{}
	for _, g := range s.o.Keyspaces.GroupStatus() {
		resp.Groups = append(resp.Groups, describeGroup(g))
	}
	return resp, nil
}

func describeGroup(g replica.GroupStatus) *metastorepb.Group {
	return &metastorepb.Group{
		Id: uint32(g.Group), Leader: g.Leader, RaftTerm: g.Term, RaftAppliedIndex: g.Applied,
		Keyspaces: int64(g.Keyspaces), SizeBytes: g.SizeBytes,
	}
}
