package mvcc

import (
	"fmt"
	"sync"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc/keyindex"
)

// Store is the multi-version key-value store of one keyspace.
type Store struct {
	engine engine.Engine
	prefix engine.KeyPrefix
	// rowCache caches rows read from an on-disk engine. It is nil for a memory engine.
	rowCache *rowCache
	// countCache caches the key counts of paginated lists.
	countCache countCache
	// retired is set by Retire.
	retired atomic.Bool
	// sharesEngine is set if this is one of many stores in the engine; see OpenShared.
	sharesEngine bool

	// mu guards index, publishedRev, compactRev and readerEpoch. The writer holds it for a bounded number of
	// index changes, and a reader for a bounded number of keys. It is never held during an engine call.
	mu    sync.RWMutex
	index *keyindex.Index
	// publishedRev is the latest revision visible to readers, and compactRev the oldest one that they may
	// request. The writer updates both together under mu; Rev and CompactRev load them without it. Invariant:
	// compactRev <= publishedRev, and neither ever decreases.
	publishedRev, compactRev atomic.Int64

	// finishedCompactRev is the revision of the latest completed compaction. Only the apply goroutine writes it.
	finishedCompactRev atomic.Int64

	// oldestRetainedRev is the oldest revision whose rows no compaction has started to remove. The apply
	// goroutine writes it under mu.
	oldestRetainedRev atomic.Int64

	// pendingLargeDeleteCount counts the large deletes with unwritten tombstones. The apply goroutine writes it under
	// mu.
	pendingLargeDeleteCount atomic.Int32

	// writtenRowCount counts the rows written since the store was opened.
	writtenRowCount atomic.Int64

	// maxKeys is MaxKeys, or less in tests.
	maxKeys         int
	keyLimitReached atomic.Bool

	// rowBytes is the size of the rows' keys and values; see size.go. Only the apply goroutine writes it.
	rowBytes atomic.Int64

	// rowSizesIncorrect is set by RowSizes.MarkIncorrect.
	rowSizesIncorrect atomic.Bool

	// hashesCompactions is set by EnableCompactionHashes.
	hashesCompactions bool
	// hashes is guarded by mu.
	hashes hashCache

	// readerCountByEpoch lets a compaction wait for the reads that started before it. It counts the reads in
	// progress by the epoch, 0 or 1, in which they started.
	//
	// A read checks its revision against compactRev or oldestRetainedRev and increments its counter without
	// releasing mu in between. A physicalCompaction switches to the other epoch and waits until the old counter
	// is 0. Any read that runs while rows are being removed is therefore at or above the compact revision,
	// and needs none of those rows.
	//
	// Invariant: readerCountByEpoch[1-readerEpoch] is 0 except while a physicalCompaction waits.
	readerCountByEpoch [2]atomic.Int64
	readerEpoch        int

	// Only the apply goroutine may access this field and the ones below.
	writer Writer
	// onLeaseDetach is the optional callback set by OnLeaseDetach.
	onLeaseDetach func(lease int64, key []byte)
	// activeCompaction is the compaction whose rows are being removed, or nil.
	activeCompaction *physicalCompaction
	compactionStats  CompactionStats
	// compactRevAtOpen is the store's compact revision at the time it was opened. The compaction to that
	// revision may have been interrupted after removing some of its rows.
	compactRevAtOpen int64
}

// Open rebuilds the index from the rows under prefix. An unfinished compaction takes effect immediately, and
// CompactStep resumes it. Unfinished large deletes are completed before Open returns.
func Open(e engine.Engine, prefix engine.KeyPrefix) (*Store, error) {
	c, err := ReadCompactionState(e, prefix)
	if err != nil {
		return nil, err
	}
	return newStore(e, prefix, c, keyindex.New(), new(WriterMemory)).open(c)
}

// OpenShared is like Open for one of many small stores that share an engine. Such a store has a small row
// cache.
func OpenShared(e engine.Engine, prefix engine.KeyPrefix, m *WriterMemory) (*Store, error) {
	c, err := ReadCompactionState(e, prefix)
	if err != nil {
		return nil, err
	}
	return newSharedStore(e, prefix, c, m).open(c)
}

func newSharedStore(e engine.Engine, prefix engine.KeyPrefix, c CompactionState, m *WriterMemory) *Store {
	s := newStore(e, prefix, c, keyindex.New(), m)
	s.sharesEngine = true
	if s.rowCache != nil {
		s.rowCache.maxBytes = maxSharedStoreCacheBytes
	}
	return s
}

// RetiredCopy returns a retired store at the same revision as s. It holds no keys, and its reads fail.
func (s *Store) RetiredCopy() *Store {
	e := newSharedStore(s.engine, s.prefix,
		CompactionState{ScheduledRev: s.CompactRev(), FinishedRev: s.finishedCompactRev.Load()}, new(WriterMemory))
	e.publishedRev.Store(s.Rev())
	e.Retire(0)
	return e
}

func (s *Store) open(c CompactionState) (*Store, error) {
	last, err := s.rebuildIndex(maxStartupSortBytes)
	if err != nil {
		return nil, fmt.Errorf("rebuild the key index for prefix %d: %w", s.prefix, err)
	}
	intents, err := readPendingDeleteRecords(s.engine, s.prefix)
	if err != nil {
		return nil, err
	}
	// The store's latest revision may have no rows yet, if it is a delete whose tombstones are written in the
	// background.
	for _, d := range intents {
		last.Main = max(last.Main, d.FirstTombstoneRev.Main)
	}
	s.publishLoadedIndex(c.currentRev(last.Main))
	if err := s.finishLargeDeletes(intents); err != nil {
		return nil, fmt.Errorf("finish pending large deletes for prefix %d: %w", s.prefix, err)
	}
	return s, nil
}

// publishLoadedIndex makes the rebuilt index visible at revision rev.
func (s *Store) publishLoadedIndex(rev int64) {
	s.index.Publish()
	s.updateKeyLimitReached()
	s.publishedRev.Store(rev)
}

// maxStartupSortBytes limits the memory used for sorting rows when the key index is rebuilt at startup. It is
// about the amount of garbage that a running member accumulates between collections, so a member needs no
// more memory to start than to run.
const maxStartupSortBytes = 48 << 20

// rebuildIndex builds the index from the stored rows. It sorts as many rows as fit into about sortedBytes of
// memory, which is fastest, and inserts the rest one by one.
func (s *Store) rebuildIndex(sortedBytes int) (last keyindex.Revision, err error) {
	var kv mvccpb.KeyValue
	var sizeBytes int64
	prefix := s.prefix.NewKey()
	var sorter *keyindex.RevisionSorter
	if !s.sharesEngine { // sorting does not pay off for stores that share an engine, because they are small
		sorter = keyindex.NewRevisionSorter()
	}
	err = s.engine.Scan(engine.RevisionsSpace, prefix, engine.PrefixEnd(prefix), func(key, row []byte) (bool, error) {
		at, err := decodeKeyAndRow(key, row, &kv)
		if err != nil {
			return false, err
		}
		last = at
		sizeBytes += rowSizeBytes(at, kv.Key)
		if sorter == nil {
			s.index.RestoreRevision(kv.Key, at, kv.CreateRevision, kv.Version, kv.Lease)
			return true, nil
		}
		sorter.Add(kv.Key, at, kv.CreateRevision, kv.Version, kv.Lease)
		if sorter.SizeBytes() >= sortedBytes {
			err = s.buildIndexFromSortedRows(sorter)
			sorter = nil
		}
		return err == nil, err
	})
	if err == nil && sorter != nil {
		err = s.buildIndexFromSortedRows(sorter)
	}
	s.rowBytes.Store(sizeBytes)
	return last, err
}

// buildIndexFromSortedRows builds the index of an empty store from sorted rows.
func (s *Store) buildIndexFromSortedRows(rows *keyindex.RevisionSorter) (err error) {
	rows.Finish()
	if s.index, err = rows.BuildIndex(); err != nil {
		// The rows are inconsistent, e.g. a key has the same revision twice.
		return fmt.Errorf("%w: %w", engine.ErrCorrupt, err)
	}
	return nil
}

// decodeKeyAndRow decodes an engine key and row. kv aliases the row afterwards.
func decodeKeyAndRow(key, row []byte, kv *mvccpb.KeyValue) (keyindex.Revision, error) {
	at, err := parseRowKey(key)
	if err != nil {
		return keyindex.Revision{}, err
	}
	kv.Key = nil
	kv.CreateRevision = 0
	kv.Version = 0
	kv.Lease = 0
	if err := DecodeRow(row, kv); err != nil {
		return keyindex.Revision{}, fmt.Errorf("revision %d.%d: %w", at.Main, at.Sub, err)
	}
	if at.Tombstone { // ignore the lease field of an imported tombstone, because a deleted key has no lease
		kv.Lease = 0
	} else {
		at.RowBytes = uint32(len(row))
	}
	return at, nil
}

func newStore(e engine.Engine, prefix engine.KeyPrefix, c CompactionState, x *keyindex.Index, m *WriterMemory) *Store {
	s := &Store{engine: e, prefix: prefix, index: x, compactRevAtOpen: c.ScheduledRev, maxKeys: MaxKeys}
	s.finishedCompactRev.Store(c.FinishedRev)
	s.writer.init(s, m)
	s.compactRev.Store(c.ScheduledRev)
	s.oldestRetainedRev.Store(c.ScheduledRev)
	if !e.InMemory() {
		s.rowCache = newRowCache(s.KeyCount)
	}
	return s
}

// KeyCount returns the number of keys in the index, including deleted keys that have not been compacted.
func (s *Store) KeyCount() int {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.index.Len()
}

// IndexSize returns the estimated memory of the key index.
func (s *Store) IndexSize() keyindex.Size {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.index.Size()
}

// MaxKeys is the number of keys at which a store stops accepting new keys. It is below the key index's hard
// limit, to leave room for puts that are already in flight.
const MaxKeys = keyindex.MaxKeys / 8 * 7

// IsKeyLimitReached reports whether the store has reached MaxKeys and must not accept new keys.
func (s *Store) IsKeyLimitReached() bool { return s.keyLimitReached.Load() }

// updateKeyLimitReached recomputes the result of IsKeyLimitReached. It must be called after the number of
// keys has changed.
func (s *Store) updateKeyLimitReached() {
	if full := s.index.Len() >= s.maxKeys; full != s.keyLimitReached.Load() {
		s.keyLimitReached.Store(full)
	}
}

// Rev returns the latest revision that is visible to readers.
func (s *Store) Rev() int64 { return s.publishedRev.Load() }

// RowsWritten returns the number of rows written since the store was opened.
func (s *Store) RowsWritten() int64 { return s.writtenRowCount.Load() }

// CompactRev returns the revision of the latest compaction, which is the oldest readable revision, or -1 if
// there was none.
func (s *Store) CompactRev() int64 { return s.compactRev.Load() }

// ForEachLeasedKey calls fn, in key order, for every live key that has a lease. fn may retain key. Only the apply
// goroutine may call it.
func (s *Store) ForEachLeasedKey(fn func(lease int64, key []byte)) {
	if !s.index.HasLeases() {
		return
	}
	s.index.Ascend(nil, nil, func(id keyindex.KeyID, _ bool) bool {
		if lease := s.index.Lease(id); lease != 0 {
			fn(lease, s.index.AppendKey(nil, id))
		}
		return true
	})
}

// OnLeaseDetach sets the callback for deleted keys that had a lease. The callback runs on the apply goroutine
// when the key's tombstone is added to an engine batch, and must not retain key. For a large delete, that
// happens after DeleteRange returns, but always before the key is put again.
func (s *Store) OnLeaseDetach(fn func(lease int64, key []byte)) { s.onLeaseDetach = fn }

func (s *Store) notifyLeaseDetach(lease int64, key []byte) {
	if lease != 0 && s.onLeaseDetach != nil {
		s.onLeaseDetach(lease, key)
	}
}

// LeaseOf returns the lease of a key, or 0 if the key has none or does not exist. It also sees the changes of
// a write batch that is still open.
func (s *Store) LeaseOf(key []byte) int64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.index.Lease(s.index.Find(key))
}

// readerPin represents a read in progress, which a new compaction must wait for; see
// Store.readerCountByEpoch.
type readerPin struct{ readerCount *atomic.Int64 }

// pinReader registers a read in progress, so that a new compaction removes no rows until unpin is called. The
// caller must have held mu continuously since it checked that the read's revision is not compacted. unpin
// needs no lock.
func (s *Store) pinReader() readerPin {
	p := readerPin{&s.readerCountByEpoch[s.readerEpoch]}
	p.readerCount.Add(1)
	return p
}

func (p readerPin) unpin() { p.readerCount.Add(-1) }
