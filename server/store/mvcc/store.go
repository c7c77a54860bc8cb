package mvcc

import (
	"fmt"
	"sync"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc/keyindex"
)

// Store keeps the revisions of one keyspace.
type Store struct {
	engine engine.Engine
	prefix engine.Prefix
	// cache is nil where the engine has its rows in memory.
	cache *rowCache
	// shared says that this is one of many stores in the engine, see OpenShared.
	shared bool

	// mu guards index, published, compacted and epoch. The writer holds mu for a limited
	// number of changes to the index. A reader holds mu while it visits a limited number of
	// keys. It is not held while the engine is called.
	mu    sync.RWMutex
	index *keyindex.Index
	// published is the newest revision that readers see. compacted is the oldest revision that
	// they may ask for. The writer changes both together under mu. Rev and CompactRev load
	// them without it. Invariant: compacted <= published; neither ever falls.
	published, compacted atomic.Int64

	// finished is the revision of the newest compaction that is done. Written by the
	// goroutine that applies.
	finished atomic.Int64

	// sweptTo is SweptTo. The goroutine that applies changes it under mu.
	sweptTo atomic.Int64

	// deleting counts the large deletes that lack rows. The goroutine that applies changes it under mu.
	deleting atomic.Int32

	// changed counts the rows that were written since the store was opened.
	changed atomic.Int64

	// maxKeys is MaxKeys, or less in tests.
	maxKeys int
	full    atomic.Bool

	// rowBytes is the length of the rows' keys and values. Written by the goroutine
	// that applies; see size.go.
	rowBytes atomic.Int64

	// hashes has the hashes of the last compactions, the oldest first. The sweep adds them under
	// mu.
	hashes []compactionHash

	// pinned counts the readers that are under way, by the epoch in which they began. A
	// reader checks its revision against compacted or sweptTo, and pins itself without releasing
	// mu in between. A sweep begins a new epoch and waits until the old one has no readers.
	// So all readers beside a sweep read at or above the compact revision, and the sweep
	// removes nothing that is visible there.
	// Invariant: outside of a sweep's wait, pinned[1-epoch] is 0.
	pinned [2]atomic.Int64
	epoch  int

	// The rest belongs to the applying goroutine.
	writer Writer
	// writtenSinceStep counts the rows that batches have written while DeleteStep had work.
	writtenSinceStep int
	// onDetach may be nil, see OnDetach.
	onDetach func(lease int64, key []byte)
	// sweep is the compaction under way. resumed is the revision of the last compaction that an
	// earlier run began; some of its rows may be gone already.
	sweep   *sweep
	swept   Swept
	resumed int64
	// noted is the last note of rowBytes in the engine.
	noted rowSize
}

// Open reads the rows with the prefix and rebuilds the index. A compaction that was not
// finished is in force at once, and CompactStep goes on with it. A large delete that was not
// finished gets its last rows now.
func Open(e engine.Engine, prefix engine.Prefix) (*Store, error) {
	c, err := ReadCompaction(e, prefix)
	if err != nil {
		return nil, err
	}
	return newStore(e, prefix, c, keyindex.New(), new(Memory)).open(c)
}

// OpenShared is Open for one of many stores in an engine. It counts its rows with every
// engine, and its cache is small.
func OpenShared(e engine.Engine, prefix engine.Prefix, m *Memory) (*Store, error) {
	c, err := ReadCompaction(e, prefix)
	if err != nil {
		return nil, err
	}
	return newShared(e, prefix, c, m).open(c)
}

func newShared(e engine.Engine, prefix engine.Prefix, c Compaction, m *Memory) *Store {
	s := newStore(e, prefix, c, keyindex.New(), m)
	s.shared = true
	if s.cache != nil {
		s.cache.maxBytes = sharedCacheBytes
	}
	return s
}

// Emptied returns a store without keys at the same revision. s does not change.
func (s *Store) Emptied() *Store {
	e := newShared(s.engine, s.prefix, Compaction{Scheduled: s.CompactRev(), Finished: s.finished.Load()}, new(Memory))
	e.published.Store(s.Rev())
	return e
}

func (s *Store) open(c Compaction) (*Store, error) {
	last, err := s.restore(maxSortedBytes)
	if err != nil {
		return nil, fmt.Errorf("restore the revisions with the prefix %d: %w", s.prefix, err)
	}
	notes, err := readDeletions(s.engine, s.prefix)
	if err != nil {
		return nil, err
	}
	for _, d := range notes { // its revision may have no row yet
		last.Main = max(last.Main, d.First.Main)
	}
	s.begin(c.newest(last.Main))
	if err := s.finishDeletions(notes); err != nil {
		return nil, fmt.Errorf("finish the deletes with the prefix %d: %w", s.prefix, err)
	}
	return s, nil
}

// begin publishes what was restored.
func (s *Store) begin(rev int64) {
	s.index.Publish()
	s.noteFull()
	s.published.Store(rev)
}

// maxSortedBytes bounds the memory for sorting at a start. A member must be able to start with
// the memory that it needs to run. So sorting may use about as much as garbage takes in a
// running member.
const maxSortedBytes = 48 << 20

// restore rebuilds the index. It first sorts as many rows as fit into about sortedBytes of
// memory, which is the fastest way. It adds the other rows one by one.
func (s *Store) restore(sortedBytes int) (last keyindex.Revision, err error) {
	var kv mvccpb.KeyValue
	var sizeBytes int64
	prefix := s.prefix.Key()
	var sorter *keyindex.Sorter
	if !s.shared { // shared stores are small
		sorter = keyindex.NewSorter()
	}
	err = s.engine.Scan(engine.Revisions, prefix, engine.PrefixEnd(prefix), func(key, row []byte) (bool, error) {
		at, err := readRow(key, row, &kv)
		if err != nil {
			return false, err
		}
		last = at
		sizeBytes += rowLen(key, row)
		if sorter == nil {
			s.index.Restore(kv.Key, at, kv.CreateRevision, kv.Version, kv.Lease)
			return true, nil
		}
		sorter.Add(kv.Key, at, kv.CreateRevision, kv.Version, kv.Lease)
		if sorter.SizeBytes() >= sortedBytes {
			err = s.takeSorted(sorter)
			sorter = nil
		}
		return err == nil, err
	})
	if err == nil && sorter != nil {
		err = s.takeSorted(sorter)
	}
	s.rowBytes.Store(sizeBytes)
	return last, err
}

// takeSorted gives an empty store the index of sorted rows.
func (s *Store) takeSorted(rows *keyindex.Sorter) (err error) {
	rows.End()
	if s.index, err = rows.Index(); err != nil { // for example, two rows of a key have the same revision
		return fmt.Errorf("%w: %w", engine.ErrCorrupt, err)
	}
	return nil
}

// readRow decodes a row as an engine has it. The pair shares the row's memory.
func readRow(key, row []byte, kv *mvccpb.KeyValue) (keyindex.Revision, error) {
	at, err := parseRowKey(key)
	if err != nil {
		return keyindex.Revision{}, err
	}
	kv.Key, kv.CreateRevision, kv.Version, kv.Lease = nil, 0, 0, 0
	if err := DecodeRow(row, kv); err != nil {
		return keyindex.Revision{}, fmt.Errorf("revision %d.%d: %w", at.Main, at.Sub, err)
	}
	if at.Tombstone { // a deleted key has no lease, whatever an imported row says
		kv.Lease = 0
	}
	return at, nil
}

func newStore(e engine.Engine, prefix engine.Prefix, c Compaction, x *keyindex.Index, m *Memory) *Store {
	s := &Store{engine: e, prefix: prefix, index: x, resumed: c.Scheduled, maxKeys: MaxKeys}
	s.finished.Store(c.Finished)
	s.writer.init(s, m)
	s.compacted.Store(c.Scheduled)
	s.sweptTo.Store(c.Scheduled)
	if !e.InMemory() {
		s.cache = newRowCache(s.Keys)
	}
	return s
}

// Keys returns the number of keys, with deleted ones that a compaction has not removed.
func (s *Store) Keys() int {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.index.Len()
}

// MaxKeys is the number of keys at which a store is full. The index then still has room for the
// puts that are under way.
const MaxKeys = keyindex.MaxKeys / 8 * 7

// Full tells whether the store has so many keys that it must get no new ones.
func (s *Store) Full() bool { return s.full.Load() }

// noteFull is called when the number of keys has changed.
func (s *Store) noteFull() {
	if full := s.index.Len() >= s.maxKeys; full != s.full.Load() {
		s.full.Store(full)
	}
}

// Rev is the newest published revision.
func (s *Store) Rev() int64 { return s.published.Load() }

// Changed is how many rows were written since the store was opened.
func (s *Store) Changed() int64 { return s.changed.Load() }

// CompactRev is the revision of the last compaction, the oldest one that can
// be read; -1 when there was none.
func (s *Store) CompactRev() int64 { return s.compacted.Load() }

// AttachedKeys calls fn for every live key that has a lease, in the order of the keys.
// fn may keep key. Only the applying goroutine may call it.
func (s *Store) AttachedKeys(fn func(lease int64, key []byte)) {
	if !s.index.HasLeases() {
		return
	}
	s.index.Ascend(nil, nil, func(id keyindex.ID, _ bool) bool {
		if lease := s.index.Lease(id); lease != 0 {
			fn(lease, s.index.AppendKey(nil, id))
		}
		return true
	})
}

// OnDetach names the function that hears of deleted keys that had a lease. It is called on the goroutine
// that applies, when the row of the delete is staged, and must not keep key. For a large delete, that is
// later than DeleteRange, but before the key is put again.
func (s *Store) OnDetach(fn func(lease int64, key []byte)) { s.onDetach = fn }

func (s *Store) detach(lease int64, key []byte) {
	if lease != 0 && s.onDetach != nil {
		s.onDetach(lease, key)
	}
}

// LeaseOf returns the lease of a key, 0 if it has none or is deleted. It sees staged changes.
func (s *Store) LeaseOf(key []byte) int64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.index.Lease(s.index.Find(key))
}

// pin is a reader under way.
type pin struct{ count *atomic.Int64 }

// pin registers a reader that has checked its revision. The caller has held mu since that
// check. unpin needs no lock.
func (s *Store) pin() pin {
	p := pin{&s.pinned[s.epoch]}
	p.count.Add(1)
	return p
}

func (p pin) unpin() { p.count.Add(-1) }
