package mvcc

import (
	"errors"
	"fmt"
	"sync/atomic"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc/keyindex"
)

// physicalCompaction is the physical phase of a compaction, which removes the rows that are no longer readable.
type physicalCompaction struct {
	// compactRev is the revision that this compaction compacts to.
	compactRev int64
	// preCompactionReadCount counts the unfinished reads that started before this compaction. No row is removed
	// until it is 0.
	preCompactionReadCount *atomic.Int64
	// hashScan runs hasher before the compaction removes any rows. Both are nil once the hash is complete, or
	// if none is needed.
	hasher   *kvHasher
	hashScan *BackgroundScan
	// isHashAbandoned belongs to hashScan until that is done.
	isHashAbandoned bool
	// resumeKey is the key at which the next CompactStep continues. Keys that are created before that
	// position in the meantime can be skipped, because all their revisions are newer than compactRev.
	resumeKey []byte
	// resumeKeyRemovedRows is the number of resumeKey's old revisions that this compaction has already
	// deleted from the engine. They are removed from the key index only when the key is finished, because
	// each removal copies all remaining revisions of the key. No read can request them in the meantime.
	resumeKeyRemovedRows int
	// indexRemovals lists the revisions that the current CompactStep call removes from the key index.
	indexRemovals []revisionRemoval
}

// CompactionStats counts finished compactions and the rows that they removed since the store was opened.
type CompactionStats struct {
	FinishedCount, RemovedRowCount uint64
}

// revisionRemoval schedules the revisionCount oldest revisions of a key for removal from the key index.
type revisionRemoval struct {
	keyID         keyindex.KeyID
	revisionCount int
}

// maxKeyVisitsPerRemovedRow is how many keys CompactStep may visit for each row that it is allowed to remove.
// Visits need their own limit, because most keys have nothing to remove.
const maxKeyVisitsPerRemovedRow = 16

var errBatchOpen = errors.New("mvcc: CompactStep or LargeDeleteStep called while a write batch is open")

// CompactStep removes up to about maxRows rows that no read at or after CompactRev can see, and reports
// whether none are left. It applies its own engine batch, so it must not be called between Store.BeginBatch
// and Publish.
//
// Nothing is removed until all large deletes have finished, all reads that started before the compaction have
// returned and, if the compaction hashes the store (see hashCache), all rows have been hashed. offload can run
// the hashing on another goroutine; see NewBackgroundScan.
//
// A key's oldest revisions are removed first and its tombstone last, so an interrupted sweep cannot resurrect
// a deleted key.
func (s *Store) CompactStep(maxRows int, offload func(*BackgroundScan)) (done bool, err error) {
	if s.writer.batchOpen {
		return false, errBatchOpen
	}
	if s.HasPendingDeletes() {
		return false, nil
	}
	if s.activeCompaction == nil {
		if s.finishedCompactRev.Load() >= s.CompactRev() {
			return true, nil
		}
		s.startPhysicalCompaction(offload)
	}
	w := s.activeCompaction
	if hashed, err := s.pollCompactionHash(maxRows); err != nil || !hashed || w.preCompactionReadCount.Load() != 0 {
		return false, err
	}
	b := engine.NewBatch()
	removedBytes, more := s.stageCompactedRowDeletes(b, max(maxRows, 1))
	if !more {
		s.putCompactionRev(b, finishedCompactionKey, w.compactRev)
	}
	if b.Len() > 0 {
		if err := s.engine.Apply(b); err != nil {
			return false, fmt.Errorf("compact to revision %d: %w", w.compactRev, err)
		}
	}
	s.removeFromIndex(w.indexRemovals)
	s.rowBytes.Add(-removedBytes)
	if more {
		return false, nil
	}
	s.compactionStats.FinishedCount++
	s.activeCompaction = nil
	s.finishedCompactRev.Store(w.compactRev)
	return s.BackgroundWorkDone(), nil
}

// FinishedCompactRev returns the revision of the latest compaction that has removed all its rows, or -1.
func (s *Store) FinishedCompactRev() int64 { return s.finishedCompactRev.Load() }

// CompactionStats returns the totals of CompactStep. It must be called on the apply goroutine.
func (s *Store) CompactionStats() CompactionStats { return s.compactionStats }

func (s *Store) startPhysicalCompaction(offload func(*BackgroundScan)) {
	s.mu.Lock()
	w := &physicalCompaction{compactRev: s.compactRev.Load(), preCompactionReadCount: &s.readerCountByEpoch[s.readerEpoch]}
	s.readerEpoch = 1 - s.readerEpoch
	s.oldestRetainedRev.Store(w.compactRev)
	s.mu.Unlock()
	s.activeCompaction = w
	// A compaction that resumes after a restart may have removed rows already, so its hash would be wrong.
	resumed := s.finishedCompactRev.Load() < s.compactRevAtOpen
	if !resumed && s.wantsCompactionHash() {
		w.hasher = &kvHasher{store: s, compactRev: s.finishedCompactRev.Load()}
		w.hasher.startAtRevision(w.compactRev)
		w.hashScan = NewBackgroundScan(w.hashStep, offload)
	}
}

// wantsCompactionHash reports whether compaction hashes are enabled, or the store is small enough to hash anyway.
func (s *Store) wantsCompactionHash() bool {
	return s.hashesCompactions || s.RowBytes() <= maxAlwaysHashedBytes
}

// hashStep abandons the hash at a corrupt block, which the engine has reported. The compaction itself reads no rows.
func (w *physicalCompaction) hashStep(maxRows int) (done bool, err error) {
	done, err = w.hasher.hashRows(maxRows)
	if errors.Is(err, engine.ErrCorrupt) {
		w.isHashAbandoned = true
		return true, nil
	}
	return done, err
}

// pollCompactionHash reports whether the hash that is computed before a compaction is ready, and if so
// records it.
func (s *Store) pollCompactionHash(maxRows int) (done bool, err error) {
	w := s.activeCompaction
	if w.hasher == nil {
		return true, nil
	}
	if done, err = w.hashScan.PollDone(maxRows); err != nil || !done {
		return false, err
	}
	if !w.isHashAbandoned {
		s.mu.Lock()
		s.hashes.beforeCompaction.add(w.hasher.result())
		s.mu.Unlock()
	}
	w.hasher = nil
	w.hashScan = nil
	return true, nil
}

// stageCompactedRowDeletes adds the deletion of up to maxRows compacted rows to b. It returns their size,
// and whether the compaction has more keys to process.
func (s *Store) stageCompactedRowDeletes(b *engine.Batch, maxRows int) (sizeBytes int64, more bool) {
	w := s.activeCompaction
	w.indexRemovals = w.indexRemovals[:0]
	rows := maxRows
	visits := maxRows * maxKeyVisitsPerRemovedRow
	s.index.Ascend(w.resumeKey, nil, func(id keyindex.KeyID, _ bool) bool {
		n := s.index.CountCompactableRevisions(id, w.compactRev)
		to := min(n, w.resumeKeyRemovedRows+rows)
		s.deleteRows(b, id, w.resumeKeyRemovedRows, to)
		sizeBytes += s.indexedRowBytes(id, w.resumeKeyRemovedRows, to)
		rows -= to - w.resumeKeyRemovedRows
		visits--
		if w.resumeKeyRemovedRows = to; to == n {
			if n > 0 {
				w.indexRemovals = append(w.indexRemovals, revisionRemoval{id, n})
			}
			if w.resumeKeyRemovedRows = 0; visits > 0 {
				return true
			}
		}
		w.resumeKey = s.index.AppendKey(w.resumeKey[:0], id)
		more = true
		return false
	})
	s.compactionStats.RemovedRowCount += uint64(maxRows - rows)
	return sizeBytes, more
}

// deleteRows adds deletes for a range of a key's revisions to b. from and to are indexes into the key's
// revision list, oldest first; to is exclusive.
func (s *Store) deleteRows(b *engine.Batch, id keyindex.KeyID, from, to int) {
	var key []byte
	for i := from; i < to; i++ {
		key = appendRowKey(key[:0], s.prefix, s.index.NthRevision(id, i))
		b.Delete(engine.RevisionsSpace, key)
	}
}

func (s *Store) removeFromIndex(removals []revisionRemoval) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range removals {
		s.index.RemoveOldestRevisions(c.keyID, c.revisionCount)
	}
	s.updateKeyLimitReached()
}
