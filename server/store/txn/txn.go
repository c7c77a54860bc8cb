package txn

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/store/mvcc"
)

// CheckRevision says whether a range inside a transaction can be read.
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

// IsReadOnly tells whether a transaction has only ranges, so that ReadTxn can answer it
// without a proposal. As in etcd, a transaction with a nested one counts as writing,
// even if both only read: it is refused while there is a CORRUPT alarm.
func IsReadOnly(t *pb.TxnRequest) bool {
	return rangesOnly(t.Success) && rangesOnly(t.Failure)
}

func rangesOnly(ops []*pb.RequestOp) bool {
	for _, op := range ops {
		if op.GetRequestRange() == nil {
			return false
		}
	}
	return true
}

// HasPut tells whether any branch puts, whichever will be taken.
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

// NewResponse makes a response whose header has no revision yet. The response of a
// nested transaction never gets one, as in etcd.
func NewResponse(b *Branch) *pb.TxnResponse {
	return &pb.TxnResponse{
		Header:    &pb.ResponseHeader{},
		Succeeded: b.Succeeded,
		Responses: make([]*pb.ResponseOp, len(b.Ops)),
	}
}

func RangeOp(r *pb.RangeResponse) *pb.ResponseOp {
	return &pb.ResponseOp{Response: &pb.ResponseOp_ResponseRange{ResponseRange: r}}
}
