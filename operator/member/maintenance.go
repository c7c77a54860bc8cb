package member

import (
	"context"
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	grpcstatus "google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/prototext"
)

// parseAlarms extracts the alarms from the errors in a member's status.
func parseAlarms(texts []string) []Alarm {
	var out []Alarm
	for _, text := range texts {
		var a pb.AlarmMember
		if err := prototext.Unmarshal([]byte(text), &a); err == nil && a.Alarm != pb.AlarmType_NONE {
			out = append(out, Alarm{Type: a.Alarm.String(), MemberID: ID(a.MemberID)})
		}
	}
	return out
}

// isFullyCompacted reports whether all history before the current revision is compacted. It returns false
// without asking the member unless a NOSPACE alarm is active. It also returns false if the response is
// inconclusive, because an unnecessary compaction is harmless.
func isFullyCompacted(ctx context.Context, c *clientv3.Client, s Status) bool {
	if !slices.ContainsFunc(s.Alarms, func(a Alarm) bool { return a.Type == AlarmNoSpace }) || s.Revision < 2 {
		return false
	}
	_, err := c.Get(ctx, "\x00", clientv3.WithRev(s.Revision-1), clientv3.WithSerializable(), clientv3.WithCountOnly())
	return errors.Is(err, rpctypes.ErrCompacted)
}

// timedOutAfterReachingMember reports whether err is a timeout of a request that did reach the member. The
// member then continues the operation in the background.
func timedOutAfterReachingMember(ctx context.Context, c *clientv3.Client, err error) bool {
	timedOut := errors.Is(err, context.DeadlineExceeded) || grpcstatus.Code(err) == codes.DeadlineExceeded
	if !timedOut {
		return false
	}
	// The gRPC deadline is propagated to the member, which may return DeadlineExceeded before ctx expires
	// here. Such a response proves that the request reached the member, whatever the connection state is.
	responded := ctx.Err() == nil
	return responded || c.ActiveConnection().GetState() == connectivity.Ready
}

// Compact implements Client. It waits for the physical compaction, for at most AdminRequestTimeout.
func (e *EtcdClient) Compact(ctx context.Context, endpoints []string, revision int64) error {
	err := e.runAdminRequest(ctx, endpoints, func(ctx context.Context, c *clientv3.Client) error {
		_, err := c.Compact(ctx, revision, clientv3.WithCompactPhysical())
		if timedOutAfterReachingMember(ctx, c, err) || errors.Is(err, rpctypes.ErrCompacted) {
			return nil
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("compact to revision %d: %w", revision, err)
	}
	return nil
}

// Defragment implements Client. It calls the RPC on the existing connection, because clientv3's own method
// would dial another one.
func (e *EtcdClient) Defragment(ctx context.Context, endpoint string) error {
	err := e.runAdminRequest(ctx, []string{endpoint}, func(ctx context.Context, c *clientv3.Client) error {
		_, err := pb.NewMaintenanceClient(c.ActiveConnection()).Defragment(ctx, &pb.DefragmentRequest{})
		err = clientv3.ContextError(ctx, err)
		switch {
		case timedOutAfterReachingMember(ctx, c, err):
			return nil
		case grpcstatus.Code(err) == codes.ResourceExhausted:
			// MetaStore returns this code for a full volume; etcd never returns it for Defragment.
			return fmt.Errorf("%w: %s", ErrVolumeFull, grpcstatus.Convert(err).Message())
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("defragment %s: %w", endpoint, err)
	}
	return nil
}

// DisarmAlarm implements Client.
func (e *EtcdClient) DisarmAlarm(ctx context.Context, endpoints []string, a Alarm) error {
	err := e.runAdminRequest(ctx, endpoints, func(ctx context.Context, c *clientv3.Client) error {
		_, err := c.AlarmDisarm(ctx, &clientv3.AlarmMember{MemberID: uint64(a.MemberID), Alarm: pb.AlarmType(pb.AlarmType_value[a.Type])})
		return err
	})
	if err != nil {
		return fmt.Errorf("disarm %s of member %x: %w", a.Type, uint64(a.MemberID), err)
	}
	return nil
}
