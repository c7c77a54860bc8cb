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
	// A size-limited read first loads firstFetchBatchRows rows. From their size, it estimates how many rows
	// make up fetchBatchBytes, and then loads that many at a time.
	firstFetchBatchRows = 8
	fetchBatchBytes     = 1 << 20
	// pairOverheadBytes is the size of an encoded pair without its key and value.
	pairOverheadBytes = 24
)

// Range reads the keys in key <= k < end at one revision. An empty end selects the single key, "\0" is
// unbounded, and any other end at or below key selects nothing.
func (s *Store) Range(key, end []byte, o RangeOptions) (RangeResult, error) {
	s.mu.RLock()
	v := view{store: s, current: s.published.Load(), compacted: s.compacted.Load()}
	rev, err := v.resolve(o.Rev)
	if err != nil {
		s.mu.RUnlock()
		return RangeResult{Rev: v.current}, err
	}
	p := s.pin()
	defer p.unpin()
	return v.read(key, end, rev, o)
}

// view is the state that a read sees: either the published state or the writer's.
type view struct {
	store              *Store
	current, compacted int64
	// staged is the writer whose rows are not in the engine yet. It is nil for reads of the published state.
	staged *Writer
	// readBeforeRev, if set, limits the read to earlier changes; see ReadPoint.
	before Revision
}

// visible returns the revision of a key that a read at rev sees. The caller must hold Store.mu.
func (v *view) visible(id keyindex.ID, rev int64) (Revision, bool) {
	if v.before.Main != 0 {
		return v.store.index.VisibleBefore(id, v.before)
	}
	return v.store.index.Visible(id, rev)
}

// resolve validates a requested revision and maps 0 or less to the current one.
func (v *view) resolve(rev int64) (int64, error) {
	switch {
	case rev <= 0:
		return v.current, nil
	case rev > v.current:
		return 0, ErrFutureRev
	case rev < v.compacted:
		return 0, ErrCompacted
	}
	return rev, nil
}

// UpperBound converts a range end from etcd's convention to one in which nil is unbounded.
func UpperBound(end []byte) []byte {
	if len(end) == 1 && end[0] == 0 {
		return nil
	}
	return end
}

// read performs a range read. It must be called with Store.mu read-locked, and releases it.
func (v *view) read(key, end []byte, rev int64, o RangeOptions) (RangeResult, error) {
	if len(end) == 0 && v.staged == nil && !o.CountOnly && !o.KeysOnly {
		return v.readOne(key, rev, o)
	}
	if o.NonBlockingMaxBytes > 0 {
		v.store.mu.RUnlock()
		return RangeResult{}, ErrWouldBlock
	}
	res := RangeResult{Rev: v.current}
	f := fetchPool.Get().(*fetch)
	defer f.release()
	if len(end) == 0 {
		if id := v.store.index.Find(key); id != 0 && v.collect(f, id, rev, o) {
			res.Count = 1
		}
		v.store.mu.RUnlock()
		return res, v.load(f, &res, o)
	}
	to := UpperBound(end)
	countKnown := rev == v.current && v.before.Main == 0
	if countKnown {
		res.Count = v.count(key, to)
		if o.CountOnly {
			v.store.mu.RUnlock()
			return res, nil
		}
		f.expectedPairs = limitCount(res.Count, o.Limit)
	}
	return res, v.readRange(f, &res, key, to, rev, o, countKnown)
}

// singleResult holds the result of a single-key read in one allocation.
type singleResult struct {
	kv  mvccpb.KeyValue
	kvs [1]*mvccpb.KeyValue
}

// readOne reads a single key from the published state. It must be called with Store.mu read-locked, and
// releases it.
func (v *view) readOne(key []byte, rev int64, o RangeOptions) (RangeResult, error) {
	s, res := v.store, RangeResult{Rev: v.current}
	var at keyindex.Revision
	id, ok := s.index.Find(key), false
	if id != 0 {
		at, ok = v.visible(id, rev)
	}
	s.mu.RUnlock()
	if !ok {
		return res, nil
	}
	sizeBytes := pairOverheadBytes
	err := s.withRow(at, o.NonBlockingMaxBytes, func(row []byte, mayKeep bool) error {
		if sizeBytes += len(row); o.EncodeTag != 0 {
			res.Encoded = appendEncoded(slices.Grow(o.EncodeTo, encodedBytes(row)), o.EncodeTag, row)
			return nil
		}
		if !mayKeep {
			row = bytes.Clone(row)
		}
		result := new(singleResult)
		result.kvs[0], res.KVs = &result.kv, result.kvs[:]
		return (&pendingPair{kv: &result.kv, at: at}).setRow(row)
	})
	if err == nil && o.Reserve != nil {
		err = o.Reserve(sizeBytes)
	}
	if err != nil {
		return RangeResult{Rev: v.current}, err
	}
	res.Count = 1
	return res, nil
}

// limitCount returns how many of count pairs a read with the given limit returns.
func limitCount(count, limit int64) int64 {
	if limit > 0 {
		return min(count, limit)
	}
	return count
}

// count returns the number of keys in a range at the view's latest revision. The caller must hold Store.mu.
func (v *view) count(from, to []byte) int64 {
	if v.staged != nil {
		return v.store.index.Count(from, to)
	}
	return v.store.index.CountPublished(from, to)
}

// readRange reads a range in chunks. It must be called with Store.mu read-locked, and releases it. Dropping
// the lock between chunks is safe: revisions up to rev are immutable, later ones are ignored, and the
// reader's registration (see Store.pinReader) keeps compactions from removing any.
func (v *view) readRange(f *fetch, res *RangeResult, from, to []byte, rev int64, o RangeOptions, countKnown bool) error {
	walk := walker{from: from, to: to}
	wantPairs := !o.CountOnly
	limit := o.Limit
	var total, pairsRead int64
	for {
		more := walk.chunk(v.store.index, func(id keyindex.ID, _ bool) bool {
			full := o.CountOnly || limit > 0 && pairsRead >= limit
			if full {
				if countKnown || o.SkipCount && wantPairs {
					return false
				}
				if _, ok := v.visible(id, rev); ok {
					total++
				}
				return true
			}
			if v.collect(f, id, rev, o) {
				total++
				pairsRead++
			}
			return true
		})
		v.store.mu.RUnlock()
		if wantPairs && (!more || len(f.pending) >= maxFetchBatchRows || len(f.kvs) > len(f.pending)) {
			if err := v.load(f, res, o); err != nil {
				return err
			}
		}
		if !more {
			break
		}
		if o.Reserve != nil { // lets the caller abort if its client has gone away
			if err := o.Reserve(0); err != nil {
				return err
			}
		}
		v.store.mu.RLock()
	}
	if !countKnown {
		res.Count = total
	}
	return nil
}

// walker iterates over a range of the index in chunks of bounded length.
type walker struct {
	from, to []byte
	// next backs fromKey after the first chunk.
	next []byte
}

// chunk calls fn for the keys of the next chunk until fn returns false, and reports whether more keys follow.
// The caller must hold Store.mu.
func (w *walker) chunk(x *keyindex.Index, fn func(id keyindex.ID, live bool) bool) (more bool) {
	n := 0
	x.Ascend(w.from, w.to, func(id keyindex.ID, live bool) bool {
		if n == maxKeysPerLock {
			w.next = x.AppendKey(w.next[:0], id)
			w.from, more = w.next, true
			return false
		}
		n++
		return fn(id, live)
	})
	return more
}

// collect adds a key's pair to f if the key is visible at rev, and reports whether it is. The caller must
// hold Store.mu.
func (v *view) collect(f *fetch, id keyindex.ID, rev int64, o RangeOptions) bool {
	x := v.store.index
	at, ok := v.visible(id, rev)
	if !ok || o.CountOnly {
		return ok
	}
	if o.EncodeTag != 0 {
		f.pending = append(f.pending, pendingPair{at: at})
		return true
	}
	kv := f.pairs.next()
	f.kvs = append(f.kvs, kv)
	switch {
	case o.KeysOnly && at.Same(x.Newest(id)):
		kv.Key = x.AppendKey(nil, id)
		kv.CreateRevision, kv.Version = x.Generation(id)
		kv.ModRevision = at.Main
	case v.staged != nil && at.Main > v.staged.base:
		row := v.staged.stagedKV(at)
		kv.Key, kv.CreateRevision, kv.ModRevision, kv.Version = row.Key, row.CreateRevision, row.ModRevision, row.Version
		if !o.KeysOnly {
			kv.Value, kv.Lease = row.Value, row.Lease
		}
	default:
		f.pending = append(f.pending, pendingPair{kv: kv, at: at, keysOnly: o.KeysOnly})
	}
	return true
}
