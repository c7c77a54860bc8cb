// Package requests validates client requests and computes their quota cost.
//
// Package service calls it before serving or proposing a request. The functions have no side effects, and their
// errors use etcd's texts and can be returned to clients as they are.
package requests

import (
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// CheckRange validates a RangeRequest.
func CheckRange(r *pb.RangeRequest) error {
	if len(r.Key) == 0 {
		return rpctypes.ErrGRPCEmptyKey
	}
	_, order := pb.RangeRequest_SortOrder_name[int32(r.SortOrder)]
	_, target := pb.RangeRequest_SortTarget_name[int32(r.SortTarget)]
	if !order || !target {
		return rpctypes.ErrGRPCInvalidSortOption
	}
	return nil
}

// CheckRangeStream validates the request of a RangeStream RPC, which supports only ascending key order and no
// revision filters.
func CheckRangeStream(r *pb.RangeRequest) error {
	if err := CheckRange(r); err != nil {
		return err
	}
	ascendsByKey := r.SortTarget == pb.RangeRequest_KEY && r.SortOrder == pb.RangeRequest_ASCEND
	ordered := r.SortOrder == pb.RangeRequest_NONE || ascendsByKey
	switch {
	case !ordered:
		return status.Error(codes.Unimplemented, "RangeStream does not support custom sort orders")
	case r.MinModRevision != 0 || r.MaxModRevision != 0 || r.MinCreateRevision != 0 || r.MaxCreateRevision != 0:
		return status.Error(codes.Unimplemented, "RangeStream does not support revision filters")
	}
	return nil
}

// CheckPut validates a PutRequest.
func CheckPut(r *pb.PutRequest) error {
	switch {
	case len(r.Key) == 0:
		return rpctypes.ErrGRPCEmptyKey
	case r.IgnoreValue && len(r.Value) != 0:
		return rpctypes.ErrGRPCValueProvided
	case r.IgnoreLease && r.Lease != 0:
		return rpctypes.ErrGRPCLeaseProvided
	}
	return nil
}

// CheckDeleteRange validates a DeleteRangeRequest.
func CheckDeleteRange(r *pb.DeleteRangeRequest) error {
	if len(r.Key) == 0 {
		return rpctypes.ErrGRPCEmptyKey
	}
	return nil
}

// maxUserOrRoleNameBytes limits the length of user and role names. In a snapshot, the name is a bbolt key, and etcd
// crashes on a longer key.
const maxUserOrRoleNameBytes = 32 << 10

// CheckUserOrRoleName validates the name of a new user or role.
func CheckUserOrRoleName(name string) error {
	if len(name) > maxUserOrRoleNameBytes {
		return status.Errorf(codes.InvalidArgument, "etcdserver: name is longer than %d bytes", maxUserOrRoleNameBytes)
	}
	return nil
}

// CheckAlarm rejects an unknown alarm action, which would make etcd panic.
func CheckAlarm(r *pb.AlarmRequest) error {
	if _, ok := pb.AlarmRequest_AlarmAction_name[int32(r.Action)]; !ok {
		return status.Errorf(codes.InvalidArgument, "etcdserver: unknown alarm action %v", r.Action)
	}
	return nil
}

// CheckTxn validates a transaction. Its compare, success and failure lists may each have at most maxOps
// entries. For nested transactions, the limit is reduced by the length of the longest of these lists.
func CheckTxn(r *pb.TxnRequest, maxOps int) error {
	longest := max(len(r.Compare), len(r.Success), len(r.Failure))
	if longest > maxOps {
		return rpctypes.ErrGRPCTooManyOps
	}
	for _, c := range r.Compare {
		if len(c.Key) == 0 {
			return rpctypes.ErrGRPCEmptyKey
		}
	}
	for _, ops := range [][]*pb.RequestOp{r.Success, r.Failure} {
		for _, op := range ops {
			if err := checkTxnOp(op, maxOps-longest); err != nil {
				return err
			}
		}
	}
	return nil
}

func checkTxnOp(op *pb.RequestOp, maxOps int) error {
	switch o := op.Request.(type) {
	case *pb.RequestOp_RequestRange:
		return CheckRange(o.RequestRange)
	case *pb.RequestOp_RequestPut:
		return CheckPut(o.RequestPut)
	case *pb.RequestOp_RequestDeleteRange:
		return CheckDeleteRange(o.RequestDeleteRange)
	case *pb.RequestOp_RequestTxn:
		return CheckTxn(o.RequestTxn, maxOps)
	}
	return rpctypes.ErrGRPCKeyNotFound // etcd returns this error for an empty operation
}
