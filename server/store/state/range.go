package state

import (
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/txn"
)

// Range reads the published state, with every option of etcd. Errors:
// mvcc.ErrCompacted, mvcc.ErrFutureRev, or errors of the engine.
func (k *Keyspace) Range(r *pb.RangeRequest) (*pb.RangeResponse, error) {
	return k.RangeWithin(r, nil)
}

// Grow is told how many bytes an answer takes while it is read; its error ends
// the read.
type Grow func(sizeBytes int) error

// RangeWithin is Range with a limit on the size of the answer, see Grow.
func (k *Keyspace) RangeWithin(r *pb.RangeRequest, grow Grow) (*pb.RangeResponse, error) {
	return txn.Range(current{kv: k.kv, grow: grow}, r)
}

// RangeMemory is memory for the answer of RangeEncoded. It can be used again once the answer is sent.
type RangeMemory struct {
	// NowBytes is for callers that must not wait, see mvcc.RangeOptions.
	NowBytes int

	resp   pb.RangeResponse
	header pb.ResponseHeader
	pair   []byte
}

// RangeEncoded is RangeWithin for an answer that is only sent. If the request allows it, the
// pairs are not in Kvs but in the message's unknown fields. There they are encoded as they
// are stored, so that they need not be decoded and encoded again. On the wire, nothing
// changes. A large answer goes on in more, whose pieces the caller sends behind the message.
func (k *Keyspace) RangeEncoded(r *pb.RangeRequest, grow Grow, m *RangeMemory) (resp *pb.RangeResponse, more [][]byte, err error) {
	if !txn.IsPlainRange(r) {
		resp, err = txn.Range(current{kv: k.kv, grow: grow, nowBytes: m.NowBytes}, r)
		return resp, nil, err
	}
	res, err := k.kv.Range(r.Key, r.RangeEnd, mvcc.RangeOptions{
		Rev: r.Revision, Limit: r.Limit, EncodeTag: kvsTag, EncodeTo: m.pair[:0], NowBytes: m.NowBytes, Grow: grow,
	})
	if err != nil {
		return nil, nil, err
	}
	if m.NowBytes > 0 && res.Encoded != nil { // only such callers use m again
		m.pair = res.Encoded
	}
	resp, m.header.Revision = &m.resp, res.Rev
	resp.Header, resp.Count, resp.More = &m.header, res.Count, r.Limit > 0 && res.Count > r.Limit
	resp.ProtoReflect().SetUnknown(res.Encoded)
	return resp, res.More, nil
}

// kvsTag is the tag of RangeResponse.kvs: number << 3 | wire type.
const kvsTag = 2<<3 | 2

// RangeUncounted is RangeWithin without a valid Count. So a read at an old revision can end
// at its limit.
func (k *Keyspace) RangeUncounted(r *pb.RangeRequest, grow Grow) (*pb.RangeResponse, error) {
	return txn.Range(current{kv: k.kv, grow: grow, uncounted: true}, r)
}

// current reads what is published now.
type current struct {
	kv        *mvcc.Store
	grow      Grow
	uncounted bool
	nowBytes  int
}

func (c current) Range(key, end []byte, o mvcc.RangeOptions) (mvcc.RangeResult, error) {
	o.Uncounted, o.Grow, o.NowBytes = o.Uncounted || c.uncounted, c.grow, c.nowBytes
	return c.kv.Range(key, end, o)
}

// errNotReadOnly guards against a caller that did not ask txn.IsReadOnly.
var errNotReadOnly = errors.New("state: transaction writes")

// ReadTxn answers a read-only transaction from one published revision. It returns the
// errors of Range.
func (k *Keyspace) ReadTxn(t *pb.TxnRequest) (*pb.TxnResponse, error) {
	return k.ReadTxnWithin(t, nil)
}

// ReadTxnWithin is ReadTxn for an answer that may be too large.
func (k *Keyspace) ReadTxnWithin(t *pb.TxnRequest, grow Grow) (*pb.TxnResponse, error) {
	if !txn.IsReadOnly(t) {
		return nil, errNotReadOnly
	}
	grown := 0
	for {
		view := pinned{kv: k.kv, rev: k.kv.Rev(), grow: grow.beyond(&grown)}
		resp, err := readTxn(view, t, k.kv.CompactRev())
		if errors.Is(err, mvcc.ErrCompacted) && view.rev < k.kv.CompactRev() {
			continue // compacted past the pinned revision meanwhile: take a newer one
		}
		return resp, err
	}
}

// beyond returns a Grow for another try of the same read. It passes on only what the try has beyond
// the largest one before. grown is the size of that one.
func (g Grow) beyond(grown *int) Grow {
	if g == nil {
		return nil
	}
	size := 0
	return func(sizeBytes int) error {
		size += sizeBytes
		more := max(0, size-*grown)
		*grown += more
		return g(more)
	}
}

func readTxn(view pinned, t *pb.TxnRequest, compacted int64) (*pb.TxnResponse, error) {
	b, err := txn.ChooseBranch(view, t)
	if err != nil {
		return nil, err
	}
	for _, op := range b.Ops { // any bad revision is found before anything is read, as in etcd
		if err := txn.CheckRevision(op.GetRequestRange().Revision, view.rev, compacted); err != nil {
			return nil, err
		}
	}
	resp := txn.NewResponse(b)
	resp.Header.Revision = view.rev
	for i, op := range b.Ops {
		r, err := txn.Range(view, op.GetRequestRange())
		if err != nil {
			return nil, err
		}
		resp.Responses[i] = txn.RangeOp(r)
	}
	return resp, nil
}

// pinned reads a store as it was at one revision.
type pinned struct {
	kv   *mvcc.Store
	rev  int64
	grow Grow
}

func (p pinned) Range(key, end []byte, o mvcc.RangeOptions) (mvcc.RangeResult, error) {
	if o.Rev <= 0 {
		o.Rev = p.rev
	}
	if o.Rev > p.rev {
		return mvcc.RangeResult{}, mvcc.ErrFutureRev
	}
	o.Grow = p.grow
	res, err := p.kv.Range(key, end, o)
	res.Rev = p.rev
	return res, err
}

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
		if limit := txn.ReadLimit(r); limit > 0 && r.Revision <= 0 {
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
