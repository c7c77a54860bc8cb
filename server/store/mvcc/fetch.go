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

// rowFetcher collects the key-value pairs that a read finds in the key index, and loads their rows from the
// engine in batches. Instances are pooled.
type rowFetcher struct {
	// kvs holds the key-value pairs collected so far, in result order.
	kvs []*mvccpb.KeyValue
	// pendingKVs lists the key-value pairs whose rows still have to be loaded from the engine.
	pendingKVs []pendingKV
	// expectedKVCount is the number of key-value pairs in the whole result, or 0 if unknown.
	expectedKVCount int64
	kvAllocator     slabAllocator[mvccpb.KeyValue]
	// readOrder lists the rows to load next, sorted by revision, because engines read them fastest in that
	// order.
	readOrder []rowToLoad
	// engineKeyBuffer is the memory that the slices in engineKeys point into.
	engineKeyBuffer []byte
	// engineKeys holds the engine key for each element of readOrder.
	engineKeys [][]byte
	// loadedRows holds the loaded row for each element of readOrder.
	loadedRows [][]byte
	// rowsToCache holds the loaded rows that are to be added to the row cache.
	rowsToCache []cachedRow
	// skipCache is set when loading previous values, which are not worth caching because they have been
	// overwritten.
	skipCache bool
	// rowCopier, if set, is used to copy rows out of the memory engine. A slow watcher may retain a row for a
	// long time, and a reference into the engine would also keep the memory around the row from being freed.
	rowCopier *chunkedByteCopier
	// bytesPerLoadStep is how many bytes a read with a size limit loads from the engine at a time. 0 means
	// fetchBatchBytes.
	bytesPerLoadStep int
	// scratch is temporary memory for rows that are needed only until they are copied into a protobuf-encoded
	// result.
	scratch engine.ScratchAllocator
}

// pendingKV is a key-value pair whose row has not been loaded yet.
type pendingKV struct {
	// kv receives the decoded row. It is nil if the caller needs only the encoded row.
	kv         *mvccpb.KeyValue
	revision   keyindex.Revision
	keysOnly   bool
	encodedRow []byte
}

// releasedRowSentinel marks a pendingKV whose encoded row has been decoded and released. It is an empty
// slice, because nil means that the row has not been loaded yet.
var releasedRowSentinel = []byte{}

// rowToLoad is a row to load from the engine. It holds the row's revision and batchIndex, the index of
// the pendingKV that receives the row.
type rowToLoad struct {
	mainRev    int64
	subRev     uint32
	batchIndex int32
}

var rowFetcherPool = sync.Pool{New: func() any { return new(rowFetcher) }}

// release returns the rowFetcher to the pool.
func (f *rowFetcher) release() {
	f.reset()
	f.kvAllocator = slabAllocator[mvccpb.KeyValue]{}
	f.expectedKVCount = 0
	f.rowCopier = nil
	f.bytesPerLoadStep = 0
	rowFetcherPool.Put(f)
}

func (f *rowFetcher) reset() {
	clear(f.kvs)
	clear(f.pendingKVs)
	clear(f.loadedRows)
	clear(f.rowsToCache)
	f.kvs = f.kvs[:0]
	f.pendingKVs = f.pendingKVs[:0]
	f.loadedRows = f.loadedRows[:0]
	f.rowsToCache = f.rowsToCache[:0]
	f.scratch.Reset()
}

// loadPendingKVs loads the rows that f still needs from the engine, and moves f's key-value pairs into res.
// The caller must not hold Store.mu.
func (v *readView) loadPendingKVs(f *rowFetcher, res *RangeResult, o RangeOptions) error {
	if o.ProtobufFieldTag != 0 {
		return v.loadEncodedKVs(f, res, o)
	}
	if err := v.store.loadRows(f, o.ReserveBytes); err != nil {
		return err
	}
	if o.ReserveBytes != nil && len(f.pendingKVs) == 0 {
		if err := o.ReserveBytes(totalKVSizeBytes(f.kvs)); err != nil {
			return err
		}
	}
	if res.KVs == nil && f.expectedKVCount > 0 {
		res.KVs = make([]*mvccpb.KeyValue, 0, f.expectedKVCount)
	}
	res.KVs = append(res.KVs, f.kvs...)
	f.reset()
	return nil
}

// loadEncodedKVs is loadPendingKVs for a protobuf-encoded result. It moves the rows to the result about one
// buffer at a time, so that a long read reuses its scratch memory instead of holding every row twice.
func (v *readView) loadEncodedKVs(f *rowFetcher, res *RangeResult, o RangeOptions) error {
	encoded := 0
	loaded := 0
	sizeBytes := 0
	err := v.store.loadRowsInBatches(f, o.ReserveBytes, func(batchRows, batchBytes int) {
		loaded += batchRows
		sizeBytes += batchBytes
		if sizeBytes >= responseBufferBytes || loaded == len(f.pendingKVs) {
			f.appendEncodedRows(res, o.ProtobufFieldTag, f.pendingKVs[encoded:loaded])
			clear(f.pendingKVs[encoded:loaded])
			f.scratch.Reset()
			encoded = loaded
			sizeBytes = 0
		}
	})
	f.reset()
	return err
}

// responseBufferBytes is the size of each buffer of a protobuf-encoded range result, unless a single
// key-value pair is larger. One buffer for a whole large result would delay every request: the Go runtime
// cannot pause a goroutine while it zeroes a new buffer, so a garbage collection, and with it most other
// goroutines, would have to wait.
const responseBufferBytes = 1 << 20

// responseBufferPool holds the buffers of sent responses for reuse, because the page faults of new buffers
// would cost more than copying the data into them.
var responseBufferPool sync.Pool

// ReleaseResponseBuffer returns a buffer to the pool. The caller must not use it afterwards.
func ReleaseResponseBuffer(buf []byte) {
	if cap(buf) <= responseBufferBytes {
		responseBufferPool.Put(&buf)
	}
}

// NewResponseBuffer returns an empty buffer with capacity for size bytes. The capacity is at most twice the
// size, because a response may wait a long time for a slow client, and memory limits count only its length,
// not its capacity.
func NewResponseBuffer(size int) []byte {
	b, _ := responseBufferPool.Get().(*[]byte)
	switch {
	case b == nil || cap(*b) < size: // allocate extra capacity, so that the buffer can be reused for a slightly larger response
		return make([]byte, 0, max(size, min(size+size/4, responseBufferBytes)))
	case cap(*b) > 2*size:
		responseBufferPool.Put(b)
		return make([]byte, 0, size)
	}
	return (*b)[:0]
}

// appendEncodedRows appends the raw rows to the result's last buffer, adding buffers as needed.
func (f *rowFetcher) appendEncodedRows(res *RangeResult, tag byte, kvs []pendingKV) {
	last := &res.EncodedKVs
	if n := len(res.MoreEncodedKVs); n > 0 {
		last = &res.MoreEncodedKVs[n-1]
	} else if *last == nil {
		*last = NewResponseBuffer(max(min(f.estimateResultBytes(kvs), responseBufferBytes), maxEncodedRowBytes(kvs[0].encodedRow)))
	}
	for i := range kvs {
		row := kvs[i].encodedRow
		if size := maxEncodedRowBytes(row); cap(*last)-len(*last) < size {
			res.MoreEncodedKVs = append(res.MoreEncodedKVs, NewResponseBuffer(max(size, responseBufferBytes)))
			last = &res.MoreEncodedKVs[len(res.MoreEncodedKVs)-1]
		}
		*last = appendRowAsProtoField(*last, tag, row)
	}
}

func appendRowAsProtoField(to []byte, tag byte, row []byte) []byte {
	return append(binary.AppendUvarint(append(to, tag), uint64(len(row))), row...)
}

// maxEncodedRowBytes returns an upper bound on the size of a row with its tag and length.
func maxEncodedRowBytes(row []byte) int { return 1 + binary.MaxVarintLen32 + len(row) }

// estimateResultBytes extrapolates the encoded size of the whole range result from its first rows.
func (f *rowFetcher) estimateResultBytes(kvs []pendingKV) (size int) {
	for i := range kvs {
		size += maxEncodedRowBytes(kvs[i].encodedRow)
	}
	if n := int64(len(kvs)); f.expectedKVCount > n {
		return int(f.expectedKVCount*int64(size)/n) + size/8
	}
	return size
}

// loadRows loads the rows of f.pendingKVs. All of them must exist in the engine: only a compaction removes
// rows, and it removes none that a read in progress can see (see Store.pinReader).
func (s *Store) loadRows(f *rowFetcher, reserve func(int) error) error {
	return s.loadRowsInBatches(f, reserve, func(int, int) {})
}

// loadRowsInBatches is like loadRows, and calls onBatch after each batch of consecutive f.pendingKVs.
func (s *Store) loadRowsInBatches(f *rowFetcher, reserve func(int) error, onBatch func(rows, sizeBytes int)) error {
	batchRows := maxFetchBatchRows
	if reserve != nil {
		batchRows = firstFetchBatchRows
	}
	for rest := f.pendingKVs; len(rest) > 0; {
		n := min(len(rest), batchRows)
		reservedBytes, err := s.loadRowBatch(f, rest[:n], reserve)
		if err != nil {
			return err
		}
		size := 0
		for i := range rest[:n] {
			size += rest[i].sizeBytes()
		}
		if reserve != nil {
			if err := reserve(size - reservedBytes); err != nil {
				return err
			}
			batchRows = min(max(cmp.Or(f.bytesPerLoadStep, fetchBatchBytes)*n/size, 1), maxFetchBatchRows)
			if f.bytesPerLoadStep > 0 {
				// At most double the batch size, because rows loaded beyond the caller's size limit are
				// discarded and must be read again later.
				batchRows = min(batchRows, 2*n)
			}
		}
		onBatch(n, size)
		rest = rest[n:]
	}
	return nil
}

// sizeBytes estimates the size of the key-value pair in an encoded response.
func (m *pendingKV) sizeBytes() int {
	if m.kv == nil {
		return kvOverheadBytes + len(m.encodedRow)
	}
	return kvSizeBytes(m.kv)
}

func kvSizeBytes(kv *mvccpb.KeyValue) int { return kvOverheadBytes + len(kv.Key) + len(kv.Value) }

func totalKVSizeBytes(kvs []*mvccpb.KeyValue) (n int) {
	for _, kv := range kvs {
		n += kvSizeBytes(kv)
	}
	return n
}

// loadRowBatch loads the rows for one batch of key-value pairs. If it needs several engine calls, it reserves
// memory for the loaded rows between the calls. It returns the number of bytes reserved.
func (s *Store) loadRowBatch(f *rowFetcher, batch []pendingKV, reserve func(int) error) (reservedBytes int, err error) {
	if s.rowCache != nil {
		if err := s.rowCache.fillFromCache(batch); err != nil {
			return 0, err
		}
	}
	if f.sortByRevision(batch); len(f.readOrder) == 0 {
		return 0, nil
	}
	clear(f.loadedRows) // keep a pooled rowFetcher from retaining the previous rows
	f.engineKeyBuffer = f.engineKeyBuffer[:0]
	f.engineKeys = f.engineKeys[:0]
	f.loadedRows = f.loadedRows[:0]
	// Allocate the full capacity now, so that the appends below do not move the buffer that engineKeys points
	// into.
	f.engineKeyBuffer = slices.Grow(f.engineKeyBuffer, len(batch)*(rowKeyLen+1))
	for _, p := range f.readOrder {
		from := len(f.engineKeyBuffer)
		f.engineKeyBuffer = appendRowKey(f.engineKeyBuffer, s.prefix, batch[p.batchIndex].revision)
		f.engineKeys = append(f.engineKeys, f.engineKeyBuffer[from:])
		f.loadedRows = append(f.loadedRows, nil)
	}
	var mem *engine.ScratchAllocator
	if batch[0].kv == nil {
		mem = &f.scratch
	}
	for done, read := 0, 0; ; {
		if done == read {
			n, err := s.getRows(f.engineKeys[done:], f.loadedRows[done:], mem)
			if err != nil {
				return reservedBytes, fmt.Errorf("read rows: %w", err)
			}
			read += n
		}
		n := read - done
		if f.rowCopier != nil && s.engine.InMemory() {
			n = f.copyRows(f.loadedRows[done:read])
		}
		clear(f.rowsToCache)
		f.rowsToCache = f.rowsToCache[:0]
		size := 0
		for i, p := range f.readOrder[done : done+n] {
			row := f.loadedRows[done+i]
			if err := batch[p.batchIndex].setRow(row); err != nil {
				return reservedBytes, err
			}
			if len(f.pendingKVs) < minLongReadRows || len(row) < minLargeRowBytes {
				f.rowsToCache = append(f.rowsToCache, cachedRow{rowRevision{p.mainRev, p.subRev}, row})
			}
			size += batch[p.batchIndex].sizeBytes()
		}
		if s.rowCache != nil && !f.skipCache {
			s.rowCache.add(f.rowsToCache)
		}
		if done += n; done == len(f.engineKeys) {
			return reservedBytes, nil
		}
		clear(f.loadedRows[:done])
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
func (f *rowFetcher) copyRows(rows [][]byte) int {
	size := 0
	for i, row := range rows {
		if size >= fetchBatchBytes {
			return i
		}
		if row != nil {
			rows[i] = f.rowCopier.copy(row)
		}
		size += len(row)
	}
	return len(rows)
}

// sortByRevision fills f.readOrder with the elements of part whose rows still have to be loaded, sorted by
// revision.
func (f *rowFetcher) sortByRevision(part []pendingKV) {
	f.readOrder = f.readOrder[:0]
	ascending := true
	for i := range part {
		if part[i].encodedRow != nil {
			continue
		}
		f.readOrder = append(f.readOrder, rowToLoad{part[i].revision.Main, part[i].revision.Sub, int32(i)})
		if ascending && i > 0 {
			ascending = part[i-1].revision.Before(part[i].revision)
		}
	}
	if !ascending {
		slices.SortFunc(f.readOrder, func(a, b rowToLoad) int {
			if a.mainRev != b.mainRev {
				return cmp.Compare(a.mainRev, b.mainRev)
			}
			return cmp.Compare(a.subRev, b.subRev)
		})
	}
}

func (s *Store) getRows(keys, rows [][]byte, mem *engine.ScratchAllocator) (n int, err error) {
	if len(keys) == 1 {
		rows[0], _, err = s.engine.Get(engine.RevisionsSpace, keys[0])
		return 1, err
	}
	return s.engine.GetMany(engine.RevisionsSpace, keys, rows, mem)
}

// withRow loads the row of a revision and passes it to the callback use. The callback may retain the row only
// if its mayKeep argument is true. For nonBlockingMaxBytes, see RangeOptions.NonBlockingMaxBytes.
func (s *Store) withRow(at keyindex.Revision, nonBlockingMaxBytes int, use func(row []byte, mayKeep bool) error) error {
	tooLong := func(row []byte) bool { return nonBlockingMaxBytes > 0 && len(row) > nonBlockingMaxBytes }
	if s.rowCache != nil {
		if row := s.rowCache.get(toRowRevision(at)); row != nil && !tooLong(row) {
			return use(row, false)
		}
		if nonBlockingMaxBytes > 0 {
			return ErrWouldBlock
		}
	}
	f := rowFetcherPool.Get().(*rowFetcher)
	defer rowFetcherPool.Put(f)
	f.engineKeyBuffer = appendRowKey(f.engineKeyBuffer[:0], s.prefix, at)
	row, _, err := s.engine.Get(engine.RevisionsSpace, f.engineKeyBuffer)
	switch {
	case err != nil:
		return fmt.Errorf("read rows: %w", err)
	case row == nil:
		return newMissingRowError(at)
	case tooLong(row):
		return ErrWouldBlock
	}
	if err := use(row, true); err != nil || s.rowCache == nil {
		return err
	}
	s.rowCache.add([]cachedRow{{toRowRevision(at), row}})
	return nil
}

func newMissingRowError(at keyindex.Revision) error {
	return fmt.Errorf("mvcc: row of revision %d.%d is missing: %w", at.Main, at.Sub, engine.ErrCorrupt)
}

// setRow stores a row loaded from the engine, and decodes it into m.kv unless that is nil.
func (m *pendingKV) setRow(row []byte) error {
	if row == nil {
		return newMissingRowError(m.revision)
	}
	m.encodedRow = row
	if m.kv == nil {
		return nil
	}
	if err := DecodeRow(row, m.kv); err != nil {
		return fmt.Errorf("revision %d.%d: %w", m.revision.Main, m.revision.Sub, err)
	}
	if m.keysOnly { // copy the key, because a slice of the row would keep the value in memory too
		m.kv.Key = bytes.Clone(m.kv.Key)
		m.kv.Value = nil
		m.kv.Lease = 0
		m.encodedRow = releasedRowSentinel
	}
	return nil
}
