package rpcerr

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"metastore.io/metastore/server/raft/raftgroup"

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
