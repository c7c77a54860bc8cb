package mvcc

import (
	"fmt"
	"slices"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc/keyindex"
)

// History can find the changes of a set of keys in two ways. Scanning the revisions also reads the rows of
// all other keys. Looking them up in the index visits every selected key, whether it changed or not. The
// number of rows that a scan would skip is unknown in advance, because one revision may have millions.
// History therefore scans until the skipped rows have cost as much as a lookup would, and then switches to
// the lookup. That is at most about twice as expensive as the better choice, for ranges of any size.
//
// The unit of cost is one scanned byte.
const (
	costPerScannedRow = 256
	costPerVisitedKey = 32
	costPerRangeSeek  = 256
)

// estimateIndexLookupCost estimates the cost of finding the changes of the given keys through the key index.
// The unit is the cost of scanning one byte of rows.
func (s *Store) estimateIndexLookupCost(keys *KeySet) (cost int) {
	for part := range slices.Chunk(keys.ranges, maxKeysPerLock) {
		s.mu.RLock()
		for _, r := range part {
			cost += costPerRangeSeek + costPerVisitedKey*s.index.EstimateKeysInRange(r.From, r.To)
		}
		s.mu.RUnlock()
	}
	return cost
}

// readRowsViaIndex uses the index to add the matching rows of revisions from..h.nextRev-1, without reading any other
// rows.
func (h *historyReader) readRowsViaIndex(from int64) error {
	s := h.store
	s.mu.RLock()
	l := indexChangeLookup{
		fromRev: from, toRev: h.nextRev - 1, compactRev: s.compactRev.Load(), maxChanges: max(h.maxBytes/eventOverheadBytes, 1),
	}
	defer s.pinReader().unpin()
	s.mu.RUnlock()
	if from < l.compactRev {
		return ErrCompacted
	}
	for _, r := range h.filter.Keys.ranges {
		for more := true; more; {
			s.mu.RLock()
			r.From, more = l.collectChunkChanges(s.index, r)
			s.mu.RUnlock()
			if len(l.changes) > 2*max(l.maxChanges, l.lenAfterLastTrim) {
				l.sortAndTrimToLimit()
			}
		}
	}
	l.sortAndTrimToLimit()
	h.nextRev = l.toRev + 1
	return h.fetchRows(l.changes)
}

// fetchRows loads the rows of changes until maxBytes is reached. The batch size starts small and doubles, so that
// little is read in vain if the rows are large.
func (h *historyReader) fetchRows(changes []Revision) error {
	var mem engine.ScratchAllocator
	for part := firstFetchBatchRows; len(changes) > 0; part = min(2*part, maxKeysPerLock) {
		keys := make([][]byte, min(part, len(changes)))
		for i := range keys {
			keys[i] = appendRowKey(make([]byte, 0, rowKeyLen+1), h.store.prefix, changes[i])
		}
		rows := make([][]byte, len(keys))
		n, err := h.store.getRows(keys, rows, &mem)
		if err != nil {
			return fmt.Errorf("read rows: %w", err)
		}
		for i, row := range rows[:n] {
			if row == nil {
				return newMissingRowError(changes[i])
			}
			if h.stopIfResultFull(changes[i]) || !h.addRow(changes[i], row) {
				return nil
			}
		}
		changes = changes[n:]
		mem.Reset()
	}
	return nil
}

// indexChangeLookup uses the key index to collect the oldest changes of a set of keys between fromRev and
// toRev, inclusive. If it finds more than maxChanges changes, it lowers toRev, so that it never returns only
// part of a revision.
type indexChangeLookup struct {
	fromRev, toRev int64
	compactRev     int64
	maxChanges     int
	// changes holds all changes of the visited keys between fromRev and toRev. Until sortAndTrimToLimit is
	// called, it is unsorted and may include changes after toRev.
	changes []Revision
	// lenAfterLastTrim is len(changes) after the last call of sortAndTrimToLimit.
	lenAfterLastTrim int
}

// collectChunkChanges collects the changes of the first keys in r, and returns the key to resume at. To limit
// how long the caller holds Store.mu, it stops once the number of visited keys plus collected changes reaches
// maxKeysPerLock.
func (l *indexChangeLookup) collectChunkChanges(x *keyindex.Index, r KeyRange) (next []byte, more bool) {
	keys := 0
	before := len(l.changes)
	x.Ascend(r.From, r.To, func(id keyindex.KeyID, _ bool) bool {
		if keys+len(l.changes)-before >= maxKeysPerLock {
			next = x.AppendKey(nil, id)
			more = true
			return false
		}
		keys++
		l.collectKeyChanges(x, id)
		return true
	})
	return next, more
}

func (l *indexChangeLookup) collectKeyChanges(x *keyindex.Index, id keyindex.KeyID) {
	first, end := x.RevisionPositionsSince(id, l.fromRev)
	for i := first; i < end; i++ {
		at := x.NthRevision(id, i)
		if at.Main > l.toRev {
			return
		}
		if at.Main == l.compactRev && x.IsRevisionCompactable(id, at, l.compactRev) {
			continue // skip the change, because compaction may already have removed its row
		}
		l.changes = append(l.changes, at)
		if i-first >= l.maxChanges {
			l.toRev = at.Main
		}
	}
}

// sortAndTrimToLimit sorts the changes by revision and keeps the first maxChanges of them, plus the remaining
// changes of the last kept revision.
func (l *indexChangeLookup) sortAndTrimToLimit() {
	slices.SortFunc(l.changes, Revision.Compare)
	if len(l.changes) > l.maxChanges {
		l.toRev = min(l.toRev, l.changes[l.maxChanges-1].Main)
	}
	l.lenAfterLastTrim, _ = slices.BinarySearchFunc(l.changes, Revision{Main: l.toRev + 1}, Revision.Compare)
	l.changes = l.changes[:l.lenAfterLastTrim]
}
