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
func ReusesValues(r proto.Message) bool {
	switch r := r.(type) {
	case *pb.PutRequest:
		return r.GetIgnoreValue()
	case *pb.TxnRequest:
		return slices.ContainsFunc(r.GetSuccess(), opReusesValues) || slices.ContainsFunc(r.GetFailure(), opReusesValues)
	}
	return false
}

func opReusesValues(op *pb.RequestOp) bool {
	return ReusesValues(op.GetRequestPut()) || ReusesValues(op.GetRequestTxn())
}

// ReusedValues is the number and total size of the values that a request reuses.
type ReusedValues struct{ Count, Bytes int }

// ReusedByTxn looks up the values that a transaction reuses, and returns the totals of the branch with more
// bytes.
func ReusedByTxn(kv *mvcc.Store, r *pb.TxnRequest) (ReusedValues, error) {
	success, err := reusedByOps(kv, r.Success)
	if err != nil {
		return ReusedValues{}, err
	}
	failure, err := reusedByOps(kv, r.Failure)
	if failure.Bytes > success.Bytes {
		return failure, err
	}
	return success, err
}

func reusedByOps(kv *mvcc.Store, ops []*pb.RequestOp) (sum ReusedValues, err error) {
	for _, op := range ops {
		var n ReusedValues
		if put := op.GetRequestPut(); put.GetIgnoreValue() {
			n, err = reusedByPut(kv, put)
		} else if inner := op.GetRequestTxn(); inner != nil {
			n, err = ReusedByTxn(kv, inner)
		}
		if err != nil {
			return ReusedValues{}, err
		}
		sum.Count, sum.Bytes = sum.Count+n.Count, sum.Bytes+n.Bytes
	}
	return sum, nil
}

func reusedByPut(kv *mvcc.Store, put *pb.PutRequest) (n ReusedValues, err error) {
	r, err := kv.Range(put.Key, nil, mvcc.RangeOptions{})
	for _, pair := range r.KVs {
		n.Count, n.Bytes = 1, len(pair.Value)
	}
	return n, err
}
