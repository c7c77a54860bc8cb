package rpc

import (
	"context"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/state"
)

// upgradesServer is metastorepb.Upgrades.
type upgradesServer struct {
	*Server
	metastorepb.UnsafeUpgradesServer
}

func (s *upgradesServer) Status(ctx context.Context, _ *metastorepb.UpgradeStatusRequest) (*metastorepb.UpgradeStatusResponse, error) {
	resp := &metastorepb.UpgradeStatusResponse{Level: uint32(s.b.Keyspace().Level()), NewestLevel: uint32(state.NewestLevel)}
	for _, l := range s.b.MemberLevels(ctx) {
		m := &metastorepb.MemberLevel{Id: l.Member.ID, Name: l.Member.Name, Version: l.Version, Level: uint32(l.Level)}
		if l.Err != nil {
			m.Error = l.Err.Error()
		}
		resp.NewestLevel = max(resp.NewestLevel, m.Level)
		resp.Members = append(resp.Members, m)
	}
	return resp, nil
}

func (s *upgradesServer) Finish(ctx context.Context, _ *metastorepb.UpgradeFinishRequest) (*metastorepb.UpgradeFinishResponse, error) {
	level, err := s.b.FinishUpgrade(ctx)
	if err != nil {
		return nil, wireError(err)
	}
	return &metastorepb.UpgradeFinishResponse{Level: uint32(level)}, nil
}
