package mvcc

import (
	"errors"
	"fmt"
	"sync/atomic"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc/keyindex"
)

// sweep is the physical phase of a compaction, which removes the rows that are no longer readable.
type sweep struct {
	// target is the compact revision.
	target int64
	// olderReaders counts the active readers that started before the sweep.
	olderReaders *atomic.Int64
	// hashScan runs hasher over all rows before any is removed; both are nil afterwards. The checksum is
	// discarded if the sweep was resumed after a restart, because some rows may be gone. If the store tracks
	// its size, the scan also computes freedBytes, the size of the rows to remove.
	hash       *hasher
	hashScan   *BackgroundScan
	freedBytes int64
	// next is the key at which the sweep resumes. Keys inserted before it have only revisions above
	// compactRev.
	next []byte
	// removed counts the rows of resumeKey that are already deleted from the engine. The index keeps their
	// revisions until the whole key is done, because each removal from a long history copies the rest of it.
	// No reader looks at them.
	removed int
	// removals lists the revisions that the current step removes from the index.
	removals []removal
}

// SweepStats counts finished sweeps and removed rows since the store was opened.
type SweepStats struct {
	Sweeps, Rows uint64
}

// removal schedules the n oldest revisions of a key for removal from the index.
type removal struct {
	id keyindex.ID
	n  int
}

// visitsPerRow is how many keys a step may visit for each row that it may remove. Most keys have nothing to
// remove.
const visitsPerRow = 16

var errBatchOpen = errors.New("mvcc: CompactStep or LargeDeleteStep called while a write batch is open")

// CompactStep removes up to about maxRows rows that no read at or after CompactRev can see, and reports
// whether none are left. It applies its own engine batch, so it must not be called between Store.BeginBatch
// and Publish.
//
// Nothing is removed until all large deletes have finished, all rows have been hashed, and all reads that
// started before the compaction have returned. offload can run the hashing on another goroutine; see
// NewBackgroundScan.
//
// A key's oldest revisions are removed first and its tombstone last, so an interrupted sweep cannot resurrect
// a deleted key.
func (s *Store) CompactStep(maxRows int, offload func(*BackgroundScan)) (done bool, err error) {
	if s.writer.open {
		return false, errBatchOpen
	}
	if s.HasPendingDeletes() {
		return false, nil
	}
	if s.sweep == nil {
		if s.finished.Load() >= s.CompactRev() {
			return true, nil
		}
		s.beginSweep(offload)
	}
	w := s.sweep
	if hashed, err := s.pollHash(maxRows); err != nil || !hashed || w.olderReaders.Load() != 0 {
		return false, err
	}
	b := engine.NewBatch()
	more := s.collectGarbage(b, max(maxRows, 1))
	if !more {
		s.putMarker(b, finishedName, w.target)
		s.maybeStageSize(b, sizeRecord{rev: s.Rev(), finished: w.target, bytes: s.RowBytes() - w.freedBytes})
	}
	if b.Len() > 0 {
		if err := s.engine.Apply(b); err != nil {
			return false, fmt.Errorf("compact to revision %d: %w", w.target, err)
		}
	}
	s.removeFromIndex(w.removals)
	if more {
		return false, nil
	}
	s.sweepStats.Sweeps++
	s.rowBytes.Add(-w.freedBytes)
	s.sweep = nil
	s.finished.Store(w.target)
	return s.BackgroundWorkDone(), nil
}

// SweepStats returns the totals of CompactStep. It must be called on the apply goroutine.
func (s *Store) SweepStats() SweepStats { return s.sweepStats }

func (s *Store) beginSweep(offload func(*BackgroundScan)) {
	s.mu.Lock()
	w := &sweep{target: s.compacted.Load(), olderReaders: &s.pinned[s.epoch]}
	s.epoch = 1 - s.epoch
	s.oldestRetained.Store(w.target)
	s.mu.Unlock()
	s.sweep = w
	if s.finished.Load() >= s.compactedAtOpen || s.tracksRowBytes() {
		w.hash = &hasher{store: s, compacted: s.finished.Load()}
		w.hash.begin(w.target)
		if s.tracksRowBytes() {
			w.hash.sweepTo = w.target
		}
		w.hashScan = NewBackgroundScan(w.hash.run, offload)
	}
}

// pollHash reports whether the sweep's hash scan has finished, and if so records its result.
func (s *Store) pollHash(maxRows int) (done bool, err error) {
	w := s.sweep
	if w.hash == nil {
		return true, nil
	}
	if done, err = w.hashScan.Done(maxRows); err != nil || !done {
		return false, err
	}
	if s.finished.Load() >= s.compactedAtOpen {
		s.storeHash(compactionHash{rev: w.target, compacted: w.hash.compacted, hash: w.hash.sum})
	}
	w.freedBytes, w.hash, w.hashScan = w.hash.freedBytes, nil, nil
	return true, nil
}

// collectGarbage stages the removal of up to maxRows rows and reports whether the sweep has more to do.
func (s *Store) collectGarbage(b *engine.Batch, maxRows int) (more bool) {
	w := s.sweep
	w.removals = w.removals[:0]
	rows, visits := maxRows, maxRows*visitsPerRow
	s.index.Ascend(w.next, nil, func(id keyindex.ID, _ bool) bool {
		n := s.index.Garbage(id, w.target)
		to := min(n, w.removed+rows)
		s.deleteRows(b, id, w.removed, to)
		rows -= to - w.removed
		visits--
		if w.removed = to; to == n {
			if n > 0 {
				w.removals = append(w.removals, removal{id, n})
			}
			if w.removed = 0; visits > 0 {
				return true
			}
		}
		w.next = s.index.AppendKey(w.next[:0], id)
		more = true
		return false
	})
	s.sweepStats.Rows += uint64(maxRows - rows)
	return more
}

// deleteRows stages the removal of a key's revisions at positions from..to-1, counted from the oldest.
func (s *Store) deleteRows(b *engine.Batch, id keyindex.ID, from, to int) {
	var key []byte
	for i := from; i < to; i++ {
		key = appendRowKey(key[:0], s.prefix, s.index.Revision(id, i))
		b.Delete(engine.Revisions, key)
	}
}

func (s *Store) removeFromIndex(removals []removal) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range removals {
		s.index.RemoveOldest(c.id, c.n)
	}
	s.updateFull()
}
