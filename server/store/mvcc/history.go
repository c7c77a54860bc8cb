package mvcc

import (
	"errors"
	"fmt"
	"math"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc/keyindex"
)

// ErrLargeRevision is returned by History for a revision that is larger than the caller allows.
var ErrLargeRevision = errors.New("mvcc: revision is large")

// AnySize allows History to read revisions of any size.
const AnySize = math.MaxInt

// History calls fn for each revision from..to that has wanted events, in ascending order, with all
// of these events in order, and returns the next revision to read. It stops after about
// maxBytes of wanted rows and previous values, but not before it has read one revision, at the
// newest revision, or when fn returns an error. Events share memory and must not be changed.
//
// If the first revision has several events, and takes more than both maxBytes and largeBytes,
// the error is ErrLargeRevision, and next is this revision. The caller can then limit how many
// large revisions are in memory at a time.
//
// It also stops before a large delete that lacks rows. If from is that revision, the error is
// ErrDeleting.
//
// If from is below the compact revision, the error is ErrCompacted. The compact
// revision itself can be read, as in etcd. All events are read before fn is called, so
// a slow fn holds up nothing.
func (s *Store) History(from, to int64, maxBytes, largeBytes int, wanted Wanted, fn func(rev int64, evs []*mvccpb.Event) error) (next int64, err error) {
	to = min(to, s.Rev())
	if from < s.CompactRev() {
		return from, ErrCompacted
	}
	if from > to {
		return from, nil
	}
	switch lacking := s.nextDeletion(from); {
	case lacking == 0:
	case lacking == from:
		return from, ErrDeleting
	default:
		to = min(to, lacking-1)
	}
	h := history{store: s, wanted: wanted, next: to + 1, maxBytes: maxBytes, largeBytes: largeBytes}
	var evs []*mvccpb.Event
	if err = h.read(from); err == nil {
		evs, err = h.events()
	}
	// A compaction raises the compact revision before it removes anything. If from can
	// still be read, all rows were there.
	if from < s.CompactRev() {
		return from, ErrCompacted
	}
	if err != nil {
		return from, err
	}
	if len(evs) == 0 && h.large {
		return h.next, ErrLargeRevision
	}
	return h.deliver(evs, fn)
}

// Wanted selects the events and previous values that History reads.
type Wanted struct {
	// Keys are the keys whose events are wanted; nil wants all.
	Keys *KeySet
	// Prev tells whether the events of a key get a PrevKv; nil gives none. It is missing if the
	// revision before the event is compacted.
	Prev func(key []byte) bool
}

// EveryKey wants the previous values of all keys.
func EveryKey([]byte) bool { return true }

// history is the progress of a call of History.
type history struct {
	store  *Store
	wanted Wanted
	// rows are copies, in the order of their revisions.
	rows   []historyRow
	copies copier
	// bytes is the length of the rows, and later of their previous values.
	bytes                int
	maxBytes, largeBytes int
	// skipBudget is what the scan may still spend on unwanted rows. lookupFrom is the revision at
	// which the budget ran out, or 0. See lookupCost.
	skipBudget int
	lookupFrom int64
	// next is the next revision to read.
	next int64
	// large says that next was left out because it is large.
	large bool
}

type historyRow struct {
	at   keyindex.Revision
	data []byte
}

// eventBytes is about the memory that an event takes beside its row and previous value.
const eventBytes = 256

// read collects the wanted rows of one step.
func (h *history) read(from int64) error {
	s := h.store
	if h.wanted.Keys != nil {
		h.skipBudget = s.lookupCost(h.wanted.Keys)
	}
	if err := s.engine.Scan(engine.Revisions, appendMain(nil, s.prefix, max(from, 0)), appendMain(nil, s.prefix, h.next), h.scanRow); err != nil {
		return fmt.Errorf("scan revisions from %d: %w", from, err)
	}
	if h.lookupFrom == 0 {
		return nil
	}
	h.dropRevision(h.lookupFrom)
	return h.lookUp(h.lookupFrom)
}

// scanRow adds a row of the scan if it is wanted.
func (h *history) scanRow(key, row []byte) (more bool, err error) {
	at, err := parseRowKey(key)
	if err != nil || h.endsBefore(at) {
		return false, err
	}
	if h.wanted.Keys == nil {
		return h.add(at, row), nil
	}
	var kv mvccpb.KeyValue
	if err := DecodeRow(row, &kv); err != nil {
		return false, fmt.Errorf("revision %d.%d: %w", at.Main, at.Sub, err)
	}
	if h.wanted.Keys.Contains(kv.Key) {
		return h.add(at, row), nil
	}
	if h.skipBudget -= scanRowCost + len(row); h.skipBudget < 0 {
		h.lookupFrom = at.Main
	}
	return h.lookupFrom == 0, nil
}

// endsBefore ends the step, and returns true, if the step is full and at begins another revision.
func (h *history) endsBefore(at Revision) bool {
	if n := len(h.rows); n == 0 || h.bytes < h.maxBytes || h.rows[n-1].at.Main == at.Main {
		return false
	}
	h.next = at.Main
	return true
}

// add copies a row into the step. It returns false if the row's revision is left out as large.
func (h *history) add(at Revision, row []byte) bool {
	if n := len(h.rows); n > 0 && h.bytes >= h.maxBytes && h.leavesOut(n) {
		return false
	}
	h.rows = append(h.rows, historyRow{at, h.copies.copy(row)})
	h.bytes += len(row)
	return true
}

// dropRevision removes the rows from the revision main on.
func (h *history) dropRevision(main int64) {
	n := len(h.rows)
	for ; n > 0 && h.rows[n-1].at.Main >= main; n-- {
		h.bytes -= len(h.rows[n-1].data)
	}
	clear(h.rows[n:])
	h.rows = h.rows[:n]
}

// leavesOut checks how much memory the first n rows take. If it is too much, it removes the
// revision of the n-th row and all later ones, and returns true.
func (h *history) leavesOut(n int) bool {
	if h.bytes+n*eventBytes <= h.largeBytes {
		return false
	}
	h.next, h.large = h.rows[n-1].at.Main, true
	h.dropRevision(h.next)
	return true
}

// events decodes the rows, and reads the previous values that are wanted.
func (h *history) events() ([]*mvccpb.Event, error) {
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
	if h.wanted.Prev != nil {
		if err := h.prevs(slots); err != nil {
			return nil, err
		}
	}
	return evs[:len(h.rows)], nil
}

// prevs reads the previous values. Once they take maxBytes, it drops all later revisions.
func (h *history) prevs(slots []eventSlot) error {
	h.bytes = 0
	for i, part := 0, rangeChunk; i < len(h.rows); {
		left := h.maxBytes - h.bytes
		if left <= 0 { // the rest of a large revision
			left = partBytes
		}
		n, err := h.store.prevs(slots[i:min(i+part, len(h.rows))], h.wanted.Prev, left)
		if err != nil {
			return err
		}
		if part = rangeChunk; n == 0 {
			part = 1 // the others have to wait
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
			h.leavesOut(i)
		}
	}
	return nil
}

// endAfter removes what follows the revision of the i-th row. It is called often for a large
// revision, so it takes no time if nothing follows.
func (h *history) endAfter(i int) {
	main := h.rows[i].at.Main
	if h.rows[len(h.rows)-1].at.Main == main {
		return
	}
	for h.rows[i].at.Main == main {
		i++
	}
	h.next, h.rows = h.rows[i].at.Main, h.rows[:i]
}

// prevs reads the previous values of some events, and returns for how many of them, from the first one
// on. After about maxBytes, it stops. That may be before it has the value of the first one, since it
// reads the oldest values first.
func (s *Store) prevs(slots []eventSlot, wantsPrev func(key []byte) bool, maxBytes int) (n int, err error) {
	f := fetches.Get().(*fetch)
	f.copies, f.stepBytes = new(copier), min(maxBytes, partBytes)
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
	err = s.fill(f, func(more int) error {
		if size += more; size > maxBytes {
			return errEnough
		}
		return nil
	})
	if err != nil && !errors.Is(err, errEnough) {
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

// deliver hands the events to fn, revision by revision.
func (h *history) deliver(evs []*mvccpb.Event, fn func(int64, []*mvccpb.Event) error) (int64, error) {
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
