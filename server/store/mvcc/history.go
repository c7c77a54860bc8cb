package mvcc

import (
	"errors"
	"fmt"
	"math"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc/keyindex"
)

// ErrRevisionTooLarge is returned by History for a revision that exceeds the caller's size limit.
var ErrRevisionTooLarge = errors.New("mvcc: revision exceeds the size limit of the history read")

// NoRevisionSizeLimit allows History to read revisions of any size.
const NoRevisionSizeLimit = math.MaxInt

// History calls fn, in ascending order, for each revision in from..to that has events matching the filter,
// and returns the next revision to read. It stops at the latest revision, when fn returns an error, or after
// about maxBytes of rows and previous values, but it always reads at least one revision. Events share memory
// and must not be modified. All events are read before fn is called, so a slow fn blocks nothing.
//
// If the first revision has several events and exceeds both maxBytes and largeBytes, History returns that
// revision and ErrRevisionTooLarge. This lets the caller limit how many large revisions are in memory at a time.
//
// History also stops before a large delete with unwritten tombstones, and returns ErrDeletePending if that is
// revision from.
//
// It returns ErrCompacted if from is below the compact revision. The compact revision itself can be read, as
// in etcd.
func (s *Store) History(
	from, to int64, maxBytes, largeBytes int, filter HistoryFilter, fn func(rev int64, evs []*mvccpb.Event) error,
) (next int64, err error) {
	if s.IsRetired() {
		return from, ErrRetired
	}
	to = min(to, s.Rev())
	if from < s.CompactRev() {
		return from, ErrCompacted
	}
	if from > to {
		return from, nil
	}
	switch pendingRev := s.firstPendingDeleteRev(from); {
	case pendingRev == 0:
	case pendingRev == from:
		return from, ErrDeletePending
	default:
		to = min(to, pendingRev-1)
	}
	h := historyReader{store: s, filter: filter, nextRev: to + 1, maxBytes: maxBytes, maxRevisionBytes: largeBytes}
	var evs []*mvccpb.Event
	if err = h.readRows(from); err == nil {
		evs, err = h.decodeEvents()
	}
	if s.IsRetired() {
		return from, ErrRetired
	}
	// Check whether a compaction ran during the scan. A compaction raises the compact revision before it
	// removes any row, so if the start revision is still not compacted, the scan missed nothing.
	if from < s.CompactRev() {
		return from, ErrCompacted
	}
	if err != nil {
		return from, err
	}
	if len(evs) == 0 && h.skippedLargeRevision {
		return h.nextRev, ErrRevisionTooLarge
	}
	return h.deliverEvents(evs, fn)
}

// HistoryFilter selects the events and previous values that History reads.
type HistoryFilter struct {
	// Keys selects the keys whose events are returned. Nil selects all keys.
	Keys *KeySet
	// NeedsPrevKV reports whether a key's events need PrevKv. If NeedsPrevKV is nil, none do. PrevKv is
	// omitted if the revision before the event is compacted.
	NeedsPrevKV func(key []byte) bool
}

// PrevKVForAllKeys is a HistoryFilter.NeedsPrevKV that requests previous values for all keys.
func PrevKVForAllKeys([]byte) bool { return true }

// historyReader is the state of one History call.
type historyReader struct {
	store  *Store
	filter HistoryFilter
	// rows holds copies of the matching rows, in revision order.
	rows      []historyRow
	rowCopier chunkedByteCopier
	// sizeBytes is the number of bytes read in the current phase of the History call: first the size of the
	// rows, and then, starting again from 0, the size of the previous values.
	sizeBytes                  int
	maxBytes, maxRevisionBytes int
	// remainingScanCost is the remaining budget, in bytes, for scanning rows that do not match the filter.
	// When it runs out, History switches from scanning to key index lookups; see history_lookup.go.
	remainingScanCost int
	// indexLookupFromRev is the revision at which History switched from scanning to index lookups, or 0.
	indexLookupFromRev int64
	// nextRev is the next revision to read.
	nextRev int64
	// skippedLargeRevision is set if revision nextRev was left out because of its size.
	skippedLargeRevision bool
}

type historyRow struct {
	revision  keyindex.Revision
	encodedKV []byte
}

// eventOverheadBytes estimates the memory of an event, excluding its row and previous value.
const eventOverheadBytes = 256

// readRows collects the matching rows, starting at revision from.
func (h *historyReader) readRows(from int64) error {
	s := h.store
	if h.filter.Keys != nil {
		h.remainingScanCost = s.estimateIndexLookupCost(h.filter.Keys)
	}
	if err := s.engine.Scan(engine.RevisionsSpace, appendRevisionPrefix(nil, s.prefix, max(from, 0)),
		appendRevisionPrefix(nil, s.prefix, h.nextRev), h.scanRow); err != nil {
		return fmt.Errorf("scan revisions from %d: %w", from, err)
	}
	if h.indexLookupFromRev == 0 {
		return nil
	}
	h.dropRevisionsFrom(h.indexLookupFromRev)
	return h.readRowsViaIndex(h.indexLookupFromRev)
}

// scanRow adds a scanned row if it matches the filter.
func (h *historyReader) scanRow(key, row []byte) (more bool, err error) {
	at, err := parseRowKey(key)
	if err != nil || h.stopIfResultFull(at) {
		return false, err
	}
	if h.filter.Keys == nil {
		return h.addRow(at, row), nil
	}
	var kv mvccpb.KeyValue
	if err := DecodeRow(row, &kv); err != nil {
		return false, fmt.Errorf("revision %d.%d: %w", at.Main, at.Sub, err)
	}
	if h.filter.Keys.Contains(kv.Key) {
		return h.addRow(at, row), nil
	}
	if h.remainingScanCost -= costPerScannedRow + len(row); h.remainingScanCost < 0 {
		h.indexLookupFromRev = at.Main
	}
	return h.indexLookupFromRev == 0, nil
}

// stopIfResultFull reports whether the result is full, so that the read must stop before the row with the
// given revision. The read stops only between revisions. When it stops, the row's revision is recorded as the
// next one to read.
func (h *historyReader) stopIfResultFull(at Revision) bool {
	if n := len(h.rows); n == 0 || h.sizeBytes < h.maxBytes || h.rows[n-1].revision.Main == at.Main {
		return false
	}
	h.nextRev = at.Main
	return true
}

// addRow copies a row into the result. It returns false if the row's revision is dropped for being too large.
func (h *historyReader) addRow(at Revision, row []byte) bool {
	if n := len(h.rows); n > 0 && h.sizeBytes >= h.maxBytes && h.dropRevisionIfTooLarge(n) {
		return false
	}
	h.rows = append(h.rows, historyRow{at, h.rowCopier.copy(row)})
	h.sizeBytes += len(row)
	return true
}

// dropRevisionsFrom removes the rows of revision main and all later revisions.
func (h *historyReader) dropRevisionsFrom(main int64) {
	n := len(h.rows)
	for ; n > 0 && h.rows[n-1].revision.Main >= main; n-- {
		h.sizeBytes -= len(h.rows[n-1].encodedKV)
	}
	clear(h.rows[n:])
	h.rows = h.rows[:n]
}

// dropRevisionIfTooLarge reports whether the first n collected rows exceed maxRevisionBytes. If so, it
// removes the n-th row's revision and all later revisions from the result.
func (h *historyReader) dropRevisionIfTooLarge(n int) bool {
	if h.sizeBytes+n*eventOverheadBytes <= h.maxRevisionBytes {
		return false
	}
	h.nextRev = h.rows[n-1].revision.Main
	h.skippedLargeRevision = true
	h.dropRevisionsFrom(h.nextRev)
	return true
}

// decodeEvents decodes the rows into events and loads the requested previous values.
func (h *historyReader) decodeEvents() ([]*mvccpb.Event, error) {
	evs := make([]*mvccpb.Event, len(h.rows))
	slots := make([]eventWithKV, len(h.rows))
	for i, r := range h.rows {
		slot := &slots[i]
		if err := DecodeRow(r.encodedKV, &slot.kv); err != nil {
			return nil, fmt.Errorf("revision %d.%d: %w", r.revision.Main, r.revision.Sub, err)
		}
		slot.event.Kv = &slot.kv
		if r.revision.Tombstone {
			slot.event.Type = mvccpb.Event_DELETE
			slot.kv.ModRevision = r.revision.Main
		}
		evs[i] = &slot.event
	}
	if h.filter.NeedsPrevKV != nil {
		if err := h.loadPrevValues(slots); err != nil {
			return nil, err
		}
	}
	return evs[:len(h.rows)], nil
}

// loadPrevValues fills in the PrevKv of the events. Once the previous values reach maxBytes, it drops all
// later revisions from the result.
func (h *historyReader) loadPrevValues(slots []eventWithKV) error {
	h.sizeBytes = 0
	for i, part := 0, maxKeysPerLock; i < len(h.rows); {
		left := h.maxBytes - h.sizeBytes
		if left <= 0 { // continue past the limit, because a revision is never returned in part
			left = fetchBatchBytes
		}
		n, err := h.store.loadPrevValues(slots[i:min(i+part, len(h.rows))], h.filter.NeedsPrevKV, left)
		if err != nil {
			return err
		}
		if part = maxKeysPerLock; n == 0 {
			part = 1 // no event received its previous value; retry with a single event to guarantee progress
			continue
		}
		for ; n > 0; n-- {
			h.sizeBytes += len(slots[i].event.PrevKv.GetValue())
			i++
		}
		if h.sizeBytes < h.maxBytes {
			continue
		}
		if h.dropRevisionsAfterRow(i - 1); i < len(h.rows) {
			h.dropRevisionIfTooLarge(i)
		}
	}
	return nil
}

// dropRevisionsAfterRow removes the collected rows whose revision is later than that of h.rows[i]. It takes
// constant time if there are none, because it may be called many times for one large revision.
func (h *historyReader) dropRevisionsAfterRow(i int) {
	main := h.rows[i].revision.Main
	if h.rows[len(h.rows)-1].revision.Main == main {
		return
	}
	for h.rows[i].revision.Main == main {
		i++
	}
	h.nextRev = h.rows[i].revision.Main
	h.rows = h.rows[:i]
}

// loadPrevValues fills in the PrevKv of events, and stops after loading about maxBytes. It returns the number
// of leading events that are complete. That number can be 0 even if values were loaded, because they are
// loaded in revision order, not in event order.
func (s *Store) loadPrevValues(slots []eventWithKV, wantsPrev func(key []byte) bool, maxBytes int) (n int, err error) {
	f := rowFetcherPool.Get().(*rowFetcher)
	f.rowCopier = new(chunkedByteCopier)
	f.bytesPerLoadStep = min(maxBytes, fetchBatchBytes)
	defer f.release()
	s.mu.RLock()
	defer s.pinReader().unpin()
	compacted := s.compactRev.Load()
	for i := range slots {
		slot := &slots[i]
		slot.event.PrevKv = nil
		main := slot.kv.ModRevision
		created := slot.event.Type == mvccpb.Event_PUT && slot.kv.CreateRevision == main
		if created || main-1 < compacted || !wantsPrev(slot.kv.Key) {
			continue
		}
		id := s.index.Find(slot.kv.Key)
		if id == 0 {
			continue
		}
		if at, ok := s.index.VisibleRevision(id, main-1); ok {
			slot.event.PrevKv = f.kvAllocator.allocate()
			f.pendingKVs = append(f.pendingKVs, pendingKV{kv: slot.event.PrevKv, revision: at})
		}
	}
	s.mu.RUnlock()
	size := 0
	err = s.loadRows(f, func(more int) error {
		if size += more; size > maxBytes {
			return errReadLimit
		}
		return nil
	})
	if err != nil && !errors.Is(err, errReadLimit) {
		return 0, err
	}
	for i := range f.pendingKVs {
		if p := &f.pendingKVs[i]; p.encodedRow == nil {
			for slots[n].event.PrevKv != p.kv {
				n++
			}
			return n, nil
		}
	}
	return len(slots), nil
}

// deliverEvents calls fn with the events of each revision.
func (h *historyReader) deliverEvents(evs []*mvccpb.Event, fn func(int64, []*mvccpb.Event) error) (int64, error) {
	for i := 0; i < len(evs); {
		main := h.rows[i].revision.Main
		end := i + 1
		for end < len(evs) && h.rows[end].revision.Main == main {
			end++
		}
		if err := fn(main, evs[i:end:end]); err != nil {
			return main, err
		}
		i = end
	}
	return h.nextRev, nil
}
