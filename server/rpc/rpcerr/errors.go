// Package rpcerr translates errors of the store and of Raft into gRPC status errors.
//
// etcd clients recognize errors by their text, so wherever etcd has an equivalent error, the
// translation returns exactly that one.
package rpcerr

import (
	"context"
	"errors"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// grpcErrorTranslations maps internal errors to the errors that clients receive. The first match wins.
var grpcErrorTranslations = []struct{ internalErr, grpcErr error }{
	{state.ErrKeyNotFound, rpctypes.ErrGRPCKeyNotFound},
	{state.ErrNoSpace, rpctypes.ErrGRPCNoSpace},
	{state.ErrCorrupt, rpctypes.ErrGRPCCorrupt},
	// Replicas recognize a fenced source by the text of this error.
	{state.ErrFenced, status.Error(codes.FailedPrecondition, state.ErrFenced.Error())},
	{state.ErrReplica, status.Error(codes.FailedPrecondition, state.ErrReplica.Error())},
	{state.ErrFirstLoad, status.Error(codes.Unavailable, state.ErrFirstLoad.Error())},
	{mvcc.ErrRetired, status.Error(codes.Unavailable, mvcc.ErrRetired.Error())},
	{engine.ErrClosed, status.Error(codes.Unavailable, "the member is stopping, or has replaced its data with a Raft snapshot; retry")},
	{mvcc.ErrCompacted, rpctypes.ErrGRPCCompacted},
	{mvcc.ErrFutureRev, rpctypes.ErrGRPCFutureRev},

	{auth.ErrRootUserNotExist, rpctypes.ErrGRPCRootUserNotExist},
	{auth.ErrRootRoleNotExist, rpctypes.ErrGRPCRootRoleNotExist},
	{auth.ErrUserAlreadyExist, rpctypes.ErrGRPCUserAlreadyExist},
	{auth.ErrUserEmpty, rpctypes.ErrGRPCUserEmpty},
	{auth.ErrUserNotFound, rpctypes.ErrGRPCUserNotFound},
	{auth.ErrRoleAlreadyExist, rpctypes.ErrGRPCRoleAlreadyExist},
	{auth.ErrRoleNotFound, rpctypes.ErrGRPCRoleNotFound},
	{auth.ErrRoleEmpty, rpctypes.ErrGRPCRoleEmpty},
	{auth.ErrAuthFailed, rpctypes.ErrGRPCAuthFailed},
	{auth.ErrPermissionNotGiven, rpctypes.ErrGRPCPermissionNotGiven},
	{auth.ErrPermissionDenied, rpctypes.ErrGRPCPermissionDenied},
	{auth.ErrRoleNotGranted, rpctypes.ErrGRPCRoleNotGranted},
	{auth.ErrPermissionNotGranted, rpctypes.ErrGRPCPermissionNotGranted},
	{auth.ErrNotEnabled, rpctypes.ErrGRPCAuthNotEnabled},
	{auth.ErrInvalidToken, rpctypes.ErrGRPCInvalidAuthToken},
	{auth.ErrInvalidAuthMgmt, rpctypes.ErrGRPCInvalidAuthMgmt},
	{auth.ErrOldAuthRevision, rpctypes.ErrGRPCAuthOldRevision},

	{lease.ErrNotFound, rpctypes.ErrGRPCLeaseNotFound},
	{lease.ErrExists, rpctypes.ErrGRPCLeaseExist},
	{lease.ErrTTLTooLarge, rpctypes.ErrGRPCLeaseTTLTooLarge},
	{lease.ErrNotPrimary, rpctypes.ErrGRPCLeaderChanged},

	{state.ErrMemberIDExists, rpctypes.ErrGRPCMemberExist},
	{state.ErrMemberIDRemoved, rpctypes.ErrGRPCMemberNotFound},
	{state.ErrMemberNotFound, rpctypes.ErrGRPCMemberNotFound},
	{state.ErrPeerURLExists, rpctypes.ErrGRPCPeerURLExist},
	{state.ErrNotLearner, rpctypes.ErrGRPCMemberNotLearner},
	{state.ErrTooManyLearners, rpctypes.ErrGRPCTooManyLearners},
	{state.ErrLastVoter, rpctypes.ErrGRPCMemberNotEnoughStarted},
	{raftgroup.ErrNotEnoughStartedMembers, rpctypes.ErrGRPCMemberNotEnoughStarted},
	{raftgroup.ErrLearnerNotReady, rpctypes.ErrGRPCLearnerNotReady},
	{raftgroup.ErrUnhealthyCluster, rpctypes.ErrGRPCUnhealthy},
	{raftgroup.ErrBadTransferee, rpctypes.ErrGRPCBadLeaderTransferee},
	{raftgroup.ErrLeaderTransferTimeout, status.Error(codes.Unknown, "etcdserver: request timed out, leader transfer took too long")},

	{raftgroup.ErrTooManyRequests, rpctypes.ErrGRPCRequestTooManyRequests},
	{raftgroup.ErrStopped, rpctypes.ErrGRPCStopped},
	// ErrConnectionLost also matches ErrTimeout, so it must come first.
	{raftgroup.ErrConnectionLost, rpctypes.ErrGRPCTimeoutDueToConnectionLost},
	{raftgroup.ErrTimeout, rpctypes.ErrGRPCTimeout},
	{raftgroup.ErrNoLeader, rpctypes.ErrGRPCNoLeader},
}

// ToGRPC translates an internal error into the gRPC status error that clients expect. A wrapped status error
// is passed through, and an unrecognized error becomes codes.Unknown.
func ToGRPC(err error) error {
	var wire interface{ GRPCStatus() *status.Status }
	switch {
	case errors.As(err, &wire):
		return wire.GRPCStatus().Err()
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return status.FromContextError(err).Err()
	case errors.Is(err, raftgroup.ErrTimeout) && errors.Is(err, raftgroup.ErrNoLeader):
		return rpctypes.ErrGRPCTimeoutDueToLeaderFail
	case errors.Is(err, state.ErrNoDefragmentSpace), errors.Is(err, state.ErrResponseUnavailable),
		errors.Is(err, state.ErrNoSpaceForKeyspaceCopy):
		return status.Error(codes.ResourceExhausted, err.Error())
	case errors.Is(err, state.ErrKeyspaceNotFound):
		return status.Error(codes.NotFound, state.ErrKeyspaceNotFound.Error())
	case errors.Is(err, state.ErrKeyspaceExists):
		return status.Error(codes.AlreadyExists, state.ErrKeyspaceExists.Error())
	case errors.Is(err, state.ErrNotDefaultKeyspace):
		return status.Error(codes.PermissionDenied, err.Error())
	case errors.Is(err, state.ErrFeatureLevelTooLow), errors.Is(err, state.ErrMembersNotUpgraded),
		errors.Is(err, state.ErrKeyspaceMoving), errors.Is(err, state.ErrTooManyGroups):
		return status.Error(codes.FailedPrecondition, err.Error())
	case errors.Is(err, state.ErrMalformedCommand), errors.Is(err, state.ErrInvalidKeyspaceName), errors.Is(err, state.ErrGroupNotFound):
		return status.Error(codes.InvalidArgument, err.Error())
	}
	for _, e := range grpcErrorTranslations {
		if errors.Is(err, e.internalErr) {
			return e.grpcErr
		}
	}
	return status.Error(codes.Unknown, err.Error())
}

// FromContext returns the status error for an RPC whose context is done. If the server canceled the context
// with a status error as the cause, FromContext returns that cause.
func FromContext(ctx context.Context) error {
	cause := context.Cause(ctx)
	if _, ok := status.FromError(cause); ok && !errors.Is(cause, context.Canceled) {
		return cause
	}
	return ToGRPC(ctx.Err())
}
