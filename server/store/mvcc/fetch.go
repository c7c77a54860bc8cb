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

// fetch collects the key-value pairs of a read and loads their rows in batches. Fetches are pooled.
type fetch struct {
	// kvs holds the collected pairs, and pending those whose rows have not been loaded.
	kvs     []*mvccpb.KeyValue
	pending []pendingPair
	// expectedPairs is the number of pairs in the whole result, or 0 if unknown.
	wanted int64
	pairs  allocator[mvccpb.KeyValue]
	// order lists the rows of one batch in revision order, in which engines read them fastest. keys and rows
	// are parallel to it, and keyMem backs keys.
	order  []place
	keyMem []byte
	keys   [][]byte
	rows   [][]byte
	// toCache holds the rows to add to the row cache. skipCache is set if the rows have been overwritten and
	// are not worth caching.
	found       []cachedRow
	overwritten bool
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
var noRow = []byte{}

// rowOrder maps a revision to the i-th pair of a batch.
type place struct {
	main int64
	sub  uint32
	i    int32
}

var fetches = sync.Pool{New: func() any { return new(fetch) }}

// release returns the fetch to the pool.
func (f *fetch) release() {
	f.reset()
	f.pairs, f.wanted, f.copies, f.stepBytes = allocator[mvccpb.KeyValue]{}, 0, nil, 0
	fetches.Put(f)
}

func (f *fetch) reset() {
	clear(f.kvs)
	clear(f.pending)
	clear(f.rows)
	clear(f.found)
	f.kvs, f.pending, f.rows, f.found = f.kvs[:0], f.pending[:0], f.rows[:0], f.found[:0]
	f.mem.Reset()
}

// load loads the pending rows and moves the pairs to the result. The caller must not hold Store.mu.
func (v *view) load(f *fetch, res *RangeResult, o RangeOptions) error {
	if err := v.store.fill(f, o.Grow); err != nil {
		return err
	}
	if o.EncodeTag != 0 {
		f.encode(res, o.EncodeTag)
		f.reset()
		return nil
	}
	if o.Grow != nil && len(f.pending) == 0 {
		if err := o.Grow(pairsBytes(f.kvs)); err != nil {
			return err
		}
	}
	if res.KVs == nil && f.wanted > 0 {
		res.KVs = make([]*mvccpb.KeyValue, 0, f.wanted)
	}
	res.KVs = append(res.KVs, f.kvs...)
	f.reset()
	return nil
}

// responseBufferBytes is the size of the buffers of an encoded result, unless a single pair is larger. Go
// zeroes a new buffer without yielding to the garbage collector, and most other goroutines wait for the
// collector, so one buffer for a whole large result would delay every request.
const pieceBytes = 1 << 20

// responseBuffers pools the buffers of sent responses. Faulting in new pages would cost more than copying the
// pairs.
var encodedMem sync.Pool

// ReleaseResponseBuffer returns a buffer to the pool. The caller must not use it afterwards.
func Recycle(piece []byte) {
	if cap(piece) <= pieceBytes {
		encodedMem.Put(&piece)
	}
}

// NewResponseBuffer returns an empty buffer with capacity for size bytes. The capacity is at most twice the
// size, because a response may wait long for its client and only its length is accounted for.
func NewPiece(size int) []byte {
	b, _ := encodedMem.Get().(*[]byte)
	switch {
	case b == nil || cap(*b) < size: // add headroom for a slightly larger next response
		return make([]byte, 0, max(size, min(size+size/4, pieceBytes)))
	case cap(*b) > 2*size:
		encodedMem.Put(b)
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
		*last = NewPiece(max(min(f.expectedBytes(), pieceBytes), encodedBytes(f.pending[0].row)))
	}
	for i := range f.pending {
		row := f.pending[i].row
		if size := encodedBytes(row); cap(*last)-len(*last) < size {
			res.More = append(res.More, NewPiece(max(size, pieceBytes)))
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
	if n := int64(len(f.pending)); f.wanted > n {
		return int(f.wanted*int64(size)/n) + size/8
	}
	return size
}

// loadRows loads the rows of the pending pairs. All of them exist in the engine: only a sweep removes
// published rows, and it removes none that a pinned reader can see.
func (s *Store) fill(f *fetch, grow func(int) error) error {
	part := fillRows
	if grow != nil {
		part = firstPart
	}
	for rest := f.pending; len(rest) > 0; {
		n := min(len(rest), part)
		counted, err := s.fillPart(f, rest[:n], grow)
		if err != nil {
			return err
		}
		if grow != nil {
			size := 0
			for i := range rest[:n] {
				size += rest[i].sizeBytes()
			}
			if err := grow(size - counted); err != nil {
				return err
			}
			part = min(max(cmp.Or(f.stepBytes, partBytes)*n/size, 1), fillRows)
			if f.stepBytes > 0 { // grow slowly: rows loaded beyond the limit are read again later
				part = min(part, 2*n)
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
func (s *Store) fillPart(f *fetch, part []pendingPair, grow func(int) error) (counted int, err error) {
	if s.cache != nil {
		if err := s.cache.fill(part); err != nil {
			return 0, err
		}
	}
	if f.sort(part); len(f.order) == 0 {
		return 0, nil
	}
	clear(f.rows) // do not let the pool retain the rows
	f.keyMem, f.keys, f.rows = f.keyMem[:0], f.keys[:0], f.rows[:0]
	f.keyMem = slices.Grow(f.keyMem, len(part)*(rowKeyLen+1)) // preallocate, so that the slices in keys stay valid
	for _, p := range f.order {
		from := len(f.keyMem)
		f.keyMem = appendRowKey(f.keyMem, s.prefix, part[p.i].at)
		f.keys = append(f.keys, f.keyMem[from:])
		f.rows = append(f.rows, nil)
	}
	var mem *engine.Scratch
	if part[0].kv == nil {
		mem = &f.mem
	}
	for done, read := 0, 0; ; {
		if done == read {
			n, err := s.getRows(f.keys[done:], f.rows[done:], mem)
			if err != nil {
				return counted, fmt.Errorf("read rows: %w", err)
			}
			read += n
		}
		n := read - done
		if f.copies != nil && s.engine.InMemory() {
			n = f.copyRows(f.rows[done:read])
		}
		clear(f.found)
		f.found = f.found[:0]
		size := 0
		for i, p := range f.order[done : done+n] {
			row := f.rows[done+i]
			if err := part[p.i].take(row); err != nil {
				return counted, err
			}
			f.found = append(f.found, cachedRow{rowID{p.main, p.sub}, row})
			size += part[p.i].sizeBytes()
		}
		if s.cache != nil && !f.overwritten {
			s.cache.add(f.found)
		}
		if done += n; done == len(f.keys) {
			return counted, nil
		}
		clear(f.rows[:done])
		if grow != nil {
			if err := grow(size); err != nil {
				return counted, err
			}
			counted += size
		}
	}
}

// copyRows replaces rows with copies until about fetchBatchBytes are copied, and returns the number of rows
// processed.
func (f *fetch) copyRows(rows [][]byte) int {
	size := 0
	for i, row := range rows {
		if size >= partBytes {
			return i
		}
		if row != nil {
			rows[i] = f.copies.copy(row)
		}
		size += len(row)
	}
	return len(rows)
}

// sort fills f.order with the rows of the batch that still have to be loaded.
func (f *fetch) sort(part []pendingPair) {
	f.order = f.order[:0]
	ascending := true
	for i := range part {
		if part[i].row != nil {
			continue
		}
		f.order = append(f.order, place{part[i].at.Main, part[i].at.Sub, int32(i)})
		ascending = ascending && (i == 0 || part[i-1].at.Before(part[i].at))
	}
	if !ascending {
		slices.SortFunc(f.order, func(a, b place) int {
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
func (s *Store) withRow(at keyindex.Revision, nowBytes int, use func(row []byte, mayKeep bool) error) error {
	tooLong := func(row []byte) bool { return nowBytes > 0 && len(row) > nowBytes }
	if s.cache != nil {
		if row := s.cache.get(idOf(at)); row != nil && !tooLong(row) {
			return use(row, false)
		}
		if nowBytes > 0 {
			return ErrWouldWait
		}
	}
	f := fetches.Get().(*fetch)
	defer fetches.Put(f)
	f.keyMem = appendRowKey(f.keyMem[:0], s.prefix, at)
	row, _, err := s.engine.Get(engine.Revisions, f.keyMem)
	switch {
	case err != nil:
		return fmt.Errorf("read rows: %w", err)
	case row == nil:
		return missingRow(at)
	case tooLong(row):
		return ErrWouldWait
	}
	if err := use(row, true); err != nil || s.cache == nil {
		return err
	}
	s.cache.add([]cachedRow{{idOf(at), row}})
	return nil
}

func missingRow(at keyindex.Revision) error {
	return fmt.Errorf("mvcc: row of revision %d.%d is missing: %w", at.Main, at.Sub, engine.ErrCorrupt)
}

// setRow decodes a loaded row into the pair.
func (m *pendingPair) take(row []byte) error {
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
		m.row = noRow
	}
	return nil
}
