package requests

import pb "go.etcd.io/etcd/api/v3/etcdserverpb"

// keyOverheadBytes is etcd's estimate of the storage overhead of a key.
const keyOverheadBytes = 256

// PutQuotaCostBytes returns how many bytes of the storage quota a put needs.
func PutQuotaCostBytes(r *pb.PutRequest) int { return keyOverheadBytes + len(r.Key) + len(r.Value) }

// TxnQuotaCostBytes returns how many bytes of the storage quota a transaction needs. That is the cost of the
// puts in its more expensive branch, or 0 if it has no puts.
func TxnQuotaCostBytes(r *pb.TxnRequest) int {
	return max(opsQuotaCostBytes(r.Success), opsQuotaCostBytes(r.Failure))
}

func opsQuotaCostBytes(ops []*pb.RequestOp) int {
	n := 0
	for _, op := range ops {
		switch o := op.Request.(type) {
		case *pb.RequestOp_RequestPut:
			n += PutQuotaCostBytes(o.RequestPut)
		case *pb.RequestOp_RequestTxn:
			n += TxnQuotaCostBytes(o.RequestTxn)
		}
	}
	return n
}
