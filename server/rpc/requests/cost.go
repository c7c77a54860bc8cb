package requests

import pb "go.etcd.io/etcd/api/v3/etcdserverpb"

// keyOverheadBytes is etcd's estimate of the storage overhead of a key.
const keyOverheadBytes = 256

// PutQuotaCostBytes returns the quota that a put needs, in bytes.
func PutQuotaCostBytes(r *pb.PutRequest) int { return keyOverheadBytes + len(r.Key) + len(r.Value) }

// TxnQuotaCostBytes returns the quota that the more expensive branch needs, which is 0 if there are no puts.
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
