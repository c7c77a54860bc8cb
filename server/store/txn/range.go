package txn

import (
	"bytes"
	"cmp"
	"math"
	"sort"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/mvcc"
)

// Reader reads a range of keys. Implementations read the latest revision, a fixed revision, or the
// uncommitted state of a write batch.
type Reader interface {
	Range(key, end []byte, o mvcc.RangeOptions) (mvcc.RangeResult, error)
}

// Range serves a range request with etcd's semantics. Count is the number of keys in the range, regardless of
// the limit and the filters.
func Range(from Reader, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	res, err := from.Range(r.Key, r.RangeEnd, mvcc.RangeOptions{
		Rev:       r.Revision,
		Limit:     ReadLimit(r),
		CountOnly: r.CountOnly,
		KeysOnly:  ReadsKeysOnly(r),
	})
	if err != nil {
		return nil, err
	}
	kvs := SortAndStripValues(filterKVs(res.KVs, r), r)
	resp := &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: res.Rev}, Count: res.Count}
	if r.Limit > 0 && int64(len(kvs)) > r.Limit {
		all := len(kvs)
		kvs = kvs[:r.Limit]
		resp.More = true
		if all > 2*len(kvs) {
			kvs = cloneKVs(kvs) // copy the remaining key-value pairs, so that the memory they share with the discarded ones can be freed
		}
	}
	resp.Kvs = kvs
	return resp, nil
}

func cloneKVs(kvs []*mvccpb.KeyValue) []*mvccpb.KeyValue {
	out := make([]*mvccpb.KeyValue, len(kvs))
	for i, kv := range kvs {
		out[i] = proto.CloneOf(kv)
	}
	return out
}

// ReturnsKVsAsStored reports whether the response to r holds the key-value pairs exactly as they are stored:
// complete, unfiltered and in ascending key order.
func ReturnsKVsAsStored(r *pb.RangeRequest) bool {
	return !r.CountOnly && !r.KeysOnly && !hasRevisionFilter(r) && r.SortTarget == pb.RangeRequest_KEY &&
		canLimitInKeyOrder(r.SortTarget, r.SortOrder)
}

// ReadsKeysOnly reports whether a request can be served without reading values. Sorting by value needs them
// even if the response omits them.
func ReadsKeysOnly(r *pb.RangeRequest) bool {
	return r.KeysOnly && r.SortTarget != pb.RangeRequest_VALUE
}

// SortAndStripValues sorts key-value pairs, given in key order, as the request specifies. For a keys-only
// request, it then removes the values that were read only for sorting.
func SortAndStripValues(kvs []*mvccpb.KeyValue, r *pb.RangeRequest) []*mvccpb.KeyValue {
	kvs = sortKVs(kvs, r)
	if r.KeysOnly && !ReadsKeysOnly(r) {
		return withoutValues(kvs)
	}
	return kvs
}

// ReadLimit returns how many keys must be read for a range request. It is the request's limit plus one; the
// extra key shows whether to set RangeResponse.More. It is 0, meaning all keys, if the result is sorted or
// filtered afterwards.
func ReadLimit(r *pb.RangeRequest) int64 {
	switch {
	case r.Limit <= 0 || !canLimitInKeyOrder(r.SortTarget, r.SortOrder) || hasRevisionFilter(r):
		return 0
	case r.Limit == math.MaxInt64:
		return r.Limit
	}
	return r.Limit + 1
}

// canLimitInKeyOrder reports whether a range request's limit can be applied while reading in key order. That
// is true for ascending key order, and for any sort target if no sort order is given. In the second case, as
// in etcd, the first keys are selected and only those are sorted by the target.
func canLimitInKeyOrder(t pb.RangeRequest_SortTarget, o pb.RangeRequest_SortOrder) bool {
	ascendsByKey := t == pb.RangeRequest_KEY && o == pb.RangeRequest_ASCEND
	return o == pb.RangeRequest_NONE || ascendsByKey
}

func hasRevisionFilter(r *pb.RangeRequest) bool {
	return r.MinModRevision != 0 || r.MaxModRevision != 0 || r.MinCreateRevision != 0 || r.MaxCreateRevision != 0
}

func filterKVs(kvs []*mvccpb.KeyValue, r *pb.RangeRequest) []*mvccpb.KeyValue {
	if !hasRevisionFilter(r) {
		return kvs
	}
	matches := make([]*mvccpb.KeyValue, 0, len(kvs))
	for _, kv := range kvs {
		if isRevisionInBounds(kv.ModRevision, r.MinModRevision, r.MaxModRevision) &&
			isRevisionInBounds(kv.CreateRevision, r.MinCreateRevision, r.MaxCreateRevision) {
			matches = append(matches, kv)
		}
	}
	return matches
}

// isRevisionInBounds reports whether low <= rev <= high. A bound of 0 is ignored.
func isRevisionInBounds(rev, low, high int64) bool {
	tooLow := low != 0 && rev < low
	tooHigh := high != 0 && rev > high
	return !tooLow && !tooHigh
}

// sortKVs returns the key-value pairs in the requested order, which is ascending if the request has a sort
// target but no sort order. It deliberately uses the same unstable sort as etcd, so that ties come out in the
// same order.
func sortKVs(kvs []*mvccpb.KeyValue, r *pb.RangeRequest) []*mvccpb.KeyValue {
	order := r.SortOrder
	if r.SortTarget != pb.RangeRequest_KEY && order == pb.RangeRequest_NONE {
		order = pb.RangeRequest_ASCEND
	}
	if canLimitInKeyOrder(r.SortTarget, order) {
		return kvs
	}
	sorter := &keyValueSorter{kvs: append([]*mvccpb.KeyValue(nil), kvs...), compare: comparatorForTarget(r.SortTarget)}
	if order == pb.RangeRequest_DESCEND {
		sort.Sort(sort.Reverse(sorter))
	} else {
		sort.Sort(sorter)
	}
	return sorter.kvs
}

type keyValueSorter struct {
	kvs     []*mvccpb.KeyValue
	compare func(a, b *mvccpb.KeyValue) int
}

func (s *keyValueSorter) Len() int           { return len(s.kvs) }
func (s *keyValueSorter) Less(i, j int) bool { return s.compare(s.kvs[i], s.kvs[j]) < 0 }
func (s *keyValueSorter) Swap(i, j int)      { s.kvs[i], s.kvs[j] = s.kvs[j], s.kvs[i] }

func comparatorForTarget(t pb.RangeRequest_SortTarget) func(a, b *mvccpb.KeyValue) int {
	switch t {
	case pb.RangeRequest_VERSION:
		return func(a, b *mvccpb.KeyValue) int { return cmp.Compare(a.Version, b.Version) }
	case pb.RangeRequest_CREATE:
		return func(a, b *mvccpb.KeyValue) int { return cmp.Compare(a.CreateRevision, b.CreateRevision) }
	case pb.RangeRequest_MOD:
		return func(a, b *mvccpb.KeyValue) int { return cmp.Compare(a.ModRevision, b.ModRevision) }
	case pb.RangeRequest_VALUE:
		return func(a, b *mvccpb.KeyValue) int { return bytes.Compare(a.Value, b.Value) }
	}
	return func(a, b *mvccpb.KeyValue) int { return bytes.Compare(a.Key, b.Key) }
}

// withoutValues returns copies of the key-value pairs without their values. It cannot clear the values in
// place, because the pairs returned by mvcc are shared.
func withoutValues(kvs []*mvccpb.KeyValue) []*mvccpb.KeyValue {
	out := make([]*mvccpb.KeyValue, len(kvs))
	for i, kv := range kvs {
		out[i] = &mvccpb.KeyValue{
			Key: kv.Key, CreateRevision: kv.CreateRevision, ModRevision: kv.ModRevision,
			Version: kv.Version, Lease: kv.Lease,
		}
	}
	return out
}
