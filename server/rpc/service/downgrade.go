package service

import (
	"context"
	"errors"

	"github.com/coreos/go-semver/semver"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/api/v3/version"

	"metastore.io/metastore/server/store/state"
)

// Downgrade lowers the cluster version by one minor version, as etcd does, so that snapshots use a format
// that the older etcd accepts. In etcd, a downgrade completes when all members run the older version.
// MetaStore members keep their version, so here it lasts until it is canceled.
func (s *maintenanceServer) Downgrade(ctx context.Context, r *pb.DowngradeRequest) (*pb.DowngradeResponse, error) {
	var err error
	switch r.Action {
	case pb.DowngradeRequest_VALIDATE:
		err = s.validateAndSetDowngrade(ctx, r.Version, nil)
	case pb.DowngradeRequest_ENABLE:
		err = s.validateAndSetDowngrade(ctx, r.Version, s.setDowngrade)
	case pb.DowngradeRequest_CANCEL:
		s.cancelDowngrade(ctx)
	default:
		err = errUnknownMethod
	}
	if err != nil {
		return nil, err
	}
	m := s.backend.Keyspace()
	return &pb.DowngradeResponse{Header: s.newResponseHeaderAt(m.KV().Rev()), Version: version.Cluster(m.ClusterVersion())}, nil
}

var errUnknownMethod = errors.New("etcdserver: unknown method")

// validateAndSetDowngrade validates a downgrade to the given version and then calls set, unless set is nil.
func (s *maintenanceServer) validateAndSetDowngrade(
	ctx context.Context, to string, set func(context.Context, *pb.DowngradeInfo) error,
) error {
	target, err := parseMinorVersion(to)
	if err != nil {
		return rpctypes.ErrGRPCWrongDowngradeVersionFormat
	}
	m, err := s.KeyspaceForRead(ctx, false)
	if err != nil {
		return err
	}
	current, err := parseMinorVersion(m.ClusterVersion())
	if err != nil {
		return rpctypes.ErrGRPCClusterVersionUnavailable
	}
	if !target.Equal(semver.Version{Major: current.Major, Minor: current.Minor - 1}) {
		return rpctypes.ErrGRPCInvalidDowngradeTargetVersion
	}
	if m.DowngradeTargetVersion() != "" {
		return rpctypes.ErrGRPCDowngradeInProcess
	}
	if set == nil {
		return nil
	}
	return set(ctx, &pb.DowngradeInfo{Enabled: true, TargetVersion: target.String()})
}

func (s *maintenanceServer) setDowngrade(ctx context.Context, d *pb.DowngradeInfo) error {
	_, err := s.propose(ctx, state.KindDowngrade, d)
	return err
}

// cancelDowngrade cancels a downgrade. As in etcd, errors are only logged, including the error that no
// downgrade is in progress.
func (s *maintenanceServer) cancelDowngrade(ctx context.Context) {
	m, err := s.KeyspaceForRead(ctx, false)
	if err == nil && m.DowngradeTargetVersion() == "" {
		err = rpctypes.ErrGRPCNoInflightDowngrade
	}
	if err == nil {
		err = s.setDowngrade(ctx, &pb.DowngradeInfo{})
	}
	if err != nil {
		s.member.Logger.Warn("failed to cancel downgrade", "error", err)
	}
}

// parseMinorVersion parses a version with or without a patch number and drops the patch number.
func parseMinorVersion(text string) (*semver.Version, error) {
	v, err := semver.NewVersion(text)
	if err != nil {
		v, err = semver.NewVersion(text + ".0")
	}
	if err != nil {
		return nil, err
	}
	return &semver.Version{Major: v.Major, Minor: v.Minor}, nil
}
