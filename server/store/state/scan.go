package state

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/store/mvcc"
)

// ScannedKeys estimates how many keys a transaction will look at in the ranges that it compares
// and lists. It counts only the branch with more keys.
func (k *Keyspace) ScannedKeys(t *pb.TxnRequest) int64 {
	return k.scannedByCompares(t.Compare) + max(k.scannedByOps(t.Success), k.scannedByOps(t.Failure))
}

func (k *Keyspace) scannedByCompares(compares []*pb.Compare) (n int64) {
	for _, c := range compares {
		n += k.countRange(c.Key, c.RangeEnd)
	}
	return n
}

func (k *Keyspace) scannedByOps(ops []*pb.RequestOp) (n int64) {
	for _, op := range ops {
		if inner := op.GetRequestTxn(); inner != nil {
			n += k.ScannedKeys(inner)
		}
		r := op.GetRequestRange()
		if r == nil || r.CountOnly && r.Revision <= 0 { // the index knows the newest count
			continue
		}
		keys := k.countRange(r.Key, r.RangeEnd)
		if limit := readLimit(r); limit > 0 && r.Revision <= 0 {
			keys = min(keys, limit)
		}
		n += keys
	}
	return n
}

// countRange counts the keys of a range. A single key counts as none.
func (k *Keyspace) countRange(key, end []byte) int64 {
	if len(end) == 0 {
		return 0
	}
	r, err := k.kv.Range(key, end, mvcc.RangeOptions{CountOnly: true})
	if err != nil { // the newest revision can always be counted
		return 0
	}
	return r.Count
}
