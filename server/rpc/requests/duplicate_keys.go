package requests

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/pkg/v3/adt"
)

// A transaction may not put a key twice, or both put and delete it. The result would depend on the order of
// the operations, which a revision does not record.
//
// These functions follow etcd's rules for which operations can conflict:
//
//   - All puts and deletes in a list conflict with each other, in any order, and with those of the
//     transactions nested in the list.
//   - The two branches of a nested transaction do not conflict, because only one of them runs.
//   - Of two nested transactions in the same list, a put in the first does not conflict with a delete in the
//     second.
//   - A delete without an upper bound conflicts with nothing.

// txnWriteSet holds the keys that a list of operations puts and deletes, including in nested transactions.
type txnWriteSet struct {
	putKeys       map[string]struct{}
	deletedRanges adt.IntervalTree
}

// allKeysInterval is the interval that covers every key.
var allKeysInterval = adt.NewStringAffineInterval("\x00", "")

// CheckDuplicateKeys rejects a transaction branch that puts a key twice, or both puts and deletes it.
func CheckDuplicateKeys(ops []*pb.RequestOp) error {
	// A single operation cannot conflict with itself, and most transactions have only one.
	isSingleOp := len(ops) == 1 && ops[0].GetRequestTxn() == nil
	if len(ops) == 0 || isSingleOp {
		return nil
	}
	_, err := buildWriteSet(ops)
	return err
}

func buildWriteSet(ops []*pb.RequestOp) (txnWriteSet, error) {
	t := txnWriteSet{putKeys: make(map[string]struct{}), deletedRanges: adt.NewIntervalTree()}
	for _, op := range ops {
		if d := op.GetRequestDeleteRange(); d != nil {
			t.deletedRanges.Insert(deletedKeyInterval(d), struct{}{})
		}
	}
	for _, op := range ops {
		if inner := op.GetRequestTxn(); inner != nil {
			if err := t.addTxn(inner); err != nil {
				return t, err
			}
		}
	}
	for _, op := range ops {
		if p := op.GetRequestPut(); p != nil {
			if err := t.addPut(string(p.Key), nil); err != nil {
				return t, err
			}
		}
	}
	return t, nil
}

func (t *txnWriteSet) addTxn(r *pb.TxnRequest) error {
	success, err := buildWriteSet(r.Success)
	if err != nil {
		return err
	}
	failure, err := buildWriteSet(r.Failure)
	if err != nil {
		return err
	}
	for key := range success.putKeys {
		if err := t.addPut(key, nil); err != nil {
			return err
		}
	}
	for key := range failure.putKeys {
		if err := t.addPut(key, success.putKeys); err != nil {
			return err
		}
	}
	t.deletedRanges.Union(success.deletedRanges, allKeysInterval)
	t.deletedRanges.Union(failure.deletedRanges, allKeysInterval)
	return nil
}

// addPut adds the key of a put to the write set, and returns an error if the set already puts or deletes that
// key. otherBranch holds the keys put by the other branch of the same nested transaction. They do not
// conflict, because only one branch runs.
func (t *txnWriteSet) addPut(key string, otherBranch map[string]struct{}) error {
	_, twice := t.putKeys[key]
	_, exclusive := otherBranch[key]
	conflictsWithPut := twice && !exclusive
	if conflictsWithPut || t.deletedRanges.Intersects(adt.NewStringAffinePoint(key)) {
		return rpctypes.ErrGRPCDuplicateKey
	}
	t.putKeys[key] = struct{}{}
	return nil
}

// deletedKeyInterval returns the key interval that a request deletes.
func deletedKeyInterval(d *pb.DeleteRangeRequest) adt.Interval {
	if len(d.RangeEnd) == 0 {
		return adt.NewStringAffinePoint(string(d.Key))
	}
	return adt.NewStringAffineInterval(string(d.Key), string(d.RangeEnd))
}
