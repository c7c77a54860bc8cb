package mvcc

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc/keyindex"
)

// A replica replaces its keys with a snapshot of its source under the same key prefix. It retires the store,
// deletes the rows with DiscardRows, and builds a new store with an Importer.

// ErrRetired is returned by the reads of a retired store.
var ErrRetired = errors.New("the keyspace is a replica that is copying the data of its source; retry later")

// loadedAtIndexKey is the key in engine.MetaSpace of the Raft index at which the keys were last replaced. Its
// value has the format of a compact revision.
var loadedAtIndexKey = []byte("mvcc/loaded-at")

// metadataKeyPrefix starts all keys that this package owns in engine.MetaSpace.
var metadataKeyPrefix = []byte("mvcc/")

// maxRowsPerDiscard is the approximate number of rows in the range that NextDiscardRev returns.
const maxRowsPerDiscard = 4096

// NewRetiredStore returns a retired store without reading the engine.
func NewRetiredStore(e engine.Engine, prefix engine.KeyPrefix) *Store {
	s := newStore(e, prefix, CompactionState{ScheduledRev: neverCompactedRev}, keyindex.New(), new(WriterMemory))
	s.publishedRev.Store(firstRevision)
	s.Retire(0)
	return s
}

// Retire stops the store's background work and makes its reads fail, including those in progress. RowBytes
// returns rowBytes from then on. Only the apply goroutine may call Retire, and may do so repeatedly.
func (s *Store) Retire(rowBytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.retired.Store(true)
	s.activeCompaction = nil
	s.finishedCompactRev.Store(math.MaxInt64)
	s.pendingLargeDeleteCount.Store(0)
	s.rowBytes.Store(rowBytes)
}

// IsRetired reports whether Retire was called. A reader must check it after reading, because rows are deleted
// only after the store is retired.
func (s *Store) IsRetired() bool { return s.retired.Load() }

// NextDiscardRev returns the end of a range of revisions, starting at from, that is small enough for one
// DiscardRows call. It returns math.MaxInt64 for the last range.
func (s *Store) NextDiscardRev(from int64) (int64, error) {
	next, err := s.engine.ScanBounded(engine.RevisionsSpace, appendRevisionPrefix(nil, s.prefix, from), engine.PrefixEnd(s.prefix.NewKey()),
		maxRowsPerDiscard, func(_, _ []byte) error { return nil })
	if err != nil || next == nil {
		return math.MaxInt64, err
	}
	return int64(binary.BigEndian.Uint64(next[keyspacePrefixLen:])) + 1, nil
}

// DiscardRows adds to b the deletion of the metadata of a retired store, and of its rows in from <= revision <
// to. compactRev is the compact revision of the store that will replace it.
func (s *Store) DiscardRows(b *engine.Batch, from, to, compactRev int64) error {
	deleteRange := func(space engine.Space, from, to []byte) error {
		return s.engine.Scan(space, from, to, func(key, _ []byte) (bool, error) {
			b.Delete(space, key)
			return true, nil
		})
	}
	metadata := s.prefix.NewKey(metadataKeyPrefix)
	err := errors.Join(deleteRange(engine.MetaSpace, metadata, engine.PrefixEnd(metadata)),
		deleteRange(engine.RevisionsSpace, appendRevisionPrefix(nil, s.prefix, from), appendRevisionPrefix(nil, s.prefix, to)))
	if err != nil {
		return fmt.Errorf("discard revisions from %d: %w", from, err)
	}
	CompactionState{ScheduledRev: compactRev, FinishedRev: neverCompactedRev}.WriteToBatch(b, s.prefix)
	return nil
}

// InvalidateCheckpoints makes OpenCheckpoint reject the index checkpoints from before a Raft index.
func (w *Writer) InvalidateCheckpoints(index uint64) {
	w.store.putCompactionRev(w.batch, loadedAtIndexKey, int64(index))
}

// BumpRevision raises the revision by n and compacts all earlier revisions.
func (w *Writer) BumpRevision(n int64) error {
	w.rev += n
	return w.Compact(w.rev)
}
