package requests

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/pkg/v3/adt"
)

// A transaction may put a key only once, and may not both put and delete it. The result would
// depend on the order of its operations, and a revision does not record that order.
//
// etcd's rules, which these functions follow, say which operations are compared:
//
//   - All puts and deletes of a list, in any order. They are also compared with those of the
//     transactions nested in the list.
//   - The two branches of a nested transaction are not compared, since only one of them runs.
//   - If two nested transactions are in the same list, a put in the first is not compared with a
//     delete in the second.
//   - A delete without an upper bound is compared with nothing.

// touched is what a list of operations puts and deletes, including nested transactions.
type touched struct {
	puts map[string]struct{}
	dels adt.IntervalTree
}

// wholeSpace covers all intervals of keys.
var wholeSpace = adt.NewStringAffineInterval("\x00", "")

// CheckKeysOnce refuses the operations of a branch if they put a key twice, or put and delete it.
func CheckKeysOnce(ops []*pb.RequestOp) error {
	if len(ops) == 0 || len(ops) == 1 && ops[0].GetRequestTxn() == nil { // as most transactions
		return nil
	}
	_, err := touchedBy(ops)
	return err
}

func touchedBy(ops []*pb.RequestOp) (touched, error) {
	t := touched{puts: make(map[string]struct{}), dels: adt.NewIntervalTree()}
	for _, op := range ops {
		if d := op.GetRequestDeleteRange(); d != nil {
			t.dels.Insert(deleted(d), struct{}{})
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

func (t *touched) addTxn(r *pb.TxnRequest) error {
	success, err := touchedBy(r.Success)
	if err != nil {
		return err
	}
	failure, err := touchedBy(r.Failure)
	if err != nil {
		return err
	}
	for key := range success.puts {
		if err := t.addPut(key, nil); err != nil {
			return err
		}
	}
	for key := range failure.puts {
		if err := t.addPut(key, success.puts); err != nil {
			return err
		}
	}
	t.dels.Union(success.dels, wholeSpace)
	t.dels.Union(failure.dels, wholeSpace)
	return nil
}

// addPut adds a key that is put. The key may have been added before if otherBranch puts it, too.
func (t *touched) addPut(key string, otherBranch map[string]struct{}) error {
	_, twice := t.puts[key]
	_, exclusive := otherBranch[key]
	if twice && !exclusive || t.dels.Intersects(adt.NewStringAffinePoint(key)) {
		return rpctypes.ErrGRPCDuplicateKey
	}
	t.puts[key] = struct{}{}
	return nil
}

// deleted returns the keys that a request deletes.
func deleted(d *pb.DeleteRangeRequest) adt.Interval {
	if len(d.RangeEnd) == 0 {
		return adt.NewStringAffinePoint(string(d.Key))
	}
	return adt.NewStringAffineInterval(string(d.Key), string(d.RangeEnd))
}
