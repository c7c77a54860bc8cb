package requests

import (
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/mvcc"
)

// A put with ignore_value reuses the key's current value. The request is small, but every member writes the
// value again, so the value counts as if the request contained it.

// HasPutWithIgnoreValue reports whether a request contains a put with ignore_value.
func HasPutWithIgnoreValue(r proto.Message) bool {
	switch r := r.(type) {
	case *pb.PutRequest:
		return r.GetIgnoreValue()
	case *pb.TxnRequest:
		return slices.ContainsFunc(r.GetSuccess(), opHasPutWithIgnoreValue) || slices.ContainsFunc(r.GetFailure(), opHasPutWithIgnoreValue)
	}
	return false
}

func opHasPutWithIgnoreValue(op *pb.RequestOp) bool {
	return HasPutWithIgnoreValue(op.GetRequestPut()) || HasPutWithIgnoreValue(op.GetRequestTxn())
}

// ReusedValueTotals is the number and total size of the stored values that a request writes again because its
// puts set ignore_value.
type ReusedValueTotals struct{ Count, Bytes int }

// SumReusedValuesInTxn returns the number and total size of the stored values that a transaction would write
// again because its puts set ignore_value. Of the success and failure branches, it counts the one that writes
// more bytes.
func SumReusedValuesInTxn(kv *mvcc.Store, r *pb.TxnRequest) (ReusedValueTotals, error) {
	success, err := sumReusedValuesInOps(kv, r.Success)
	if err != nil {
		return ReusedValueTotals{}, err
	}
	failure, err := sumReusedValuesInOps(kv, r.Failure)
	if failure.Bytes > success.Bytes {
		return failure, err
	}
	return success, err
}

func sumReusedValuesInOps(kv *mvcc.Store, ops []*pb.RequestOp) (sum ReusedValueTotals, err error) {
	for _, op := range ops {
		var n ReusedValueTotals
		if put := op.GetRequestPut(); put.GetIgnoreValue() {
			n, err = sumReusedValuesInPut(kv, put)
		} else if inner := op.GetRequestTxn(); inner != nil {
			n, err = SumReusedValuesInTxn(kv, inner)
		}
		if err != nil {
			return ReusedValueTotals{}, err
		}
		sum.Count += n.Count
		sum.Bytes += n.Bytes
	}
	return sum, nil
}

func sumReusedValuesInPut(kv *mvcc.Store, put *pb.PutRequest) (n ReusedValueTotals, err error) {
	r, err := kv.Range(put.Key, nil, mvcc.RangeOptions{})
	for _, pair := range r.KVs {
		n.Count = 1
		n.Bytes = len(pair.Value)
	}
	return n, err
}
