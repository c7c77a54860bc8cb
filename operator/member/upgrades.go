package member

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc"

	"metastore.io/metastore/server/rpc/metastorepb"
)

// firstFeatureLevel is the feature level of the first release, which does not implement the Upgrades gRPC
// service.
const firstFeatureLevel = 1

// UpgradeAdmin reads and raises the feature level of a cluster. Its requests need cluster administrator
// permissions.
type UpgradeAdmin interface {
	// FeatureLevels returns the cluster's feature level and the newest one that its members support. It fails
	// unless every member responds.
	FeatureLevels(ctx context.Context, endpoints []string) (FeatureLevels, error)
	// FinishUpgrade raises the cluster to the newest feature level of its members, and returns that
	// level. It is idempotent, and cannot be undone.
	FinishUpgrade(ctx context.Context, endpoints []string) (uint32, error)
}

// FeatureLevels holds a cluster's current feature level and the highest one that its members support. Like
// etcd's cluster version, the feature level determines which features are enabled.
type FeatureLevels struct {
	// ClusterLevel is the feature level that the cluster runs at, and MaxSupportedLevel the newest level that
	// any member supports.
	ClusterLevel, MaxSupportedLevel uint32
}

// FeatureLevels implements UpgradeAdmin.
func (e *EtcdClient) FeatureLevels(ctx context.Context, endpoints []string) (FeatureLevels, error) {
	var r *metastorepb.UpgradeStatusResponse
	err := e.callAsAdmin(ctx, endpoints, func(ctx context.Context, c grpc.ClientConnInterface) (err error) {
		r, err = metastorepb.NewUpgradesClient(c).Status(ctx, &metastorepb.UpgradeStatusRequest{})
		return err
	})
	if errors.Is(err, ErrKeyspacesUnsupported) { // callAsAdmin returns this error for any unimplemented service, here the Upgrades service
		return FeatureLevels{ClusterLevel: firstFeatureLevel, MaxSupportedLevel: firstFeatureLevel}, nil
	}
	if err != nil {
		return FeatureLevels{}, fmt.Errorf("get the feature level: %w", err)
	}
	for _, m := range r.GetMembers() {
		if m.GetError() != "" {
			return FeatureLevels{}, fmt.Errorf("get the feature level of member %s: %s", m.GetName(), m.GetError())
		}
	}
	return FeatureLevels{ClusterLevel: r.GetLevel(), MaxSupportedLevel: r.GetNewestLevel()}, nil
}

// FinishUpgrade implements UpgradeAdmin.
func (e *EtcdClient) FinishUpgrade(ctx context.Context, endpoints []string) (uint32, error) {
	var level uint32
	err := e.callAsAdmin(ctx, endpoints, func(ctx context.Context, c grpc.ClientConnInterface) error {
		r, err := metastorepb.NewUpgradesClient(c).Finish(ctx, &metastorepb.UpgradeFinishRequest{})
		level = r.GetLevel()
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("finish the upgrade: %w", err)
	}
	return level, nil
}
