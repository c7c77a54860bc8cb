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
	scanRowCost   = 256
	visitKeyCost  = 32
	seekRangeCost = 256
)

// lookupCost estimates the cost of finding the changes of keys in the index.
func (s *Store) lookupCost(keys *KeySet) (cost int) {
	for part := range slices.Chunk(keys.ranges, maxKeysPerLock) {
		s.mu.RLock()
		for _, r := range part {
			cost += seekRangeCost + visitKeyCost*s.index.EstimateLen(r.From, r.To)
		}
		s.mu.RUnlock()
	}
	return cost
}

// lookUp uses the index to add the matching rows of revisions from..h.nextRev-1, without reading any other
// rows.
func (h *historyRead) lookUp(from int64) error {
	s := h.store
	s.mu.RLock()
	l := lookup{from: from, to: h.next - 1, compacted: s.compacted.Load(), limit: max(h.maxBytes/eventBytes, 1)}
	defer s.pin().unpin()
	s.mu.RUnlock()
	if from < l.compacted {
		return ErrCompacted
	}
	for _, r := range h.filter.Keys.ranges {
		for more := true; more; {
			s.mu.RLock()
			r.From, more = l.visitChunk(s.index, r)
			s.mu.RUnlock()
			if len(l.changes) > 2*max(l.limit, l.trimmedLen) {
				l.trim()
			}
		}
	}
	l.trim()
	h.next = l.to + 1
	return h.fetch(l.changes)
}

// fetch loads the rows of changes until maxBytes is reached. The batch size starts small and doubles, so that
// little is read in vain if the rows are large.
func (h *historyRead) fetch(changes []Revision) error {
	var mem engine.Scratch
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
				return missingRow(changes[i])
			}
			if h.endsBefore(changes[i]) || !h.add(changes[i], row) {
				return nil
			}
		}
		changes = changes[n:]
		mem.Reset()
	}
	return nil
}

// lookup collects the oldest changes of a set of keys in the revisions fromRev..toRev. It lowers toRev rather
// than collect many more than maxChanges changes, but never splits a revision.
type lookup struct {
	from, to  int64
	compacted int64
	limit     int
	// changes holds all changes of the visited keys in fromRev..toRev. Until sortAndTrimToLimit is called, it
	// is unsorted and may include later changes. trimmedLen is its length after the last trim.
	changes    []Revision
	trimmedLen int
}

// visitChunk collects the changes of the first keys in r, and returns the key to resume at. The caller holds
// Store.mu, so both keys and changes count toward the chunk size.
func (l *lookup) visitChunk(x *keyindex.Index, r KeyRange) (next []byte, more bool) {
	keys, before := 0, len(l.changes)
	x.Ascend(r.From, r.To, func(id keyindex.ID, _ bool) bool {
		if keys+len(l.changes)-before >= maxKeysPerLock {
			next, more = x.AppendKey(nil, id), true
			return false
		}
		keys++
		l.visit(x, id)
		return true
	})
	return next, more
}

func (l *lookup) visit(x *keyindex.Index, id keyindex.ID) {
	first, end := x.RevisionsSince(id, l.from)
	for i := first; i < end; i++ {
		at := x.Revision(id, i)
		if at.Main > l.to {
			return
		}
		if at.Main == l.compacted && x.IsGarbage(id, at, l.compacted) {
			continue // the compaction may have removed its row already
		}
		l.changes = append(l.changes, at)
		if i-first >= l.limit {
			l.to = at.Main
		}
	}
}

// trim sorts the changes, and drops the revisions after the one that reaches the limit.
func (l *lookup) trim() {
	slices.SortFunc(l.changes, Revision.Compare)
	if len(l.changes) > l.limit {
		l.to = min(l.to, l.changes[l.limit-1].Main)
	}
	l.trimmedLen, _ = slices.BinarySearchFunc(l.changes, Revision{Main: l.to + 1}, Revision.Compare)
	l.changes = l.changes[:l.trimmedLen]
}
