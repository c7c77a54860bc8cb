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
	// rateLimitBytesPerScannedKey is how many bytes the rate limiter adds to the size of a write transaction
	// for each key that the transaction scans.
	rateLimitBytesPerScannedKey = 64
)

// checkScanLimit rejects a tenant's write transaction that scans so many keys that it would hold up the apply
// loop. The check must run before the proposal, because a committed transaction has to be applied.
func (s *Server) checkScanLimit(ctx context.Context, r *pb.TxnRequest) error {
	if s.tenantAPI == nil {
		return nil
	}
	k := s.backend.Keyspace()
	n := k.EstimateScannedKeys(r)
	if n <= maxScannedKeys {
		return nil
	}
	// The permission check visits every key of a lease, which is too slow for the goroutine that reads the
	// connection.
	if err := suspendIfInline(ctx); err != nil {
		return err
	}
	identity, err := s.identifyCaller(ctx)
	if err != nil {
		return rpcerr.ToGRPC(err)
	}
	if k.Auth().CheckTxn(identity, r, newLeaseKeysLookup(k)) != nil {
		return nil // skip this check: apply will deny the request, and failing here would reveal the key count to an unauthorized caller
	}
	return status.Errorf(codes.InvalidArgument,
		"etcdserver: the ranges of a write transaction may cover at most %d keys, but these cover %d", maxScannedKeys, n)
}

// rateLimitCostBytes returns the number of bytes that the keyspace's rate limiter charges for a request (see
// access.Policy.ReserveRequestTokens).
func (s *Server) rateLimitCostBytes(r proto.Message) int {
	n := proto.Size(r)
	if t, ok := r.(*pb.TxnRequest); ok && !txn.IsReadOnly(t) && requests.CheckTxn(t, s.opts.MaxTxnOps) == nil {
		n += rateLimitBytesPerScannedKey * int(s.backend.Keyspace().EstimateScannedKeys(t))
	}
	return n
}
