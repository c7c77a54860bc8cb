package state

import (
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/txn"
)

// Range serves a range request from the applied state, with all of etcd's options. It returns
// mvcc.ErrCompacted, mvcc.ErrFutureRev or an engine error on failure.
func (k *Keyspace) Range(r *pb.RangeRequest) (*pb.RangeResponse, error) {
	return k.RangeWithMemoryLimit(r, nil)
}

// ReserveBytesFunc is called during a read with the number of bytes added to the response. Returning an error
// aborts the read.
type ReserveBytesFunc func(sizeBytes int) error

// RangeWithMemoryLimit is like Range, but lets reserve limit the size of the response.
func (k *Keyspace) RangeWithMemoryLimit(r *pb.RangeRequest, reserve ReserveBytesFunc) (*pb.RangeResponse, error) {
	return txn.Range(latestRevisionReader{kv: k.KV(), reserveBytes: reserve}, r)
}

// RangeResponseBuffer holds the response of RangeEncoded. It can be reused once the response has been sent.
type RangeResponseBuffer struct {
	// NonBlockingMaxBytes, if positive, makes the read fail with mvcc.ErrWouldBlock unless it is for a single
	// in-memory key-value pair of at most this size.
	NonBlockingMaxBytes int

	resp      pb.RangeResponse
	header    pb.ResponseHeader
	encodedKV []byte
}

// RangeEncoded is like RangeWithMemoryLimit for a response that will only be sent, not inspected. If the request
// needs no sorting or filtering, the stored protobuf bytes of the key-value pairs are put into the message's
// unknown fields instead of Kvs. That avoids decoding and re-encoding them, and is identical on the wire. A
// large response continues in the buffers returned as more, which the caller must send after the message.
func (k *Keyspace) RangeEncoded(
	r *pb.RangeRequest, reserve ReserveBytesFunc, m *RangeResponseBuffer,
) (resp *pb.RangeResponse, more [][]byte, err error) {
	if !txn.ReturnsKVsAsStored(r) {
		resp, err = txn.Range(latestRevisionReader{kv: k.KV(), reserveBytes: reserve, nonBlockingMaxBytes: m.NonBlockingMaxBytes}, r)
		return resp, nil, err
	}
	res, err := k.KV().Range(r.Key, r.RangeEnd, mvcc.RangeOptions{
		Rev: r.Revision, Limit: r.Limit, ProtobufFieldTag: rangeResponseKVsTag, EncodeBuffer: m.encodedKV[:0],
		NonBlockingMaxBytes: m.NonBlockingMaxBytes, ReserveBytes: reserve,
	})
	if err != nil {
		return nil, nil, err
	}
	// Keep the encoding buffer for the next read. Only callers that do non-blocking reads reuse a
	// RangeResponseBuffer.
	if m.NonBlockingMaxBytes > 0 && res.EncodedKVs != nil {
		m.encodedKV = res.EncodedKVs
	}
	resp = &m.resp
	m.header.Revision = res.Rev
	resp.Header = &m.header
	resp.Count = res.Count
	resp.More = r.Limit > 0 && res.Count > r.Limit
	resp.ProtoReflect().SetUnknown(res.EncodedKVs)
	return resp, res.MoreEncodedKVs, nil
}

// rangeResponseKVsTag is the tag of RangeResponse.kvs: number << 3 | wire type.
const rangeResponseKVsTag = 2<<3 | 2

// RangeChunk reads one chunk of a RangeStream: the first r.Limit keys, sorted as r specifies. Like RangeEncoded,
// it returns the key-value pairs already encoded if it can. It does not count the keys beyond the limit; see
// mvcc.RangeOptions.SkipCount.
func (k *Keyspace) RangeChunk(r *pb.RangeRequest, reserve ReserveBytesFunc) (mvcc.RangeResult, error) {
	o := mvcc.RangeOptions{Rev: r.Revision, Limit: r.Limit, SkipCount: true, KeysOnly: txn.ReadsKeysOnly(r), ReserveBytes: reserve}
	if txn.ReturnsKVsAsStored(r) {
		o.ProtobufFieldTag = rangeResponseKVsTag
	}
	res, err := k.KV().Range(r.Key, r.RangeEnd, o)
	if err != nil {
		return mvcc.RangeResult{}, err
	}
	res.KVs = txn.SortAndStripValues(res.KVs, r)
	return res, nil
}

// latestRevisionReader reads an MVCC store at the latest revision that is visible to clients.
type latestRevisionReader struct {
	kv                  *mvcc.Store
	reserveBytes        ReserveBytesFunc
	nonBlockingMaxBytes int
}

func (c latestRevisionReader) Range(key, end []byte, o mvcc.RangeOptions) (mvcc.RangeResult, error) {
	o.ReserveBytes = c.reserveBytes
	o.NonBlockingMaxBytes = c.nonBlockingMaxBytes
	return c.kv.Range(key, end, o)
}

// errNotReadOnly guards against a caller that did not check txn.IsReadOnly.
var errNotReadOnly = errors.New("state: transaction is not read-only")

// ReadTxn serves a read-only transaction, with all its reads at the same revision. It returns the same errors
// as Range.
func (k *Keyspace) ReadTxn(t *pb.TxnRequest) (*pb.TxnResponse, error) {
	return k.ReadTxnWithMemoryLimit(t, nil)
}

// ReadTxnWithMemoryLimit is like ReadTxn, but lets reserve limit the size of the response.
func (k *Keyspace) ReadTxnWithMemoryLimit(t *pb.TxnRequest, reserve ReserveBytesFunc) (*pb.TxnResponse, error) {
	if !txn.IsReadOnly(t) {
		return nil, errNotReadOnly
	}
	reserved := 0
	for {
		view := fixedRevisionReader{kv: k.KV(), rev: k.KV().Rev(), reserveBytes: reserve.forReadAttempt(&reserved)}
		resp, err := readTxn(view, t, k.KV().CompactRev())
		if errors.Is(err, mvcc.ErrCompacted) && view.rev < k.KV().CompactRev() {
			continue // a concurrent compaction removed the chosen revision, so retry at a newer one
		}
		return resp, err
	}
}

// forReadAttempt wraps g for one attempt of a read that may be retried, so that retries do not reserve the
// same memory again. *reserved is the number of bytes that earlier attempts have reserved; only bytes beyond
// that are passed to g.
func (g ReserveBytesFunc) forReadAttempt(reserved *int) ReserveBytesFunc {
	if g == nil {
		return nil
	}
	size := 0
	return func(sizeBytes int) error {
		size += sizeBytes
		more := max(0, size-*reserved)
		*reserved += more
		return g(more)
	}
}

func readTxn(view fixedRevisionReader, t *pb.TxnRequest, compacted int64) (*pb.TxnResponse, error) {
	b, err := txn.ChooseBranch(view, t)
	if err != nil {
		return nil, err
	}
	for _, op := range b.Ops { // as in etcd, validate all revisions before reading anything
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
		resp.Responses[i] = txn.NewRangeResponseOp(r)
	}
	return resp, nil
}

// fixedRevisionReader reads a store as of one revision.
type fixedRevisionReader struct {
	kv           *mvcc.Store
	rev          int64
	reserveBytes ReserveBytesFunc
}

func (p fixedRevisionReader) Range(key, end []byte, o mvcc.RangeOptions) (mvcc.RangeResult, error) {
	if o.Rev <= 0 {
		o.Rev = p.rev
	}
	if o.Rev > p.rev {
		return mvcc.RangeResult{}, mvcc.ErrFutureRev
	}
	o.ReserveBytes = p.reserveBytes
	res, err := p.kv.Range(key, end, o)
	res.Rev = p.rev
	return res, err
}

// EstimateScannedKeys estimates how many keys the range compares and range reads of a transaction will visit. It
// counts only the more expensive branch.
func (k *Keyspace) EstimateScannedKeys(t *pb.TxnRequest) int64 {
	return k.countKeysInCompares(t.Compare) + max(k.countKeysInOps(t.Success), k.countKeysInOps(t.Failure))
}

func (k *Keyspace) countKeysInCompares(compares []*pb.Compare) (n int64) {
	for _, c := range compares {
		n += k.countKeysInRange(c.Key, c.RangeEnd)
	}
	return n
}

func (k *Keyspace) countKeysInOps(ops []*pb.RequestOp) (n int64) {
	for _, op := range ops {
		if inner := op.GetRequestTxn(); inner != nil {
			n += k.EstimateScannedKeys(inner)
		}
		r := op.GetRequestRange()
		if r == nil {
			continue
		}
		if r.CountOnly && r.Revision <= 0 { // a count-only request at the latest revision visits no keys
			continue
		}
		keys := k.countKeysInRange(r.Key, r.RangeEnd)
		if limit := txn.ReadLimit(r); limit > 0 && r.Revision <= 0 {
			keys = min(keys, limit)
		}
		n += keys
	}
	return n
}

// countKeysInRange returns the number of keys in a range, to estimate the cost of scanning it. It returns 0
// for a single key, which needs no scan.
func (k *Keyspace) countKeysInRange(key, end []byte) int64 {
	if len(end) == 0 {
		return 0
	}
	r, err := k.KV().Range(key, end, mvcc.RangeOptions{CountOnly: true})
	if err != nil { // counting at the latest revision cannot fail
		return 0
	}
	return r.Count
}
