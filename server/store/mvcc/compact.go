package mvcc

import (
	"errors"
	"fmt"
	"sync/atomic"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc/keyindex"
)

// sweep removes the rows that one compaction made unreadable.
type sweep struct {
	// target is the revision that is compacted to.
	target int64
	// wait counts the readers that began before the sweep.
	wait *atomic.Int64
	// hashing reads all rows before any is removed, with its state in hash. Both are nil
	// afterwards. The sum is not used if an earlier run of the member has already removed some
	// rows. If the store counts its rows, the hasher also computes freedBytes, the length of the
	// rows that the sweep removes.
	hash       *hasher
	hashing    *Reading
	freedBytes int64
	// next is the key to go on with. Keys that are added before it have only
	// revisions above the target.
	next []byte
	// removed counts the oldest rows of the key next that are already removed. The index keeps
	// their revisions until the key is done, since each removal from a long history copies the
	// rest of it. No reader looks at them.
	removed int
	// removals lists the revisions that a step removes from the index.
	removals []removal
}

// Swept counts finished sweeps and removed rows since the store was opened.
type Swept struct {
	Sweeps, Rows uint64
}

// removal says that the n oldest revisions of a key are to be removed from the index.
type removal struct {
	id keyindex.ID
	n  int
}

// A step looks at up to visitsPerRow keys for each row that it may remove, since most keys have
// nothing to remove.
const visitsPerRow = 16

var errBatchOpen = errors.New("mvcc: a step inside of a batch")

// CompactStep removes up to about maxRows rows that no read at or after
// CompactRev can see, and tells whether none is left. It applies a batch of its
// own, so it must not be called between Store.Writer and Publish. It removes nothing
// before all large deletes are finished, all rows are hashed, and all reads that began before the
// compaction have ended.
// beside can hand the hashing to another goroutine, see NewReading.
//
// The oldest revisions of a key are removed first and its tombstone last, so that an
// interrupted sweep does not revive a deleted key.
func (s *Store) CompactStep(maxRows int, beside func(*Reading)) (done bool, err error) {
	if s.writer.open {
		return false, errBatchOpen
	}
	if s.Deleting() {
		return false, nil
	}
	if s.sweep == nil {
		if s.finished.Load() >= s.CompactRev() {
			return true, nil
		}
		s.beginSweep(beside)
	}
	w := s.sweep
	if hashed, err := s.hashed(maxRows); err != nil || !hashed || w.wait.Load() != 0 {
		return false, err
	}
	b := engine.NewBatch()
	more := s.collectGarbage(b, max(maxRows, 1))
	if !more {
		s.putMarker(b, finishedName, w.target)
		s.noteSize(b, rowSize{rev: s.Rev(), finished: w.target, bytes: s.RowBytes() - w.freedBytes})
	}
	if b.Len() > 0 {
		if err := s.engine.Apply(b); err != nil {
			return false, fmt.Errorf("compact to revision %d: %w", w.target, err)
		}
	}
	s.forget(w.removals)
	if more {
		return false, nil
	}
	s.swept.Sweeps++
	s.rowBytes.Add(-w.freedBytes)
	s.sweep = nil
	s.finished.Store(w.target)
	return s.Settled(), nil
}

// Swept returns the counts of CompactStep. Only the goroutine of CompactStep may call it.
func (s *Store) Swept() Swept { return s.swept }

func (s *Store) beginSweep(beside func(*Reading)) {
	s.mu.Lock()
	w := &sweep{target: s.compacted.Load(), wait: &s.pinned[s.epoch]}
	s.epoch = 1 - s.epoch
	s.sweptTo.Store(w.target)
	s.mu.Unlock()
	s.sweep = w
	if s.finished.Load() >= s.resumed || s.countsRows() {
		w.hash = &hasher{store: s, compacted: s.finished.Load()}
		w.hash.begin(w.target)
		if s.countsRows() {
			w.hash.sweepTo = w.target
		}
		w.hashing = NewReading(w.hash.run, beside)
	}
}

// hashed tells whether all rows are hashed, and then takes the result.
func (s *Store) hashed(maxRows int) (done bool, err error) {
	w := s.sweep
	if w.hash == nil {
		return true, nil
	}
	if done, err = w.hashing.Done(maxRows); err != nil || !done {
		return false, err
	}
	if s.finished.Load() >= s.resumed {
		s.remember(compactionHash{rev: w.target, compacted: w.hash.compacted, hash: w.hash.sum})
	}
	w.freedBytes, w.hash, w.hashing = w.hash.freedBytes, nil, nil
	return true, nil
}

// collectGarbage stages the removal of up to maxRows rows and tells whether the sweep
// has to go on.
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
	s.swept.Rows += uint64(maxRows - rows)
	return more
}

// deleteRows stages the removal of a key's revisions from..to-1, counted from the oldest.
func (s *Store) deleteRows(b *engine.Batch, id keyindex.ID, from, to int) {
	var key []byte
	for i := from; i < to; i++ {
		key = appendRowKey(key[:0], s.prefix, s.index.Revision(id, i))
		b.Delete(engine.Revisions, key)
	}
}

// forget removes the revisions from the index.
func (s *Store) forget(removals []removal) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range removals {
		s.index.RemoveOldest(c.id, c.n)
	}
	s.noteFull()
}
