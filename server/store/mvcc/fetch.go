package mvcc

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc/keyindex"
)

// fetch collects the key-value pairs of a read and loads their rows in batches. Instances are pooled.
type fetch struct {
	// kvs holds the collected pairs, and pendingKVs those whose rows have not been loaded.
	kvs     []*mvccpb.KeyValue
	pending []pendingPair
	// expectedPairs is the number of pairs in the whole result, or 0 if unknown.
	expectedPairs int64
	pairs         allocator[mvccpb.KeyValue]
	// order lists the rows of one batch in revision order, in which engines read them fastest. engineKeys and
	// loadedRows are parallel to it, and keyMem backs engineKeys.
	order  []rowOrder
	keyMem []byte
	keys   [][]byte
	rows   [][]byte
	// toCache holds the rows to add to the row cache. skipCache is set if the rows have been overwritten and
	// are not worth caching.
	toCache   []cachedRow
	skipCache bool
	// copies, if set, receives copies of rows that a slow watcher may retain for long. A reference into the
	// memory engine would also pin the memory around the row.
	copies *copier
	// stepBytes is how much a size-limited read loads at a time. 0 means fetchBatchBytes.
	stepBytes int
	// mem holds rows that are only copied into an encoded result.
	mem engine.Scratch
}

// pendingPair is a key-value pair whose row has not been loaded yet.
type pendingPair struct {
	// kv is nil if only the raw row is needed.
	kv       *mvccpb.KeyValue
	at       keyindex.Revision
	keysOnly bool
	row      []byte
}

// releasedRow marks a row that was loaded and is no longer needed.
var releasedRow = []byte{}

// rowOrder maps a revision to the i-th pair of a batch.
type rowOrder struct {
	main int64
	sub  uint32
	i    int32
}

var fetchPool = sync.Pool{New: func() any { return new(fetch) }}

// release returns the rowFetcher to the pool.
func (f *fetch) release() {
	f.reset()
	f.pairs, f.expectedPairs, f.copies, f.stepBytes = allocator[mvccpb.KeyValue]{}, 0, nil, 0
	fetchPool.Put(f)
}

func (f *fetch) reset() {
	clear(f.kvs)
	clear(f.pending)
	clear(f.rows)
	clear(f.toCache)
	f.kvs, f.pending, f.rows, f.toCache = f.kvs[:0], f.pending[:0], f.rows[:0], f.toCache[:0]
	f.mem.Reset()
}

// load loads the pending rows and moves the pairs to the result. The caller must not hold Store.mu.
func (v *view) load(f *fetch, res *RangeResult, o RangeOptions) error {
	if err := v.store.loadRows(f, o.Reserve); err != nil {
		return err
	}
	if o.EncodeTag != 0 {
		f.encode(res, o.EncodeTag)
		f.reset()
		return nil
	}
	if o.Reserve != nil && len(f.pending) == 0 {
		if err := o.Reserve(pairsBytes(f.kvs)); err != nil {
			return err
		}
	}
	if res.KVs == nil && f.expectedPairs > 0 {
		res.KVs = make([]*mvccpb.KeyValue, 0, f.expectedPairs)
	}
	res.KVs = append(res.KVs, f.kvs...)
	f.reset()
	return nil
}

// responseBufferBytes is the size of the buffers of an encoded result, unless a single pair is larger. Go
// zeroes a new buffer without yielding to the garbage collector, and most other goroutines wait for the
// collector, so one buffer for a whole large result would delay every request.
const responseBufferBytes = 1 << 20

// responseBuffers pools the buffers of sent responses. Faulting in new pages would cost more than copying the
// pairs.
var responseBuffers sync.Pool

// ReleaseResponseBuffer returns a buffer to the pool. The caller must not use it afterwards.
func ReleaseResponseBuffer(buf []byte) {
	if cap(buf) <= responseBufferBytes {
		responseBuffers.Put(&buf)
	}
}

// NewResponseBuffer returns an empty buffer with capacity for size bytes. The capacity is at most twice the
// size, because a response may wait long for its client and only its length is accounted for.
func NewResponseBuffer(size int) []byte {
	b, _ := responseBuffers.Get().(*[]byte)
	switch {
	case b == nil || cap(*b) < size: // add headroom for a slightly larger next response
		return make([]byte, 0, max(size, min(size+size/4, responseBufferBytes)))
	case cap(*b) > 2*size:
		responseBuffers.Put(b)
		return make([]byte, 0, size)
	}
	return (*b)[:0]
}

// encode appends the raw rows to the result's last buffer, adding buffers as needed.
func (f *fetch) encode(res *RangeResult, tag byte) {
	if len(f.pending) == 0 {
		return
	}
	last := &res.Encoded
	if n := len(res.More); n > 0 {
		last = &res.More[n-1]
	} else if *last == nil {
		*last = NewResponseBuffer(max(min(f.expectedBytes(), responseBufferBytes), encodedBytes(f.pending[0].row)))
	}
	for i := range f.pending {
		row := f.pending[i].row
		if size := encodedBytes(row); cap(*last)-len(*last) < size {
			res.More = append(res.More, NewResponseBuffer(max(size, responseBufferBytes)))
			last = &res.More[len(res.More)-1]
		}
		*last = appendEncoded(*last, tag, row)
	}
}

func appendEncoded(to []byte, tag byte, row []byte) []byte {
	return append(binary.AppendUvarint(append(to, tag), uint64(len(row))), row...)
}

// encodedBytes returns an upper bound on the size of a row with its tag and length.
func encodedBytes(row []byte) int { return 1 + binary.MaxVarintLen32 + len(row) }

// expectedBytes extrapolates the size of the whole result from the pending rows.
func (f *fetch) expectedBytes() (size int) {
	for i := range f.pending {
		size += encodedBytes(f.pending[i].row)
	}
	if n := int64(len(f.pending)); f.expectedPairs > n {
		return int(f.expectedPairs*int64(size)/n) + size/8
	}
	return size
}

// loadRows loads the rows of the pending pairs. All of them exist in the engine: only a compaction removes
// published rows, and it removes none that a registered reader (see Store.pinReader) can see.
func (s *Store) loadRows(f *fetch, reserve func(int) error) error {
	batchRows := maxFetchBatchRows
	if reserve != nil {
		batchRows = firstFetchBatchRows
	}
	for rest := f.pending; len(rest) > 0; {
		n := min(len(rest), batchRows)
		reservedBytes, err := s.loadBatch(f, rest[:n], reserve)
		if err != nil {
			return err
		}
		if reserve != nil {
			size := 0
			for i := range rest[:n] {
				size += rest[i].sizeBytes()
			}
			if err := reserve(size - reservedBytes); err != nil {
				return err
			}
			batchRows = min(max(cmp.Or(f.stepBytes, fetchBatchBytes)*n/size, 1), maxFetchBatchRows)
			if f.stepBytes > 0 { // grow slowly: rows loaded beyond the limit are read again later
				batchRows = min(batchRows, 2*n)
			}
		}
		rest = rest[n:]
	}
	return nil
}

// sizeBytes estimates the size of the pair on the wire.
func (m *pendingPair) sizeBytes() int {
	if m.kv == nil {
		return pairOverheadBytes + len(m.row)
	}
	return pairBytes(m.kv)
}

func pairBytes(kv *mvccpb.KeyValue) int { return pairOverheadBytes + len(kv.Key) + len(kv.Value) }

func pairsBytes(kvs []*mvccpb.KeyValue) (n int) {
	for _, kv := range kvs {
		n += pairBytes(kv)
	}
	return n
}

// loadBatch loads the rows of one batch of pairs. If the engine needs several calls for them, it calls
// reserve in between, and returns the number of bytes reserved that way.
func (s *Store) loadBatch(f *fetch, batch []pendingPair, reserve func(int) error) (reservedBytes int, err error) {
	if s.cache != nil {
		if err := s.cache.fill(batch); err != nil {
			return 0, err
		}
	}
	if f.sort(batch); len(f.order) == 0 {
		return 0, nil
	}
	clear(f.rows) // do not let the pool retain the rows
	f.keyMem, f.keys, f.rows = f.keyMem[:0], f.keys[:0], f.rows[:0]
	f.keyMem = slices.Grow(f.keyMem, len(batch)*(rowKeyLen+1)) // preallocate, so that the slices in engineKeys stay valid
	for _, p := range f.order {
		from := len(f.keyMem)
		f.keyMem = appendRowKey(f.keyMem, s.prefix, batch[p.i].at)
		f.keys = append(f.keys, f.keyMem[from:])
		f.rows = append(f.rows, nil)
	}
	var mem *engine.Scratch
	if batch[0].kv == nil {
		mem = &f.mem
	}
	for done, read := 0, 0; ; {
		if done == read {
			n, err := s.getRows(f.keys[done:], f.rows[done:], mem)
			if err != nil {
				return reservedBytes, fmt.Errorf("read rows: %w", err)
			}
			read += n
		}
		n := read - done
		if f.copies != nil && s.engine.InMemory() {
			n = f.copyRows(f.rows[done:read])
		}
		clear(f.toCache)
		f.toCache = f.toCache[:0]
		size := 0
		for i, p := range f.order[done : done+n] {
			row := f.rows[done+i]
			if err := batch[p.i].setRow(row); err != nil {
				return reservedBytes, err
			}
			f.toCache = append(f.toCache, cachedRow{rowID{p.main, p.sub}, row})
			size += batch[p.i].sizeBytes()
		}
		if s.cache != nil && !f.skipCache {
			s.cache.add(f.toCache)
		}
		if done += n; done == len(f.keys) {
			return reservedBytes, nil
		}
		clear(f.rows[:done])
		if reserve != nil {
			if err := reserve(size); err != nil {
				return reservedBytes, err
			}
			reservedBytes += size
		}
	}
}

// copyRows replaces rows with copies until about fetchBatchBytes are copied, and returns the number of rows
// processed.
func (f *fetch) copyRows(rows [][]byte) int {
	size := 0
	for i, row := range rows {
		if size >= fetchBatchBytes {
			return i
		}
		if row != nil {
			rows[i] = f.copies.copy(row)
		}
		size += len(row)
	}
	return len(rows)
}

// sort fills f.readOrder with the rows of the batch that still have to be loaded.
func (f *fetch) sort(part []pendingPair) {
	f.order = f.order[:0]
	ascending := true
	for i := range part {
		if part[i].row != nil {
			continue
		}
		f.order = append(f.order, rowOrder{part[i].at.Main, part[i].at.Sub, int32(i)})
		ascending = ascending && (i == 0 || part[i-1].at.Before(part[i].at))
	}
	if !ascending {
		slices.SortFunc(f.order, func(a, b rowOrder) int {
			if a.main != b.main {
				return cmp.Compare(a.main, b.main)
			}
			return cmp.Compare(a.sub, b.sub)
		})
	}
}

func (s *Store) getRows(keys, rows [][]byte, mem *engine.Scratch) (n int, err error) {
	if len(keys) == 1 {
		rows[0], _, err = s.engine.Get(engine.Revisions, keys[0])
		return 1, err
	}
	return s.engine.GetMany(engine.Revisions, keys, rows, mem)
}

// withRow calls use with the row of a revision. use may retain the row only if mayKeep is set. See
// RangeOptions for nonBlockingMaxBytes.
func (s *Store) withRow(at keyindex.Revision, nonBlockingMaxBytes int, use func(row []byte, mayKeep bool) error) error {
	tooLong := func(row []byte) bool { return nonBlockingMaxBytes > 0 && len(row) > nonBlockingMaxBytes }
	if s.cache != nil {
		if row := s.cache.get(toRowID(at)); row != nil && !tooLong(row) {
			return use(row, false)
		}
		if nonBlockingMaxBytes > 0 {
			return ErrWouldBlock
		}
	}
	f := fetchPool.Get().(*fetch)
	defer fetchPool.Put(f)
	f.keyMem = appendRowKey(f.keyMem[:0], s.prefix, at)
	row, _, err := s.engine.Get(engine.Revisions, f.keyMem)
	switch {
	case err != nil:
		return fmt.Errorf("read rows: %w", err)
	case row == nil:
		return missingRow(at)
	case tooLong(row):
		return ErrWouldBlock
	}
	if err := use(row, true); err != nil || s.cache == nil {
		return err
	}
	s.cache.add([]cachedRow{{toRowID(at), row}})
	return nil
}

func missingRow(at keyindex.Revision) error {
	return fmt.Errorf("mvcc: row of revision %d.%d is missing: %w", at.Main, at.Sub, engine.ErrCorrupt)
}

// setRow decodes a loaded row into the pair.
func (m *pendingPair) setRow(row []byte) error {
	if row == nil {
		return missingRow(m.at)
	}
	m.row = row
	if m.kv == nil {
		return nil
	}
	if err := DecodeRow(row, m.kv); err != nil {
		return fmt.Errorf("revision %d.%d: %w", m.at.Main, m.at.Sub, err)
	}
	if m.keysOnly { // a key that aliases the row would retain the whole row
		m.kv.Key, m.kv.Value, m.kv.Lease = bytes.Clone(m.kv.Key), nil, 0
		m.row = releasedRow
	}
	return nil
}
