package requests

import (
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/mvcc"
)

// A put with ignore_value reuses the key's current value. The request is small, but every member writes the
// value again, so the value counts as if the request contained it.

// ReusesValues reports whether a request contains a put with ignore_value.
func KeepsValues(r proto.Message) bool {
	switch r := r.(type) {
	case *pb.PutRequest:
		return r.GetIgnoreValue()
	case *pb.TxnRequest:
		return slices.ContainsFunc(r.GetSuccess(), opKeepsValues) || slices.ContainsFunc(r.GetFailure(), opKeepsValues)
	}
	return false
}

func opKeepsValues(op *pb.RequestOp) bool {
	return KeepsValues(op.GetRequestPut()) || KeepsValues(op.GetRequestTxn())
}

// ReusedValues is the number and total size of the values that a request reuses.
type Kept struct{ Values, Bytes int }

// ReusedByTxn looks up the values that a transaction reuses, and returns the totals of the branch with more
// bytes.
func KeptByTxn(kv *mvcc.Store, r *pb.TxnRequest) (Kept, error) {
	success, err := keptByOps(kv, r.Success)
	if err != nil {
		return Kept{}, err
	}
	failure, err := keptByOps(kv, r.Failure)
	if failure.Bytes > success.Bytes {
		return failure, err
	}
	return success, err
}

func keptByOps(kv *mvcc.Store, ops []*pb.RequestOp) (sum Kept, err error) {
	for _, op := range ops {
		var n Kept
		if put := op.GetRequestPut(); put.GetIgnoreValue() {
			n, err = keptByPut(kv, put)
		} else if inner := op.GetRequestTxn(); inner != nil {
			n, err = KeptByTxn(kv, inner)
		}
		if err != nil {
			return Kept{}, err
		}
		sum.Values, sum.Bytes = sum.Values+n.Values, sum.Bytes+n.Bytes
	}
	return sum, nil
}

func keptByPut(kv *mvcc.Store, put *pb.PutRequest) (n Kept, err error) {
	r, err := kv.Range(put.Key, nil, mvcc.RangeOptions{})
	for _, pair := range r.KVs {
		n.Values, n.Bytes = 1, len(pair.Value)
	}
	return n, err
}
