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
	// maxScannedKeys is how many keys a transaction that writes may compare and list in ranges. All
	// other commands wait meanwhile, also those of other keyspaces. The default keyspace has no such
	// limit, as etcd.
	maxScannedKeys = 100_000
	// scannedKeyBytes is by how much each of these keys adds to the size of the request, see
	// requestBytes.
	scannedKeyBytes = 64
)

// checkScanned refuses a transaction that would hold up others for long. Once the transaction is in the
// log, it is too late.
func (s *Server) checkScanned(ctx context.Context, r *pb.TxnRequest) error {
	if s.keyspace == nil {
		return nil
	}
	k := s.b.Keyspace()
	n := k.ScannedKeys(r)
	if n <= maxScannedKeys {
		return nil
	}
	if err := mustStop(ctx); err != nil { // a lease may have many keys to check
		return err
	}
	by, err := s.identify(ctx)
	if err != nil {
		return rpcerr.ToGRPC(err)
	}
	if k.Auth().CheckTxn(by, r, leaseKeys(k)) != nil {
		return nil // it will be refused, and the caller learns nothing about the keys
	}
	return status.Errorf(codes.InvalidArgument, "etcdserver: a transaction that writes may compare and list %d keys in ranges, but these have %d", maxScannedKeys, n)
}

// requestBytes is the size of a request for the limits of its keyspace, see access.Rules.Take.
func (s *Server) requestBytes(r proto.Message) int {
	n := proto.Size(r)
	switch t := r.(type) {
	case *pb.TxnRequest:
		if !txn.IsReadOnly(t) && requests.CheckTxn(t, s.o.MaxTxnOps) == nil {
			n += scannedKeyBytes * int(s.b.Keyspace().ScannedKeys(t))
		}
	case *pb.AuthUserAddRequest, *pb.AuthUserDeleteRequest, *pb.AuthUserChangePasswordRequest,
		*pb.AuthUserGrantRoleRequest, *pb.AuthUserRevokeRoleRequest, *pb.AuthRoleAddRequest, *pb.AuthRoleDeleteRequest,
		*pb.AuthRoleGrantPermissionRequest, *pb.AuthRoleRevokePermissionRequest:
		n += s.b.Keyspace().Auth().SizeBytes() // a change copies them all
	}
	return n
}
