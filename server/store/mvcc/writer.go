package mvcc

import (
	"bytes"
	"errors"
	"slices"
	"sort"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc/keyindex"
)

// Writer stages the changes of one batch of commands: rows go into the engine
// batch, revisions into the index, where readers ignore them until Publish.
//
//	w := store.Writer(b)
//	for each command { w.Begin(); w.Put(...); rev, evs := w.End() }
//	w.Finish(...); engine.Apply(b); w.Publish()
//
// A batch that was begun must be published. After an error the store cannot be used
// any more and has to be opened again.
type Writer struct {
	s *Store
	b *engine.Batch
	// base is the published revision when the batch began; rows above it are
	// staged here, those up to it are in the engine.
	base int64
	// rev is the revision after the commands that ended, compacted the compact
	// revision after them. Invariant: base <= rev.
	rev, compacted int64
	// addedBytes is the length of the staged rows.
	addedBytes int64
	// sub is the number of changes of the running command, whose revision is rev+1.
	sub uint32
	// open is set from Store.Writer to Publish.
	open bool
	// rows are the staged revisions in ascending order.
	rows []stagedRow
	// events are the events of the running command. They lie in mem.events.
	events []*mvccpb.Event
	// prevs lists the previous values for the events of the running command. It stays empty
	// with skipPrevValues, when nobody wants any.
	prevs          []prevRef
	skipPrevValues bool
	mem            *Memory
	// deleted counts the keys of ranges and leases whose tombstones are staged, and maxDeleted is their limit if it
	// is above 0. deletions has the deletes of the running command that were beyond it.
	deleted, maxDeleted int
	deletions           []Deletion
	// fetch has the previous values that Finish reads.
	fetch fetch
}

// Memory provides writers with memory for events and rows. Stores that are written by the same
// goroutine can share it. Then none of them holds memory between its batches.
type Memory struct {
	slots  allocator[eventSlot]
	pairs  allocator[mvccpb.KeyValue]
	copies copier
	events []*mvccpb.Event
	// changes is memory for deleteKeys.
	changes []keyindex.Change
	// pair is memory for EachKey.
	pair mvccpb.KeyValue
	// rows are spare slices for later batches.
	rows [][]stagedRow
	// key is memory for the key that is being written, with or without its engine prefix.
	key []byte
}

// maxSpareRows is how many slices of rows are kept.
const maxSpareRows = 16

// stagedRow is a revision of this batch.
type stagedRow struct {
	at keyindex.Revision
	kv *mvccpb.KeyValue
}

// prevRef is an event whose previous value is still to be read.
type prevRef struct {
	event *mvccpb.Event
	at    keyindex.Revision
}

func (w *Writer) init(s *Store, m *Memory) { w.s, w.mem, w.fetch = s, m, m.fetch() }

// fetch reads previous values.
func (m *Memory) fetch() fetch { return fetch{overwritten: true, copies: &m.copies} }

// Writer begins a batch. The batch before it must have been published.
func (s *Store) Writer(b *engine.Batch) *Writer {
	w := &s.writer
	w.b, w.open = b, true
	if n := len(w.mem.rows); n > 0 && w.rows == nil {
		w.rows, w.mem.rows = w.mem.rows[n-1], w.mem.rows[:n-1]
	}
	w.base, w.rev, w.compacted = s.published.Load(), s.published.Load(), s.compacted.Load()
	w.sub, w.events, w.skipPrevValues, w.addedBytes = 0, nil, false, 0
	w.deleted, w.maxDeleted = 0, 0
	w.fetch.reset()
	return w
}

// SkipPrevValues leaves the previous values out of the batch's events. It is called
// before the first command.
func (w *Writer) SkipPrevValues() { w.skipPrevValues = true }

// Begin starts a command.
func (w *Writer) Begin() {
	w.sub, w.deletions = 0, nil
	w.events = w.mem.events[:0:cap(w.mem.events)]
	w.prevs = w.prevs[:0]
}

// Rev is the revision before the running command's changes.
func (w *Writer) Rev() int64 { return w.rev }

// WarmKeys is how many keys Warm takes at most.
const WarmKeys = keyindex.WarmKeys

// Warm makes the next puts of some keys faster.
func (w *Writer) Warm(keys [][]byte) { w.s.index.Warm(keys) }

// Put sets a key and returns the lease that it had, 0 when there was none. It keeps
// neither key nor value.
func (w *Writer) Put(key, value []byte, lease int64) (prevLease int64) {
	at := w.takeRevisions(1, false)
	w.s.mu.Lock()
	tombstone, wasPending := w.s.index.AddTombstoneOf(key)
	c := w.s.index.Put(key, at, lease)
	w.s.mu.Unlock()
	if wasPending {
		w.addedBytes += w.s.stageTombstone(w.b, tombstone)
	}

	slot := w.mem.slots.next()
	slot.kv.Key, slot.kv.Value, slot.kv.Lease = key, value, lease
	slot.kv.CreateRevision, slot.kv.ModRevision, slot.kv.Version = c.Created, at.Main, c.Version
	w.stage(at, slot)
	w.emit(slot, mvccpb.Event_PUT, c)
	return c.PrevLease
}

// takeRevisions takes the revisions for the running command's next n changes, and returns the first.
func (w *Writer) takeRevisions(n int, tombstone bool) keyindex.Revision {
	if n > int(keyindex.MaxSub-w.sub) {
		panic("mvcc: more than 2^31 changes in one command")
	}
	at := keyindex.Revision{Main: w.rev + 1, Sub: w.sub, Tombstone: tombstone}
	w.sub += uint32(n)
	return at
}

// stage puts the slot's pair into the batch as the row of a revision. From then on the
// pair's key and value lie in the row.
func (w *Writer) stage(at keyindex.Revision, slot *eventSlot) {
	row := w.mem.copies.row(&slot.kv)
	w.mem.key = appendRowKey(w.mem.key[:0], w.s.prefix, at)
	w.b.PutShared(engine.Revisions, w.mem.key, row)
	w.addedBytes += rowLen(w.mem.key, row)
	w.rows = append(w.rows, stagedRow{at, &slot.kv})
}

func (w *Writer) emit(slot *eventSlot, kind mvccpb.Event_EventType, c keyindex.Change) {
	slot.event.Type = kind
	slot.event.Kv = &slot.kv
	w.events = append(w.events, &slot.event)
	if c.HasPrev && !w.skipPrevValues && len(w.prevs) <= maxPrevs {
		w.prevs = append(w.prevs, prevRef{&slot.event, c.Prev})
	}
}

// DeleteRange deletes the keys of key <= k < end, with the same rules for end
// as in Range, and returns their number. See also Store.OnDetach.
func (w *Writer) DeleteRange(key, end []byte) int64 {
	x := w.s.index // only this goroutine changes it, so it needs no lock for reading
	if len(end) == 0 {
		id := x.Find(key)
		if id == 0 || !x.Live(id) {
			return 0
		}
		w.deleteKeys([]keyindex.ID{id})
		return 1
	}
	to := UpperBound(end)
	keys := int(x.Count(key, to))
	ids := x.AppendLive(make([]keyindex.ID, 0, keys), key, to)
	if w.isTooMany(keys) {
		w.beginDeletion(Deletion{From: bytes.Clone(key), To: bytes.Clone(to)}, ids)
		return int64(keys)
	}
	w.deleteAtOnce(ids)
	return int64(keys)
}

// deleteAtOnce deletes keys with their rows, and counts them for the batch's limit.
func (w *Writer) deleteAtOnce(ids []keyindex.ID) {
	w.deleted += len(ids)
	for part := range slices.Chunk(ids, rangeChunk) {
		w.deleteKeys(part)
	}
}

// deleteKeys deletes up to rangeChunk keys. It takes the lock once, since it may have to wait for
// readers each time.
func (w *Writer) deleteKeys(ids []keyindex.ID) {
	changes := w.mem.changes[:0]
	at := w.takeRevisions(len(ids), true)
	w.s.mu.Lock()
	for i, id := range ids {
		changes = append(changes, w.s.index.Delete(id, keyindex.Revision{Main: at.Main, Sub: at.Sub + uint32(i), Tombstone: true}))
	}
	w.s.mu.Unlock()
	w.mem.changes = changes
	for i, id := range ids {
		slot := w.mem.slots.next()
		w.mem.key = w.s.index.AppendKey(w.mem.key[:0], id)
		slot.kv.Key = w.mem.key
		w.stage(at, slot)
		// The row has the key only; the event tells the revision as well.
		slot.kv.ModRevision = at.Main
		w.emit(slot, mvccpb.Event_DELETE, changes[i])
		w.s.detach(changes[i].PrevLease, slot.kv.Key)
		at.Sub++
	}
}

// Range reads as Store.Range does, and sees everything staged, the running
// command's changes included.
func (w *Writer) Range(key, end []byte, o RangeOptions) (RangeResult, error) {
	v := view{store: w.s, current: w.rev, compacted: w.compacted, staged: w}
	if w.sub > 0 {
		v.current++
	}
	rev, err := v.resolve(o.Rev)
	if err != nil {
		return RangeResult{Rev: v.current}, err
	}
	w.s.mu.RLock()
	return v.read(key, end, rev, o)
}

// EachKey calls fn for the keys of a range in order, until it returns false. fn gets the pair without its
// key and value, and must not keep it. It returns whether the range has any key. Only the index is read.
func (w *Writer) EachKey(key, end []byte, fn func(*mvccpb.KeyValue) bool) (found bool) {
	x, kv := w.s.index, &w.mem.pair
	visit := func(id keyindex.ID) bool {
		kv.ModRevision, kv.Lease, found = x.Newest(id).Main, x.Lease(id), true
		kv.CreateRevision, kv.Version = x.Generation(id)
		return fn(kv)
	}
	if len(end) > 0 {
		x.EachLive(key, UpperBound(end), visit)
	} else if id := x.Find(key); id != 0 && x.Live(id) {
		visit(id)
	}
	return found
}

// row returns the staged pair of a revision.
func (w *Writer) row(at keyindex.Revision) *mvccpb.KeyValue {
	i := sort.Search(len(w.rows), func(i int) bool {
		r := &w.rows[i].at
		return r.Main > at.Main || r.Main == at.Main && r.Sub >= at.Sub
	})
	return w.rows[i].kv
}

// maxPrevs limits the previous values for the events of a command. Reading more would delay
// other commands.
const maxPrevs = 1024

// End ends a command. It returns the revision after it, and its events in order, which may be
// kept but not changed. prevs tells whether their PrevKv are complete after Finish; they are
// missing otherwise. There are no events for the keys of Deletions.
func (w *Writer) End() (rev int64, evs []*mvccpb.Event, prevs bool) {
	if w.sub == 0 {
		return w.rev, nil, false
	}
	prevs = !w.skipPrevValues && len(w.prevs) <= maxPrevs
	if !prevs {
		w.prevs = w.prevs[:0]
	}
	for _, p := range w.prevs {
		if p.at.Main > w.base {
			p.event.PrevKv = w.row(p.at)
			continue
		}
		p.event.PrevKv = w.mem.pairs.next()
		w.fetch.pending = append(w.fetch.pending, pendingPair{kv: p.event.PrevKv, at: p.at})
	}
	w.rev++
	w.sub = 0
	evs = w.events[:len(w.events):len(w.events)]
	w.mem.events = w.events[len(w.events):]
	if cap(w.mem.events) == 0 || cap(w.events) > maxKeptLen { // the rest of a large array would keep it in memory
		w.mem.events = make([]*mvccpb.Event, 0, eventMemLen)
	}
	return w.rev, evs, prevs
}

const (
	// eventMemLen is how many event pointers are allocated at once.
	eventMemLen = 64
	// maxKeptLen is the greatest length of memory for events and rows that later commands use again.
	maxKeptLen = 16 << 10
)

// Finish reads the previous values of the batch's events, and returns how many bytes it has read.
// If these are more than maxBytes, some values are missing. If it fails, the batch must not be
// applied.
func (w *Writer) Finish(maxBytes int) (bytes int, err error) {
	err = w.s.fill(&w.fetch, func(n int) error {
		if bytes += n; bytes > maxBytes {
			return errEnough
		}
		return nil
	})
	if err != nil && !errors.Is(err, errEnough) {
		return bytes, err
	}
	w.fetch.reset()
	w.s.noteSize(w.b, rowSize{rev: w.rev, finished: w.s.finished.Load(), bytes: w.s.RowBytes() + w.addedBytes})
	return bytes, nil
}

var errEnough = errors.New("mvcc: enough was read")

// Compact makes rev the oldest revision that can be read. CompactStep removes the rows later;
// the marker that is staged here makes sure of this, even after a restart.
func (w *Writer) Compact(rev int64) error {
	switch {
	case rev <= w.compacted:
		return ErrCompacted
	case rev > w.rev:
		return ErrFutureRev
	}
	w.compacted = rev
	w.s.putMarker(w.b, scheduledName, rev)
	return nil
}

var errUnread = errors.New("mvcc: publish before Finish has read all previous values")

// Publish shows the batch to readers; the engine has applied it.
func (w *Writer) Publish() {
	if len(w.fetch.pending) > 0 {
		panic(errUnread)
	}
	s := w.s
	s.rowBytes.Add(w.addedBytes)
	s.changed.Add(int64(len(w.rows)))
	if s.Deleting() {
		s.writtenSinceStep += len(w.rows)
	}
	s.mu.Lock()
	s.index.Publish()
	s.published.Store(w.rev)
	s.compacted.Store(w.compacted)
	s.noteFull()
	s.mu.Unlock()
	w.open = false
	w.base = w.rev
	w.releaseMemory()
}

// releaseMemory releases the memory that only a batch needs.
func (w *Writer) releaseMemory() {
	clear(w.rows)
	clear(w.prevs)
	if len(w.mem.rows) < maxSpareRows && cap(w.rows) <= maxKeptLen {
		w.mem.rows = append(w.mem.rows, w.rows[:0])
	}
	w.rows, w.events, w.deletions, w.b = nil, nil, nil, nil
	if w.s.shared {
		w.prevs, w.fetch = nil, w.mem.fetch()
	}
}
