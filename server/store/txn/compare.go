package txn

import (
	"bytes"
	"cmp"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"metastore.io/metastore/server/store/mvcc"
)

// Branch is the list of operations that a transaction's compares selected.
type Branch struct {
	ComparesSucceeded bool
	Ops               []*pb.RequestOp
	// NestedBranches holds the chosen branch of each nested transaction in Ops, in order.
	NestedBranches []*Branch
}

// ChooseBranch evaluates the compares of a transaction, and recursively those of the transactions nested in
// the chosen branch.
func ChooseBranch(from Reader, t *pb.TxnRequest) (*Branch, error) {
	ok, err := evalCompares(from, t.Compare)
	if err != nil {
		return nil, err
	}
	b := &Branch{ComparesSucceeded: ok, Ops: t.Failure}
	if ok {
		b.Ops = t.Success
	}
	for _, op := range b.Ops {
		inner := op.GetRequestTxn()
		if inner == nil {
			continue
		}
		n, err := ChooseBranch(from, inner)
		if err != nil {
			return nil, err
		}
		b.NestedBranches = append(b.NestedBranches, n)
	}
	return b, nil
}

func evalCompares(from Reader, compares []*pb.Compare) (bool, error) {
	for _, c := range compares {
		if ok, err := evalCompare(from, c); err != nil || !ok {
			return false, err
		}
	}
	return true, nil
}

// evalCompare reports whether a compare holds for every key in its range. If the range has no keys, the
// compare is evaluated against a key whose version, revisions and lease are 0. A value compare then always
// fails, because a missing value is not the same as an empty one.
func evalCompare(from Reader, c *pb.Compare) (bool, error) {
	if w, ok := from.(*mvcc.Writer); ok && c.Target != pb.Compare_VALUE {
		all := true
		found := w.ForEachKey(c.Key, c.RangeEnd, func(kv *mvccpb.KeyValue) bool {
			all = compareKV(c, kv)
			return all
		})
		if !all {
			return false, nil
		}
		return found || compareKV(c, &mvccpb.KeyValue{}), nil
	}
	o := mvcc.RangeOptions{KeysOnly: isComparableWithoutValue(c.Target), Limit: KeysPerComparePage, SkipCount: true}
	for key := c.Key; ; {
		res, err := from.Range(key, c.RangeEnd, o)
		if err != nil {
			return false, fmt.Errorf("compare: %w", err)
		}
		if len(res.KVs) == 0 && bytes.Equal(key, c.Key) {
			return c.Target != pb.Compare_VALUE && compareKV(c, &mvccpb.KeyValue{}), nil
		}
		for _, kv := range res.KVs {
			if !compareKV(c, kv) {
				return false, nil
			}
		}
		if len(res.KVs) < KeysPerComparePage || len(c.RangeEnd) == 0 {
			return true, nil
		}
		key = append(bytes.Clone(res.KVs[KeysPerComparePage-1].Key), 0)
	}
}

// KeysPerComparePage is how many key-value pairs a range compare holds in memory at a time.
const KeysPerComparePage = 128

// isComparableWithoutValue reports whether a compare's target field is available from a keys-only read.
func isComparableWithoutValue(t pb.Compare_CompareTarget) bool {
	return t == pb.Compare_VERSION || t == pb.Compare_CREATE || t == pb.Compare_MOD
}

func compareKV(c *pb.Compare, kv *mvccpb.KeyValue) bool {
	var order int
	switch c.Target {
	case pb.Compare_VALUE:
		order = bytes.Compare(kv.Value, c.GetValue())
	case pb.Compare_CREATE:
		order = cmp.Compare(kv.CreateRevision, c.GetCreateRevision())
	case pb.Compare_MOD:
		order = cmp.Compare(kv.ModRevision, c.GetModRevision())
	case pb.Compare_VERSION:
		order = cmp.Compare(kv.Version, c.GetVersion())
	case pb.Compare_LEASE:
		order = cmp.Compare(kv.Lease, c.GetLease())
	}
	switch c.Result {
	case pb.Compare_EQUAL:
		return order == 0
	case pb.Compare_NOT_EQUAL:
		return order != 0
	case pb.Compare_GREATER:
		return order > 0
	case pb.Compare_LESS:
		return order < 0
	}
	return true
}
