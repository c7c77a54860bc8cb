package service

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/rpc/call"
	"metastore.io/metastore/server/rpc/rpcerr"
)

// checkScanLimit rejects a write transaction that scans so many keys that it would hold up the apply
// loop. The check must run before the proposal, because a committed transaction has to be applied.
func (s *Keyspace) checkScanLimit(ctx context.Context, r *pb.TxnRequest) error {
	limit := s.limits.MaxScannedKeys()
	if limit < 0 {
		return nil
	}
	k := s.backend.Keyspace()
	n := k.EstimateScannedKeys(r)
	if n <= limit {
		return nil
	}
	// The permission check visits every key of a lease, which is too slow for the goroutine that reads the
	// connection.
	if err := call.SuspendIfInline(ctx); err != nil {
		return err
	}
	identity, err := s.authorizer.IdentifyCaller(ctx)
	if err != nil {
		return rpcerr.ToGRPC(err)
	}
	if k.Auth().CheckTxn(identity, r, newLeaseKeysLookup(k)) != nil {
		return nil // skip this check: apply will deny the request, and failing here would reveal the key count to an unauthorized caller
	}
	return status.Errorf(codes.InvalidArgument,
		"etcdserver: the ranges of a write transaction may cover at most %d keys, but these cover %d", limit, n)
}
