package requests

import pb "go.etcd.io/etcd/api/v3/etcdserverpb"

// keyOverheadBytes is etcd's estimate of the storage overhead of a key.
const keyOverheadBytes = 256

// PutCost returns the quota that a put needs, in bytes.
func PutCost(r *pb.PutRequest) int { return keyOverheadBytes + len(r.Key) + len(r.Value) }

// TxnCost returns the quota that the more expensive branch needs, which is 0 if there are no puts.
func TxnCost(r *pb.TxnRequest) int { return max(opsCost(r.Success), opsCost(r.Failure)) }

func opsCost(ops []*pb.RequestOp) int {
	n := 0
	for _, op := range ops {
		switch o := op.Request.(type) {
		case *pb.RequestOp_RequestPut:
			n += PutCost(o.RequestPut)
		case *pb.RequestOp_RequestTxn:
			n += TxnCost(o.RequestTxn)
		}
	}
	return n
}
