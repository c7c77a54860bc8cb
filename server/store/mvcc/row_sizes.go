package mvcc

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc/keyindex"
)

const (
	// maxSortedRowSizes limits the memory of RowSizes.ForEach, which needs 16 bytes per row.
	maxSortedRowSizes = 2 << 20
	// minMeanRowBytes is the mean row size from which sorting the key index is cheaper than scanning the rows.
	minMeanRowBytes = 1 << 10
	// comparisonsPerSortStep is the number of comparisons between two pauses, which take about 0.2 ms.
	comparisonsPerSortStep = 1 << 15
)

// RowSizes lists the sizes of the rows in an engine snapshot from the key index, which avoids reading and
// decompressing them. The zero value lists no rows.
type RowSizes struct {
	store *Store
	// rev was published before the engine snapshot was taken, so the snapshot has all of its rows.
	rev int64
}

// rowSize is a keyindex.Revision without padding.
type rowSize struct {
	main       int64
	sub, bytes uint32
}

// tombstoneRowBytes is the rowSize.bytes of a tombstone, whose size is not in the key index.
const tombstoneRowBytes = math.MaxUint32

// RowSizes returns the RowSizes for an engine snapshot that is taken after this call.
func (s *Store) RowSizes() RowSizes { return RowSizes{s, s.Rev()} }

// ForEach calls fn in order for the first rows of view, with the engine key and the length of the value. The caller
// must scan the remaining rows. That is all of them if they are small or very many, or if a compaction has made the
// key index differ from view. view must have no pending large deletes. pause is called between short steps.
func (z RowSizes) ForEach(view engine.Reader, pause func() error, fn func(key []byte, valueBytes int) error) error {
	if z.store == nil || z.store.rowSizesIncorrect.Load() {
		return nil
	}
	c, err := ReadCompactionState(view, z.store.prefix)
	if err != nil || c.ScheduledRev != c.FinishedRev {
		return err
	}
	rows, err := z.collect(c.FinishedRev, pause)
	if err == nil {
		err = sortRowSizes(rows, pause)
	}
	if err != nil {
		return err
	}
	var key []byte
	for i, r := range rows {
		at := keyindex.Revision{Main: r.main, Sub: r.sub, Tombstone: r.bytes == tombstoneRowBytes}
		n := int(r.bytes)
		key = appendRowKey(key[:0], z.store.prefix, at)
		if at.Tombstone { // an imported tombstone may hold more than its key
			row, _, err := view.Get(engine.RevisionsSpace, key)
			if err != nil {
				return fmt.Errorf("read tombstone %d.%d: %w", r.main, r.sub, err)
			}
			n = len(row)
		}
		if err := fn(key, n); err != nil {
			return err
		}
		if at.Tombstone || i%revisionsPerUsageStep == 0 {
			if err := pause(); err != nil {
				return err
			}
		}
	}
	return nil
}

// MarkIncorrect records that the sizes did not match the rows. The store's RowSizes then list no rows, so that a
// damaged key index does not prevent further snapshots.
func (z RowSizes) MarkIncorrect() {
	if z.store != nil {
		z.store.rowSizesIncorrect.Store(true)
	}
}

// collect returns the revisions up to z.rev in key order. It returns none if there are too many, or unless
// compactRev remains the store's latest compaction, and a finished one.
func (z RowSizes) collect(compactRev int64, pause func() error) (rows []rowSize, err error) {
	s := z.store
	maxRows := int(min(maxSortedRowSizes, s.RowBytes()/minMeanRowBytes))
	var from []byte
	for more := true; more; {
		s.mu.RLock()
		// Retire changes the finished compact revision too.
		usable := s.CompactRev() == compactRev && s.FinishedCompactRev() == compactRev && s.index.Len() <= maxRows
		budget := revisionsPerUsageStep
		if more = false; usable {
			s.index.Ascend(from, nil, func(id keyindex.KeyID, _ bool) bool {
				if more = budget <= 0; more {
					from = s.index.AppendKey(nil, id)
					return false
				}
				_, count := s.index.RevisionPositionsSince(id, 0)
				budget -= max(count, 1)
				if usable = len(rows)+count <= maxRows; usable {
					rows = z.appendRevisions(rows, id, count)
				}
				return usable
			})
		}
		s.mu.RUnlock()
		if err := pause(); err != nil || !usable {
			return nil, err
		}
	}
	return rows, nil
}

// appendRevisions appends those of a key's count revisions that are not after z.rev. The caller must hold Store.mu.
func (z RowSizes) appendRevisions(rows []rowSize, id keyindex.KeyID, count int) []rowSize {
	for i := range count {
		at := z.store.index.NthRevision(id, i)
		if at.Main > z.rev {
			break
		}
		if at.Tombstone {
			at.RowBytes = tombstoneRowBytes
		}
		rows = append(rows, rowSize{at.Main, at.Sub, at.RowBytes})
	}
	return rows
}

func sortRowSizes(rows []rowSize, pause func() error) (err error) {
	comparisons := 0
	slices.SortFunc(rows, func(a, b rowSize) int {
		if comparisons++; comparisons%comparisonsPerSortStep == 0 && err == nil {
			err = pause()
		}
		if a.main != b.main {
			return cmp.Compare(a.main, b.main)
		}
		return cmp.Compare(a.sub, b.sub)
	})
	return err
}
