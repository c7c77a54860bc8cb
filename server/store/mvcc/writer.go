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

// Writer stages the changes of one batch of commands. Rows go into the engine batch, and revisions into the
// index, where readers ignore them until Publish.
//
//	w := store.BeginBatch(b)
//	for each command { w.BeginCommand(); w.Put(...); rev, evs := w.EndCommand() }
//	w.LoadPrevValues(...); engine.Apply(b); w.Publish()
//
// Every batch must be published; there is no rollback. After an error, the store is unusable and must be
// reopened.
type Writer struct {
	s *Store
	b *engine.Batch
	// base is the published revision at the start of the batch. Rows above it are staged here, and rows up to
	// it are in the engine.
	base int64
	// rev and compactRev are the revision and the compact revision after the completed commands. Invariant:
	// batchStartRev <= rev.
	rev, compacted int64
	// addedBytes is the size of the staged rows.
	addedBytes int64
	// sub is the number of changes made by the current command, whose revision is rev+1.
	sub uint32
	// open is set from Store.BeginBatch to Publish.
	open bool
	// rows holds the staged revisions in ascending order.
	rows []stagedRow
	// events holds the events of the current command. It is backed by buffers.eventBuffer.
	events []*mvccpb.Event
	// prevs lists the previous values to load for the current command's events. It stays empty if
	// skipPrevValues is set.
	prevs          []prevRef
	skipPrevValues bool
	mem            *WriterMemory
	// deleted counts the tombstones staged for range deletes and lease revocations. maxDeleted is their
	// limit, or 0 for none. largeDeletes holds the current command's deletes that exceeded it.
	deleted, maxDeleted int
	largeDeletes        []LargeDelete
	// fetch collects the previous values that LoadPrevValues loads.
	fetch fetch
}

// WriterMemory holds the reusable buffers of a Writer. Stores that are written by the same goroutine can
// share one, so that none of them retains memory between batches.
type WriterMemory struct {
	slots  allocator[eventSlot]
	pairs  allocator[mvccpb.KeyValue]
	copies copier
	events []*mvccpb.Event
	// changes is scratch space for deleteKeys.
	changes []keyindex.Change
	// pair is scratch space for EachKey.
	pair mvccpb.KeyValue
	// rows holds spare slices for later batches.
	rows [][]stagedRow
	// key is scratch space for the user key or engine key being written.
	key []byte
}

// maxSpareRows limits the number of slices in WriterMemory.spareRowSlices.
const maxSpareRows = 16

// stagedRow is a revision written by the current batch.
type stagedRow struct {
	at keyindex.Revision
	kv *mvccpb.KeyValue
}

// prevRef is an event whose previous value has not been loaded yet.
type prevRef struct {
	event *mvccpb.Event
	at    keyindex.Revision
}

func (w *Writer) init(s *Store, m *WriterMemory) { w.s, w.mem, w.fetch = s, m, m.newPrevFetch() }

// newPrevFetch returns a rowFetcher for loading previous values.
func (m *WriterMemory) newPrevFetch() fetch { return fetch{skipCache: true, copies: &m.copies} }

// Writer starts a batch. The previous batch must have been published.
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

// SkipPrevValues omits the previous values from the batch's events. It must be called before the first
// command.
func (w *Writer) SkipPrevValues() { w.skipPrevValues = true }

// Begin starts a command.
func (w *Writer) Begin() {
	w.sub, w.largeDeletes = 0, nil
	w.events = w.mem.events[:0:cap(w.mem.events)]
	w.prevs = w.prevs[:0]
}

// Rev returns the revision before the current command's changes.
func (w *Writer) Rev() int64 { return w.rev }

// MaxPrefetchKeys is the maximum number of keys for one Prefetch call.
const MaxPrefetchKeys = keyindex.MaxPrefetchKeys

// Prefetch loads the index entries of keys into the CPU cache, to speed up the next puts.
func (w *Writer) Prefetch(keys [][]byte) { w.s.index.Prefetch(keys) }

// Put sets a key and returns its previous lease, or 0. It retains neither key nor value.
func (w *Writer) Put(key, value []byte, lease int64) (prevLease int64) {
	at := w.allocRevisions(1, false)
	w.s.mu.Lock()
	tombstone, wasPending := w.s.index.AddTombstoneIfPending(key)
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

// allocRevisions allocates sub revisions for the current command's next n changes, and returns the first.
func (w *Writer) allocRevisions(n int, tombstone bool) keyindex.Revision {
	if n > int(keyindex.MaxSub-w.sub) {
		panic("mvcc: more than 2^31 changes in one command")
	}
	at := keyindex.Revision{Main: w.rev + 1, Sub: w.sub, Tombstone: tombstone}
	w.sub += uint32(n)
	return at
}

// stage adds the slot's key-value pair to the batch as the row of a revision. The pair's key and value alias
// the row afterwards.
func (w *Writer) stage(at keyindex.Revision, slot *eventSlot) {
	row := w.mem.copies.encodeRow(&slot.kv)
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

// DeleteRange deletes the keys in key <= k < end, with the same conventions for end as Range, and returns
// their number. See also Store.OnLeaseDetach.
func (w *Writer) DeleteRange(key, end []byte) int64 {
	x := w.s.index // only this goroutine writes the index, so it can read without the lock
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
	if w.shouldDeferDelete(keys) {
		w.beginLargeDelete(LargeDelete{From: bytes.Clone(key), To: bytes.Clone(to)}, ids)
		return int64(keys)
	}
	w.deleteImmediately(ids)
	return int64(keys)
}

// deleteImmediately deletes keys and stages their tombstones, which count toward the batch's limit.
func (w *Writer) deleteImmediately(ids []keyindex.ID) {
	w.deleted += len(ids)
	for part := range slices.Chunk(ids, maxKeysPerLock) {
		w.deleteKeys(part)
	}
}

// deleteKeys deletes up to maxKeysPerLock keys. It takes the lock only once, because each acquisition may
// have to wait for readers.
func (w *Writer) deleteKeys(ids []keyindex.ID) {
	changes := w.mem.changes[:0]
	at := w.allocRevisions(len(ids), true)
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
		// The tombstone row holds only the key, but the event also needs the revision.
		slot.kv.ModRevision = at.Main
		w.emit(slot, mvccpb.Event_DELETE, changes[i])
		w.s.detach(changes[i].PrevLease, slot.kv.Key)
		at.Sub++
	}
}

// Range is like Store.Range, but also sees all staged changes, including those of the current command.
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

// EachKey calls fn for each key in a range, in order, until fn returns false, and reports whether the range
// has any key. It reads only the index, so fn receives the metadata without key and value, and must not
// retain it.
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

// stagedKV returns the key-value pair staged at a revision.
func (w *Writer) stagedKV(at keyindex.Revision) *mvccpb.KeyValue {
	i := sort.Search(len(w.rows), func(i int) bool {
		r := &w.rows[i].at
		return r.Main > at.Main || r.Main == at.Main && r.Sub >= at.Sub
	})
	return w.rows[i].kv
}

// maxPrevs limits the previous values loaded for one command's events. Loading more would delay other
// commands.
const maxPrevs = 1024

// End finishes a command and returns the resulting revision and the command's events, in order. The caller
// may retain the events but must not modify them. hasPrevs reports whether LoadPrevValues will fill in their
// PrevKv. Keys of LargeDeletes have no events.
func (w *Writer) End() (rev int64, evs []*mvccpb.Event, hasPrevs bool) {
	if w.sub == 0 {
		return w.rev, nil, false
	}
	hasPrevs = !w.skipPrevValues && len(w.prevs) <= maxPrevs
	if !hasPrevs {
		w.prevs = w.prevs[:0]
	}
	for _, p := range w.prevs {
		if p.at.Main > w.base {
			p.event.PrevKv = w.stagedKV(p.at)
			continue
		}
		p.event.PrevKv = w.mem.pairs.next()
		w.fetch.pending = append(w.fetch.pending, pendingPair{kv: p.event.PrevKv, at: p.at})
	}
	w.rev++
	w.sub = 0
	evs = w.events[:len(w.events):len(w.events)]
	w.mem.events = w.events[len(w.events):]
	if cap(w.mem.events) == 0 || cap(w.events) > maxReusedLen { // reusing the tail of a large array would retain all of it
		w.mem.events = make([]*mvccpb.Event, 0, eventMemLen)
	}
	return w.rev, evs, hasPrevs
}

const (
	// eventMemLen is the number of event pointers in one allocation.
	eventMemLen = 64
	// maxReusedLen is the capacity above which event and row slices are not reused.
	maxReusedLen = 16 << 10
)

// LoadPrevValues loads the previous values for the batch's events and returns the number of bytes read. If
// that exceeds maxBytes, some values are missing. If LoadPrevValues fails, the batch must not be applied.
func (w *Writer) Finish(maxBytes int) (bytes int, err error) {
	err = w.s.loadRows(&w.fetch, func(n int) error {
		if bytes += n; bytes > maxBytes {
			return errReadLimit
		}
		return nil
	})
	if err != nil && !errors.Is(err, errReadLimit) {
		return bytes, err
	}
	w.fetch.reset()
	w.s.maybeStageSize(w.b, sizeRecord{rev: w.rev, finished: w.s.finished.Load(), bytes: w.s.RowBytes() + w.addedBytes})
	return bytes, nil
}

var errReadLimit = errors.New("mvcc: read limit reached")

// Compact makes rev the oldest readable revision. It only stages the scheduled compact revision; CompactStep
// removes the rows later, even after a restart.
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

var errPrevsNotLoaded = errors.New("mvcc: Publish called before LoadPrevValues")

// Publish makes the batch visible to readers. The engine must have applied it.
func (w *Writer) Publish() {
	if len(w.fetch.pending) > 0 {
		panic(errPrevsNotLoaded)
	}
	s := w.s
	s.rowBytes.Add(w.addedBytes)
	s.rowsWritten.Add(int64(len(w.rows)))
	if s.HasPendingDeletes() {
		s.writtenSinceStep += len(w.rows)
	}
	s.mu.Lock()
	s.index.Publish()
	s.published.Store(w.rev)
	s.compacted.Store(w.compacted)
	s.updateFull()
	s.mu.Unlock()
	w.open = false
	w.base = w.rev
	w.releaseMemory()
}

// releaseMemory drops or recycles the buffers that are needed only during a batch.
func (w *Writer) releaseMemory() {
	clear(w.rows)
	clear(w.prevs)
	if len(w.mem.rows) < maxSpareRows && cap(w.rows) <= maxReusedLen {
		w.mem.rows = append(w.mem.rows, w.rows[:0])
	}
	w.rows, w.events, w.largeDeletes, w.b = nil, nil, nil, nil
	if w.s.shared {
		w.prevs, w.fetch = nil, w.mem.newPrevFetch()
	}
}
