package rpcerr

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/store/state"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestErrorTexts(t *testing.T) {
	for _, e := range grpcErrorTranslations {
		got := ToGRPC(fmt.Errorf("somewhere: %w", e.internalErr))
		if status.Code(got) == codes.OK || status.Convert(got).Message() != status.Convert(e.grpcErr).Message() {
			t.Errorf("%v became %v", e.internalErr, got)
		}
	}
	both := fmt.Errorf("%w: %w", raftgroup.ErrTimeout, raftgroup.ErrNoLeader)
	if got := ToGRPC(both); !errors.Is(got, rpctypes.ErrGRPCTimeoutDueToLeaderFail) {
		t.Errorf("timeout without leader: %v", got)
	}
	if got := ToGRPC(fmt.Errorf("x: %w", context.DeadlineExceeded)); status.Code(got) != codes.DeadlineExceeded {
		t.Errorf("deadline: %v", got)
	}
	if got := ToGRPC(errors.New("odd")); status.Code(got) != codes.Unknown {
		t.Errorf("unknown: %v", got)
	}
}

func TestLowFeatureLevelIsAFailedPrecondition(t *testing.T) {
	err := fmt.Errorf("restoring a keyspace in place requires feature level 6: %w", state.ErrFeatureLevelTooLow)
	if got := status.Convert(ToGRPC(err)); got.Code() != codes.FailedPrecondition || got.Message() != err.Error() {
		t.Errorf("got %v", got)
	}
}
