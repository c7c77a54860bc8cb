package mvcc

import (
	"bytes"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"metastore.io/metastore/server/store/mvcc/keyindex"
)

// maxKeysPerLock is the maximum number of keys visited per acquisition of the index lock.
const maxKeysPerLock = 256

const (
	// maxFetchBatchRows is the maximum number of rows loaded from the engine at a time.
	maxFetchBatchRows = 16 * maxKeysPerLock
	// firstFetchBatchRows is the number of rows in the first batch of a read that has a size limit. Their
	// average size determines how many rows the later batches load, so that each is about fetchBatchBytes.
	firstFetchBatchRows = 8
	fetchBatchBytes     = 1 << 20
	// kvOverheadBytes estimates the size of an encoded mvccpb.KeyValue, excluding its key and value.
	kvOverheadBytes = 24
)

// Range reads the keys in key <= k < end at one revision. An empty end selects the single key, "\0" is
// unbounded, and any other end at or below key selects nothing.
func (s *Store) Range(key, end []byte, o RangeOptions) (RangeResult, error) {
	s.mu.RLock()
	v := readView{store: s, currentRev: s.publishedRev.Load(), compactRev: s.compactRev.Load()}
	rev, err := v.resolveRevision(o.Rev)
	if err != nil {
		s.mu.RUnlock()
		return s.failIfRetired(RangeResult{Rev: v.currentRev}, err)
	}
	p := s.pinReader()
	defer p.unpin()
	return s.failIfRetired(v.read(key, end, rev, o))
}

func (s *Store) failIfRetired(res RangeResult, err error) (RangeResult, error) {
	if s.IsRetired() {
		return RangeResult{}, ErrRetired
	}
	return res, err
}

// readView is the state that a read sees: either what is visible to clients, or that plus the uncommitted
// changes of the current write batch.
type readView struct {
	store                  *Store
	currentRev, compactRev int64
	// stagingWriter is the Writer whose uncommitted changes this read also sees. It is nil for a read outside
	// of a write batch.
	stagingWriter *Writer
	// readBeforeRev, if nonzero, hides all changes at or after this main and sub revision; see ReadPoint.
	readBeforeRev Revision
}

// visibleRevision returns the revision of a key that a read at rev sees. The caller must hold Store.mu.
func (v *readView) visibleRevision(id keyindex.KeyID, rev int64) (Revision, bool) {
	if v.readBeforeRev.Main != 0 {
		return v.store.index.VisibleRevisionBefore(id, v.readBeforeRev)
	}
	return v.store.index.VisibleRevision(id, rev)
}

// resolveRevision validates a requested revision and maps 0 or less to the current one.
func (v *readView) resolveRevision(rev int64) (int64, error) {
	switch {
	case rev <= 0:
		return v.currentRev, nil
	case rev > v.currentRev:
		return 0, ErrFutureRev
	case rev < v.compactRev:
		return 0, ErrCompacted
	}
	return rev, nil
}

// RangeEndToUpperBound converts a range end from etcd's convention to one in which nil is unbounded.
func RangeEndToUpperBound(end []byte) []byte {
	if len(end) == 1 && end[0] == 0 {
		return nil
	}
	return end
}

// read performs a range read. It must be called with Store.mu read-locked, and releases it.
func (v *readView) read(key, end []byte, rev int64, o RangeOptions) (RangeResult, error) {
	if len(end) == 0 && v.stagingWriter == nil && !o.CountOnly && !o.KeysOnly {
		return v.readSingleKey(key, rev, o)
	}
	if o.NonBlockingMaxBytes > 0 {
		v.store.mu.RUnlock()
		return RangeResult{}, ErrWouldBlock
	}
	res := RangeResult{Rev: v.currentRev}
	f := rowFetcherPool.Get().(*rowFetcher)
	defer f.release()
	if len(end) == 0 {
		if id := v.store.index.Find(key); id != 0 && v.collectKeyIfVisible(f, id, rev, o) {
			res.Count = 1
		}
		v.store.mu.RUnlock()
		return res, v.loadPendingKVs(f, &res, o)
	}
	to := RangeEndToUpperBound(end)
	countsBeyondLimit := o.Limit > 0 && !o.SkipCount
	switch {
	case rev == v.currentRev && v.readBeforeRev.Main == 0:
		res.Count = v.countLatestKeys(key, to)
	case o.CountOnly || countsBeyondLimit:
		var err error
		if res.Count, err = v.countOldKeys(key, to, rev, o); err != nil {
			return res, err
		}
		v.store.mu.RLock()
	}
	if o.CountOnly {
		v.store.mu.RUnlock()
		return res, nil
	}
	f.expectedKVCount = applyLimitToCount(res.Count, o.Limit)
	err := v.readRange(f, &res, key, to, rev, o)
	return res, err
}

// singleKeyResult holds the result of a single-key read in one allocation.
type singleKeyResult struct {
	kv  mvccpb.KeyValue
	kvs [1]*mvccpb.KeyValue
}

// readSingleKey reads a single key outside of a write batch. It must be called with Store.mu read-locked, and
// releases it.
func (v *readView) readSingleKey(key []byte, rev int64, o RangeOptions) (RangeResult, error) {
	s := v.store
	res := RangeResult{Rev: v.currentRev}
	var at keyindex.Revision
	id := s.index.Find(key)
	ok := false
	if id != 0 {
		at, ok = v.visibleRevision(id, rev)
	}
	s.mu.RUnlock()
	if !ok {
		return res, nil
	}
	sizeBytes := kvOverheadBytes
	err := s.withRow(at, o.NonBlockingMaxBytes, func(row []byte, mayKeep bool) error {
		if sizeBytes += len(row); o.ProtobufFieldTag != 0 {
			res.EncodedKVs = appendRowAsProtoField(slices.Grow(o.EncodeBuffer, maxEncodedRowBytes(row)), o.ProtobufFieldTag, row)
			return nil
		}
		if !mayKeep {
			row = bytes.Clone(row)
		}
		result := new(singleKeyResult)
		result.kvs[0] = &result.kv
		res.KVs = result.kvs[:]
		return (&pendingKV{kv: &result.kv, revision: at}).setRow(row)
	})
	if err == nil && o.ReserveBytes != nil {
		err = o.ReserveBytes(sizeBytes)
	}
	if err != nil {
		return RangeResult{Rev: v.currentRev}, err
	}
	res.Count = 1
	return res, nil
}

// applyLimitToCount returns how many keys a read with the given limit returns from a range that has count
// keys.
func applyLimitToCount(count, limit int64) int64 {
	if limit > 0 {
		return min(count, limit)
	}
	return count
}

// readRange reads a range in chunks. It must be called with Store.mu read-locked, and releases it. Dropping
// the lock between chunks is safe: revisions up to rev are immutable, later ones are ignored, and a new
// compaction waits for this read before it removes anything (see Store.pinReader).
func (v *readView) readRange(f *rowFetcher, res *RangeResult, from, to []byte, rev int64, o RangeOptions) error {
	walk := chunkedIndexIterator{fromKey: from, toKey: to}
	var pairsRead int64
	for {
		more := walk.visitNextChunk(v.store.index, func(id keyindex.KeyID, _ bool) bool {
			if o.Limit <= 0 || pairsRead < o.Limit {
				if v.collectKeyIfVisible(f, id, rev, o) {
					pairsRead++
				}
				return true
			}
			if !o.SkipCount {
				return false
			}
			_, visible := v.visibleRevision(id, rev)
			if visible {
				res.NextKey = v.store.index.AppendKey([]byte{}, id)
			}
			return !visible
		})
		v.store.mu.RUnlock()
		if !more || len(f.pendingKVs) >= maxFetchBatchRows || len(f.kvs) > len(f.pendingKVs) {
			if err := v.loadPendingKVs(f, res, o); err != nil {
				return err
			}
		}
		if !more {
			res.Count = max(res.Count, pairsRead) // the range was not counted in advance if reading it counts it
			return nil
		}
		if err := o.checkAborted(); err != nil {
			return err
		}
		v.store.mu.RLock()
	}
}

// checkAborted reserves 0 bytes, so that the caller can abort a long read if its client has disconnected.
func (o *RangeOptions) checkAborted() error {
	if o.ReserveBytes == nil {
		return nil
	}
	return o.ReserveBytes(0)
}

// chunkedIndexIterator iterates over a range of the index in chunks of bounded length.
type chunkedIndexIterator struct {
	fromKey, toKey []byte
	// resumeKeyBuffer is the memory that fromKey points into after the first chunk.
	resumeKeyBuffer []byte
}

// visitNextChunk calls fn for the keys of the next chunk until fn returns false, and reports whether more keys follow.
// The caller must hold Store.mu.
func (w *chunkedIndexIterator) visitNextChunk(x *keyindex.Index, fn func(id keyindex.KeyID, live bool) bool) (more bool) {
	n := 0
	x.Ascend(w.fromKey, w.toKey, func(id keyindex.KeyID, live bool) bool {
		if n == maxKeysPerLock {
			w.resumeKeyBuffer = x.AppendKey(w.resumeKeyBuffer[:0], id)
			w.fromKey = w.resumeKeyBuffer
			more = true
			return false
		}
		n++
		return fn(id, live)
	})
	return more
}

// collectKeyIfVisible reports whether a key exists at revision rev, and if so adds its key-value pair to f.
// The caller must hold Store.mu.
func (v *readView) collectKeyIfVisible(f *rowFetcher, id keyindex.KeyID, rev int64, o RangeOptions) bool {
	x := v.store.index
	at, ok := v.visibleRevision(id, rev)
	if !ok || o.CountOnly {
		return ok
	}
	if o.ProtobufFieldTag != 0 {
		f.pendingKVs = append(f.pendingKVs, pendingKV{revision: at})
		return true
	}
	kv := f.kvAllocator.allocate()
	f.kvs = append(f.kvs, kv)
	switch {
	case o.KeysOnly && at.EqualIgnoringTombstone(x.NewestRevision(id)):
		kv.Key = x.AppendKey(nil, id)
		kv.CreateRevision, kv.Version = x.CreateRevAndVersion(id)
		kv.ModRevision = at.Main
	case v.stagingWriter != nil && at.Main > v.stagingWriter.batchStartRev:
		row := v.stagingWriter.stagedKV(at)
		kv.Key = row.Key
		kv.CreateRevision = row.CreateRevision
		kv.ModRevision = row.ModRevision
		kv.Version = row.Version
		if !o.KeysOnly {
			kv.Value = row.Value
			kv.Lease = row.Lease
		}
	default:
		f.pendingKVs = append(f.pendingKVs, pendingKV{kv: kv, revision: at, keysOnly: o.KeysOnly})
	}
	return true
}
