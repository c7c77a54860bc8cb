package txn

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/store/mvcc"
)

// CheckRevision returns an error if a range in a transaction asks for a future or compacted revision.
func CheckRevision(rev, current, compacted int64) error {
	switch {
	case rev == 0:
		return nil
	case rev > current:
		return mvcc.ErrFutureRev
	case rev < compacted:
		return mvcc.ErrCompacted
	}
	return nil
}

// IsSerializable reports whether a read-only transaction may be served without a linearizable read: it
// must contain at least one range, and all its ranges must be serializable. Compares have no serializable
// flag, so a transaction with only compares is linearizable.
func IsSerializable(r *pb.TxnRequest) bool {
	for _, ops := range [][]*pb.RequestOp{r.Success, r.Failure} {
		for _, op := range ops {
			if !op.GetRequestRange().GetSerializable() {
				return false
			}
		}
	}
	return len(r.Success)+len(r.Failure) > 0
}

// IsReadOnly reports whether a transaction contains only range requests, so that it can be served without a
// Raft proposal. As in etcd, a transaction that contains a nested one always counts as a write, and is
// therefore rejected during a CORRUPT alarm.
func IsReadOnly(t *pb.TxnRequest) bool {
	return containsOnlyRanges(t.Success) && containsOnlyRanges(t.Failure)
}

func containsOnlyRanges(ops []*pb.RequestOp) bool {
	for _, op := range ops {
		if op.GetRequestRange() == nil {
			return false
		}
	}
	return true
}

// HasPut reports whether either branch contains a put, including in nested transactions.
func HasPut(t *pb.TxnRequest) bool {
	for _, ops := range [][]*pb.RequestOp{t.Success, t.Failure} {
		for _, op := range ops {
			if op.GetRequestPut() != nil {
				return true
			}
			if inner := op.GetRequestTxn(); inner != nil && HasPut(inner) {
				return true
			}
		}
	}
	return false
}

// NewResponse returns an empty TxnResponse for a branch. It leaves the header's revision unset, because in
// etcd only the outermost transaction's response has one.
func NewResponse(b *Branch) *pb.TxnResponse {
	return &pb.TxnResponse{
		Header:    &pb.ResponseHeader{},
		Succeeded: b.ComparesSucceeded,
		Responses: make([]*pb.ResponseOp, len(b.Ops)),
	}
}

func NewRangeResponseOp(r *pb.RangeResponse) *pb.ResponseOp {
	return &pb.ResponseOp{Response: &pb.ResponseOp_ResponseRange{ResponseRange: r}}
}
