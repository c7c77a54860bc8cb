package admin

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/state"
)

const (
	// initialLevelTimeout is how long a request waits for a new cluster to raise its feature level, which the members
	// attempt every second.
	initialLevelTimeout      = 3 * time.Second
	initialLevelPollInterval = 20 * time.Millisecond
)

var errClusterForming = status.Error(codes.FailedPrecondition,
	"the cluster is new, and enables this feature once all of its members are running; start any that are missing, and retry")

// NeedsUpgrade reports whether the cluster reaches a feature level only if an administrator finishes an upgrade. A new
// or restored cluster raises its level by itself, so NeedsUpgrade waits for that, and returns a gRPC status error if
// it takes too long. b is the backend of the default keyspace.
func NeedsUpgrade(ctx context.Context, b Backend, level state.FeatureLevel) (bool, error) {
	isReached := func() bool { return b.Keyspace().FeatureLevel() >= level }
	if isReached() {
		return false, nil
	}
	if err := b.ReadBarrier(ctx); err != nil {
		return false, rpcerr.ToGRPC(err)
	}
	holdsBack := func(m state.MemberFeatureLevels) bool { return m.Err == nil && m.MaxAutoEnabledLevel < level }
	if !isReached() && slices.ContainsFunc(b.MemberFeatureLevels(ctx), holdsBack) {
		return true, nil
	}
	timeout := time.After(initialLevelTimeout)
	for !isReached() {
		select {
		case <-time.After(initialLevelPollInterval):
		case <-timeout:
			return false, errClusterForming
		case <-ctx.Done():
			return false, rpcerr.FromContext(ctx)
		}
	}
	return false, nil
}
