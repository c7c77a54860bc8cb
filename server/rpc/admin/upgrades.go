package admin

import (
	"context"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/state"
)

// UpgradesServer implements the Upgrades service.
type UpgradesServer struct {
	metastorepb.UnsafeUpgradesServer
	opts Options
}

// NewUpgradesServer creates the Upgrades service.
func NewUpgradesServer(o Options) *UpgradesServer { return &UpgradesServer{opts: o} }

func (s *UpgradesServer) Status(ctx context.Context, _ *metastorepb.UpgradeStatusRequest) (*metastorepb.UpgradeStatusResponse, error) {
	resp := &metastorepb.UpgradeStatusResponse{
		Level: uint32(s.opts.Backend.Keyspace().FeatureLevel()), NewestLevel: uint32(state.MaxSupportedFeatureLevel),
	}
	for _, l := range s.opts.Backend.MemberFeatureLevels(ctx) {
		m := &metastorepb.MemberLevel{Id: l.Member.ID, Name: l.Member.Name, Version: l.Version, Level: uint32(l.MaxSupportedLevel)}
		if l.Err != nil {
			m.Error = l.Err.Error()
		}
		resp.NewestLevel = max(resp.NewestLevel, m.Level)
		resp.Members = append(resp.Members, m)
	}
	return resp, nil
}

func (s *UpgradesServer) Finish(ctx context.Context, _ *metastorepb.UpgradeFinishRequest) (*metastorepb.UpgradeFinishResponse, error) {
	level, err := s.opts.Backend.FinishUpgrade(ctx)
	if err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	return &metastorepb.UpgradeFinishResponse{Level: uint32(level)}, nil
}
