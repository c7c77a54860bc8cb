package rpc

import (
	"context"

	"metastore.io/metastore/server/rpc/requests"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/txn"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

const (
	// maxScannedKeys limits how many keys the range compares and range reads of a write transaction may
	// cover. Applying the transaction blocks all other commands, including those of other keyspaces. As in
	// etcd, the default keyspace has no such limit.
	maxScannedKeys = 100_000
	// rateLimitBytesPerScannedKey is what each scanned key adds to the size of a request for rate limiting (see
	// rateLimitCostBytes).
	rateLimitBytesPerScannedKey = 64
)

// checkScanLimit rejects a transaction that would block apply for too long. It must run before the proposal,
// because a committed transaction has to be applied.
func (s *Server) checkScanLimit(ctx context.Context, r *pb.TxnRequest) error {
	if s.tenantAPI == nil {
		return nil
	}
	k := s.backend.Keyspace()
	n := k.EstimateScannedKeys(r)
	if n <= maxScannedKeys {
		return nil
	}
	if err := suspendIfInline(ctx); err != nil { // the permission check visits every key of a lease
		return err
	}
	identity, err := s.identifyCaller(ctx)
	if err != nil {
		return rpcerr.ToGRPC(err)
	}
	if k.Auth().CheckTxn(identity, r, newLeaseKeysLookup(k)) != nil {
		return nil // apply will deny the request, and the caller must learn nothing about the keys
	}
	return status.Errorf(codes.InvalidArgument, "etcdserver: the ranges of a write transaction may cover at most %d keys, but these cover %d", maxScannedKeys, n)
}

// rateLimitCostBytes returns the size of a request as the keyspace's rate limiter counts it (see
// access.Policy.ReserveRequestTokens).
func (s *Server) rateLimitCostBytes(r proto.Message) int {
	n := proto.Size(r)
	switch t := r.(type) {
	case *pb.TxnRequest:
		if !txn.IsReadOnly(t) && requests.CheckTxn(t, s.opts.MaxTxnOps) == nil {
			n += rateLimitBytesPerScannedKey * int(s.backend.Keyspace().EstimateScannedKeys(t))
		}
	case *pb.AuthUserAddRequest, *pb.AuthUserDeleteRequest, *pb.AuthUserChangePasswordRequest,
		*pb.AuthUserGrantRoleRequest, *pb.AuthUserRevokeRoleRequest, *pb.AuthRoleAddRequest, *pb.AuthRoleDeleteRequest,
		*pb.AuthRoleGrantPermissionRequest, *pb.AuthRoleRevokePermissionRequest:
		n += s.backend.Keyspace().Auth().SizeBytes() // an auth change copies all users and roles
	}
	return n
}
