package mvcc

import (
	"errors"
	"fmt"
	"math"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc/keyindex"
)

// ErrLargeRevision is returned by History for a revision that exceeds the caller's size limit.
var ErrLargeRevision = errors.New("mvcc: revision exceeds the size limit of the history read")

// AnySize allows History to read revisions of any size.
const AnySize = math.MaxInt

// History calls fn, in ascending order, for each revision in from..to that has events matching the filter,
// and returns the next revision to read. It stops at the latest revision, when fn returns an error, or after
// about maxBytes of rows and previous values, but it always reads at least one revision. Events share memory
// and must not be modified. All events are read before fn is called, so a slow fn blocks nothing.
//
// If the first revision has several events and exceeds both maxBytes and largeBytes, History returns that
// revision and ErrLargeRevision. This lets the caller limit how many large revisions are in memory at a time.
//
// History also stops before a large delete with unwritten tombstones, and returns ErrDeletePending if that is
// revision from.
//
// It returns ErrCompacted if from is below the compact revision. The compact revision itself can be read, as
// in etcd.
func (s *Store) History(from, to int64, maxBytes, largeBytes int, filter HistoryFilter, fn func(rev int64, evs []*mvccpb.Event) error) (next int64, err error) {
	to = min(to, s.Rev())
	if from < s.CompactRev() {
		return from, ErrCompacted
	}
	if from > to {
		return from, nil
	}
	switch pendingRev := s.firstPendingRev(from); {
	case pendingRev == 0:
	case pendingRev == from:
		return from, ErrDeletePending
	default:
		to = min(to, pendingRev-1)
	}
	h := historyRead{store: s, filter: filter, next: to + 1, maxBytes: maxBytes, largeBytes: largeBytes}
	var evs []*mvccpb.Event
	if err = h.read(from); err == nil {
		evs, err = h.events()
	}
	// A compaction raises the compact revision before it removes anything. If from is still readable, no row
	// was missing from the scan.
	if from < s.CompactRev() {
		return from, ErrCompacted
	}
	if err != nil {
		return from, err
	}
	if len(evs) == 0 && h.skippedLarge {
		return h.next, ErrLargeRevision
	}
	return h.deliver(evs, fn)
}

// HistoryFilter selects the events and previous values that History reads.
type HistoryFilter struct {
	// Keys selects the keys whose events are returned. Nil selects all keys.
	Keys *KeySet
	// NeedsPrevKV reports whether a key's events need PrevKv. If NeedsPrevKV is nil, none do. PrevKv is
	// omitted if the revision before the event is compacted.
	Prev func(key []byte) bool
}

// EveryKey is a HistoryFilter.NeedsPrevKV that requests previous values for all keys.
func EveryKey([]byte) bool { return true }

// historyRead is the state of one History call.
type historyRead struct {
	store  *Store
	filter HistoryFilter
	// rows holds copies of the matching rows, in revision order.
	rows   []historyRow
	copies copier
	// bytes is the size of the rows and, in the second phase, of their previous values.
	bytes                int
	maxBytes, largeBytes int
	// skipBudget is the cost that the scan may still spend on rows that do not match. lookupFrom is the
	// revision at which the budget ran out, or 0. See lookupCost.
	skipBudget int
	lookupFrom int64
	// next is the next revision to read.
	next int64
	// skippedLarge is set if revision nextRev was left out because of its size.
	skippedLarge bool
}

type historyRow struct {
	at   keyindex.Revision
	data []byte
}

// eventBytes estimates the memory of an event, excluding its row and previous value.
const eventBytes = 256

// read collects the matching rows, starting at revision from.
func (h *historyRead) read(from int64) error {
	s := h.store
	if h.filter.Keys != nil {
		h.skipBudget = s.lookupCost(h.filter.Keys)
	}
	if err := s.engine.Scan(engine.Revisions, appendRevisionPrefix(nil, s.prefix, max(from, 0)), appendRevisionPrefix(nil, s.prefix, h.next), h.scanRow); err != nil {
		return fmt.Errorf("scan revisions from %d: %w", from, err)
	}
	if h.lookupFrom == 0 {
		return nil
	}
	h.dropRevision(h.lookupFrom)
	return h.lookUp(h.lookupFrom)
}

// scanRow adds a scanned row if it matches the filter.
func (h *historyRead) scanRow(key, row []byte) (more bool, err error) {
	at, err := parseRowKey(key)
	if err != nil || h.endsBefore(at) {
		return false, err
	}
	if h.filter.Keys == nil {
		return h.add(at, row), nil
	}
	var kv mvccpb.KeyValue
	if err := DecodeRow(row, &kv); err != nil {
		return false, fmt.Errorf("revision %d.%d: %w", at.Main, at.Sub, err)
	}
	if h.filter.Keys.Contains(kv.Key) {
		return h.add(at, row), nil
	}
	if h.skipBudget -= scanRowCost + len(row); h.skipBudget < 0 {
		h.lookupFrom = at.Main
	}
	return h.lookupFrom == 0, nil
}

// endsBefore ends the read and returns true if maxBytes is reached and at starts a new revision.
func (h *historyRead) endsBefore(at Revision) bool {
	if n := len(h.rows); n == 0 || h.bytes < h.maxBytes || h.rows[n-1].at.Main == at.Main {
		return false
	}
	h.next = at.Main
	return true
}

// add copies a row into the result. It returns false if the row's revision is dropped for being too large.
func (h *historyRead) add(at Revision, row []byte) bool {
	if n := len(h.rows); n > 0 && h.bytes >= h.maxBytes && h.dropIfLarge(n) {
		return false
	}
	h.rows = append(h.rows, historyRow{at, h.copies.copy(row)})
	h.bytes += len(row)
	return true
}

// dropRevision removes the rows of revision main and all later revisions.
func (h *historyRead) dropRevision(main int64) {
	n := len(h.rows)
	for ; n > 0 && h.rows[n-1].at.Main >= main; n-- {
		h.bytes -= len(h.rows[n-1].data)
	}
	clear(h.rows[n:])
	h.rows = h.rows[:n]
}

// dropIfLarge checks whether the first n rows exceed maxRevisionBytes. If so, it drops the revision of the
// n-th row and all later ones, and returns true.
func (h *historyRead) dropIfLarge(n int) bool {
	if h.bytes+n*eventBytes <= h.largeBytes {
		return false
	}
	h.next, h.skippedLarge = h.rows[n-1].at.Main, true
	h.dropRevision(h.next)
	return true
}

// events decodes the rows into events and loads the requested previous values.
func (h *historyRead) events() ([]*mvccpb.Event, error) {
	evs := make([]*mvccpb.Event, len(h.rows))
	slots := make([]eventSlot, len(h.rows))
	for i, r := range h.rows {
		slot := &slots[i]
		if err := DecodeRow(r.data, &slot.kv); err != nil {
			return nil, fmt.Errorf("revision %d.%d: %w", r.at.Main, r.at.Sub, err)
		}
		slot.event.Kv = &slot.kv
		if r.at.Tombstone {
			slot.event.Type = mvccpb.Event_DELETE
			slot.kv.ModRevision = r.at.Main
		}
		evs[i] = &slot.event
	}
	if h.filter.Prev != nil {
		if err := h.loadPrevValues(slots); err != nil {
			return nil, err
		}
	}
	return evs[:len(h.rows)], nil
}

// loadPrevValues loads the previous values. Once they reach maxBytes, it drops all later revisions.
func (h *historyRead) loadPrevValues(slots []eventSlot) error {
	h.bytes = 0
	for i, part := 0, maxKeysPerLock; i < len(h.rows); {
		left := h.maxBytes - h.bytes
		if left <= 0 { // the current revision must be completed anyway
			left = fetchBatchBytes
		}
		n, err := h.store.loadPrevValues(slots[i:min(i+part, len(h.rows))], h.filter.Prev, left)
		if err != nil {
			return err
		}
		if part = maxKeysPerLock; n == 0 {
			part = 1 // load the first value alone to guarantee progress
			continue
		}
		for ; n > 0; n-- {
			h.bytes += len(slots[i].event.PrevKv.GetValue())
			i++
		}
		if h.bytes < h.maxBytes {
			continue
		}
		if h.endAfter(i - 1); i < len(h.rows) {
			h.dropIfLarge(i)
		}
	}
	return nil
}

// endAfter drops everything after the revision of the i-th row. It is called repeatedly for a large revision,
// so it returns in constant time if there is nothing to drop.
func (h *historyRead) endAfter(i int) {
	main := h.rows[i].at.Main
	if h.rows[len(h.rows)-1].at.Main == main {
		return
	}
	for h.rows[i].at.Main == main {
		i++
	}
	h.next, h.rows = h.rows[i].at.Main, h.rows[:i]
}

// loadPrevValues loads the previous values of events, stopping after about maxBytes, and returns how many
// leading events are complete. That can be 0, because values are loaded in revision order, not in event
// order.
func (s *Store) loadPrevValues(slots []eventSlot, wantsPrev func(key []byte) bool, maxBytes int) (n int, err error) {
	f := fetchPool.Get().(*fetch)
	f.copies, f.stepBytes = new(copier), min(maxBytes, fetchBatchBytes)
	defer f.release()
	s.mu.RLock()
	defer s.pin().unpin()
	compacted := s.compacted.Load()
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
		if at, ok := s.index.Visible(id, main-1); ok {
			slot.event.PrevKv = f.pairs.next()
			f.pending = append(f.pending, pendingPair{kv: slot.event.PrevKv, at: at})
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
	for i := range f.pending {
		if p := &f.pending[i]; p.row == nil {
			for slots[n].event.PrevKv != p.kv {
				n++
			}
			return n, nil
		}
	}
	return len(slots), nil
}

// deliver calls fn with the events of each revision.
func (h *historyRead) deliver(evs []*mvccpb.Event, fn func(int64, []*mvccpb.Event) error) (int64, error) {
	for i := 0; i < len(evs); {
		main := h.rows[i].at.Main
		end := i + 1
		for end < len(evs) && h.rows[end].at.Main == main {
			end++
		}
		if err := fn(main, evs[i:end:end]); err != nil {
			return main, err
		}
		i = end
	}
	return h.next, nil
}
