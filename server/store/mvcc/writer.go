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

// Writer collects the changes of one batch of commands. It adds rows to the engine batch and revisions to the
// key index, where readers ignore them until Publish. Until then, the changes are called staged.
//
//	w := store.BeginBatch(b)
//	for each command { w.BeginCommand(); w.Put(...); rev, evs, hasPrevs := w.EndCommand() }
//	w.LoadPrevValues(...); engine.Apply(b); w.Publish()
//
// Every batch must be published; there is no rollback. After an error, the store is unusable and must be
// reopened.
type Writer struct {
	store *Store
	batch *engine.Batch
	// batchStartRev is the store's revision at the start of the batch. The rows of later revisions are only
	// in stagedRows, and all others are in the engine.
	batchStartRev int64
	// rev and compactRev are the store's revision and compact revision after the batch's commands so far,
	// excluding the current one. Invariant: batchStartRev <= rev.
	rev, compactRev int64
	// stagedBytes is the size of the rows that this batch writes.
	stagedBytes int64
	// nextSubRev is the number of changes made by the current command, whose revision is rev+1.
	nextSubRev uint32
	// batchOpen is set from Store.BeginBatch to Publish.
	batchOpen bool
	// stagedRows holds the rows that this batch writes, in revision order.
	stagedRows []stagedRow
	// events holds the events of the current command. It is backed by buffers.eventBuffer.
	events []*mvccpb.Event
	// pendingPrevKVs lists the current command's watch events whose PrevKv must be loaded. It stays empty if
	// needsPrevKV is nil.
	pendingPrevKVs []pendingPrevKV
	// needsPrevKV selects the keys whose events get their previous value. If it is nil, none do.
	needsPrevKV func(key []byte) bool
	buffers     *WriterMemory
	// stagedTombstoneCount counts the tombstones that this batch writes for range deletes and lease
	// revocations. maxTombstones is their limit, or 0 for none.
	stagedTombstoneCount, maxTombstones int
	// largeDeletes holds the current command's deletes that exceeded maxTombstones, whose tombstones are
	// written in the background.
	largeDeletes []LargeDelete
	// prevKVFetcher collects the previous values that LoadPrevValues loads.
	prevKVFetcher rowFetcher
}

// WriterMemory holds the reusable buffers of a Writer. Stores that are written by the same goroutine can
// share one, so that none of them retains memory between batches.
type WriterMemory struct {
	eventAllocator slabAllocator[eventWithKV]
	kvAllocator    slabAllocator[mvccpb.KeyValue]
	rowCopier      chunkedByteCopier
	eventBuffer    []*mvccpb.Event
	// scratchChanges is scratch space for deleteKeys.
	scratchChanges []keyindex.KeyChange
	// scratchKV is scratch space for ForEachKey.
	scratchKV mvccpb.KeyValue
	// reusableRowSlices holds empty slices that later write batches reuse for their rows, to avoid allocations.
	reusableRowSlices [][]stagedRow
	// scratchKey is scratch space for the user key or engine key being written.
	scratchKey []byte
}

// maxReusableRowSlices limits the number of slices in WriterMemory.reusableRowSlices.
const maxReusableRowSlices = 16

// stagedRow is a revision written by the current batch.
type stagedRow struct {
	revision keyindex.Revision
	kv       *mvccpb.KeyValue
}

// pendingPrevKV is an event whose previous value has not been loaded yet.
type pendingPrevKV struct {
	event        *mvccpb.Event
	prevRevision keyindex.Revision
}

func (w *Writer) init(s *Store, m *WriterMemory) {
	w.store = s
	w.buffers = m
	w.prevKVFetcher = m.newPrevKVFetcher()
}

// newPrevKVFetcher returns a rowFetcher for loading previous values.
func (m *WriterMemory) newPrevKVFetcher() rowFetcher {
	return rowFetcher{skipCache: true, rowCopier: &m.rowCopier}
}

// BeginBatch starts a batch. The previous batch must have been published.
func (s *Store) BeginBatch(b *engine.Batch) *Writer {
	w := &s.writer
	w.batch = b
	w.batchOpen = true
	if n := len(w.buffers.reusableRowSlices); n > 0 && w.stagedRows == nil {
		w.stagedRows = w.buffers.reusableRowSlices[n-1]
		w.buffers.reusableRowSlices = w.buffers.reusableRowSlices[:n-1]
	}
	w.batchStartRev = s.publishedRev.Load()
	w.rev = s.publishedRev.Load()
	w.compactRev = s.compactRev.Load()
	w.nextSubRev = 0
	w.events = nil
	w.needsPrevKV = PrevKVForAllKeys
	w.stagedBytes = 0
	w.stagedTombstoneCount = 0
	w.maxTombstones = 0
	w.prevKVFetcher.reset()
	return w
}

// SetPrevKVFilter limits the previous values in the batch's events to the keys for which needed returns true. If
// needed is nil, no event gets one. It must be called before the first command.
func (w *Writer) SetPrevKVFilter(needed func(key []byte) bool) { w.needsPrevKV = needed }

// BeginCommand starts a command.
func (w *Writer) BeginCommand() {
	w.nextSubRev = 0
	w.largeDeletes = nil
	w.events = w.buffers.eventBuffer[:0:cap(w.buffers.eventBuffer)]
	w.pendingPrevKVs = w.pendingPrevKVs[:0]
}

// Rev returns the revision before the current command's changes.
func (w *Writer) Rev() int64 { return w.rev }

// CompactRev returns the compact revision after the batch's commands so far.
func (w *Writer) CompactRev() int64 { return w.compactRev }

// MaxPrefetchKeys is the maximum number of keys for one Prefetch call.
const MaxPrefetchKeys = keyindex.MaxPrefetchKeys

// Prefetch loads the index entries of keys into the CPU cache, to speed up the next puts.
func (w *Writer) Prefetch(keys [][]byte) { w.store.index.Prefetch(keys) }

// Put sets a key and returns its previous lease, or 0. It retains neither key nor value.
func (w *Writer) Put(key, value []byte, lease int64) (prevLease int64) {
	at := w.allocRevisions(1, false)
	slot := w.buffers.eventAllocator.allocate()
	slot.kv.Key = key
	slot.kv.Value = value
	slot.kv.Lease = lease
	w.store.mu.Lock()
	tombstone, wasPending := w.store.index.AddTombstoneIfPending(key)
	c := w.store.index.Put(key, at, lease)
	slot.kv.CreateRevision = c.CreateRev
	slot.kv.ModRevision = at.Main
	slot.kv.Version = c.Version
	at.RowBytes = uint32(encodedRowLen(&slot.kv))
	w.store.index.SetNewestRowBytes(c.ID, at.RowBytes)
	w.store.mu.Unlock()
	if wasPending {
		w.stagedBytes += w.store.stageTombstone(w.batch, tombstone)
	}
	w.stageRow(at, slot)
	w.addWatchEvent(slot, mvccpb.Event_PUT, c)
	return c.PrevLease
}

// allocRevisions allocates sub revisions for the current command's next n changes, and returns the revision
// of the first change.
func (w *Writer) allocRevisions(n int, tombstone bool) keyindex.Revision {
	if n > int(keyindex.MaxSubRevision-w.nextSubRev) {
		panic("mvcc: more than 2^31 changes in one command")
	}
	at := keyindex.Revision{Main: w.rev + 1, Sub: w.nextSubRev, Tombstone: tombstone}
	w.nextSubRev += uint32(n)
	return at
}

// stageRow encodes slot.kv and adds it to the engine batch as the row of the given revision. Afterwards, the
// key and value of slot.kv point into that row.
func (w *Writer) stageRow(at keyindex.Revision, slot *eventWithKV) {
	row := w.buffers.rowCopier.encodeRow(&slot.kv)
	w.buffers.scratchKey = appendRowKey(w.buffers.scratchKey[:0], w.store.prefix, at)
	w.batch.PutWithoutCopy(engine.RevisionsSpace, w.buffers.scratchKey, row)
	w.stagedBytes += rowSizeBytes(at, slot.kv.Key)
	w.stagedRows = append(w.stagedRows, stagedRow{at, &slot.kv})
}

func (w *Writer) addWatchEvent(slot *eventWithKV, kind mvccpb.Event_EventType, c keyindex.KeyChange) {
	slot.event.Type = kind
	slot.event.Kv = &slot.kv
	w.events = append(w.events, &slot.event)
	if c.HasPrevRev && w.needsPrevKV != nil && len(w.pendingPrevKVs) <= maxPrevKVsPerCommand {
		w.pendingPrevKVs = append(w.pendingPrevKVs, pendingPrevKV{&slot.event, c.PrevRev})
	}
}

// DeleteRange deletes the keys in key <= k < end, with the same conventions for end as Range, and returns
// their number. See also Store.OnLeaseDetach.
func (w *Writer) DeleteRange(key, end []byte) int64 {
	x := w.store.index // no lock is needed to read the index, because only this goroutine writes it
	if len(end) == 0 {
		id := x.Find(key)
		if id == 0 || !x.IsLive(id) {
			return 0
		}
		w.deleteKeys([]keyindex.KeyID{id})
		return 1
	}
	to := RangeEndToUpperBound(end)
	keys := int(x.CountLiveKeys(key, to))
	ids := x.AppendLiveKeyIDs(make([]keyindex.KeyID, 0, keys), key, to)
	if w.shouldDeferDelete(keys) {
		w.beginLargeDelete(LargeDelete{FromKey: bytes.Clone(key), ToKey: bytes.Clone(to)}, ids)
		return int64(keys)
	}
	w.deleteImmediately(ids)
	return int64(keys)
}

// deleteImmediately deletes keys and adds their tombstones to the current batch, where they count toward
// maxTombstones.
func (w *Writer) deleteImmediately(ids []keyindex.KeyID) {
	w.stagedTombstoneCount += len(ids)
	for part := range slices.Chunk(ids, maxKeysPerLock) {
		w.deleteKeys(part)
	}
}

// deleteKeys deletes up to maxKeysPerLock keys. It takes the lock only once, because each acquisition may
// have to wait for readers.
func (w *Writer) deleteKeys(ids []keyindex.KeyID) {
	changes := w.buffers.scratchChanges[:0]
	at := w.allocRevisions(len(ids), true)
	w.store.mu.Lock()
	for i, id := range ids {
		changes = append(changes, w.store.index.Delete(id, keyindex.Revision{Main: at.Main, Sub: at.Sub + uint32(i), Tombstone: true}))
	}
	w.store.mu.Unlock()
	w.buffers.scratchChanges = changes
	for i, id := range ids {
		slot := w.buffers.eventAllocator.allocate()
		w.buffers.scratchKey = w.store.index.AppendKey(w.buffers.scratchKey[:0], id)
		slot.kv.Key = w.buffers.scratchKey
		w.stageRow(at, slot)
		// The tombstone row holds only the key, but the event also needs the revision.
		slot.kv.ModRevision = at.Main
		w.addWatchEvent(slot, mvccpb.Event_DELETE, changes[i])
		w.store.notifyLeaseDetach(changes[i].PrevLease, slot.kv.Key)
		at.Sub++
	}
}

// Range is like Store.Range, but also sees the uncommitted changes of the current batch, including those of
// the current command.
func (w *Writer) Range(key, end []byte, o RangeOptions) (RangeResult, error) {
	v := readView{store: w.store, currentRev: w.rev, compactRev: w.compactRev, stagingWriter: w}
	if w.nextSubRev > 0 {
		v.currentRev++
	}
	rev, err := v.resolveRevision(o.Rev)
	if err != nil {
		return RangeResult{Rev: v.currentRev}, err
	}
	w.store.mu.RLock()
	return v.read(key, end, rev, o)
}

// ForEachKey calls fn for each key in a range, in order, until fn returns false, and reports whether the
// range has any key. It reads only the key index, so fn receives the revisions, version and lease, but no Key
// or Value. fn must not retain its argument.
func (w *Writer) ForEachKey(key, end []byte, fn func(*mvccpb.KeyValue) bool) (found bool) {
	x := w.store.index
	kv := &w.buffers.scratchKV
	visit := func(id keyindex.KeyID) bool {
		kv.ModRevision = x.NewestRevision(id).Main
		kv.Lease = x.Lease(id)
		found = true
		kv.CreateRevision, kv.Version = x.CreateRevAndVersion(id)
		return fn(kv)
	}
	if len(end) > 0 {
		x.ForEachLiveKey(key, RangeEndToUpperBound(end), visit)
	} else if id := x.Find(key); id != 0 && x.IsLive(id) {
		visit(id)
	}
	return found
}

// stagedKV returns the key-value pair that the current, uncommitted write batch wrote at the given revision.
func (w *Writer) stagedKV(at keyindex.Revision) *mvccpb.KeyValue {
	i := sort.Search(len(w.stagedRows), func(i int) bool {
		r := &w.stagedRows[i].revision
		return !r.Before(at)
	})
	return w.stagedRows[i].kv
}

// maxPrevKVsPerCommand limits the number of PrevKv values loaded for one command's watch events. Loading more
// would delay other commands.
const maxPrevKVsPerCommand = 1024

// EndCommand finishes a command and returns the resulting revision and the command's events, in order. The caller
// may retain the events but must not modify them. hasPrevs reports whether LoadPrevValues will fill in the
// PrevKv of all of them. Keys of LargeDeletes have no events.
func (w *Writer) EndCommand() (rev int64, evs []*mvccpb.Event, hasPrevs bool) {
	if w.nextSubRev == 0 {
		return w.rev, nil, false
	}
	hasPrevs = w.needsPrevKV != nil && len(w.pendingPrevKVs) <= maxPrevKVsPerCommand
	if !hasPrevs {
		w.pendingPrevKVs = w.pendingPrevKVs[:0]
	}
	for _, p := range w.pendingPrevKVs {
		if !w.needsPrevKV(p.event.Kv.Key) {
			hasPrevs = false
			continue
		}
		if p.prevRevision.Main > w.batchStartRev {
			p.event.PrevKv = w.stagedKV(p.prevRevision)
			continue
		}
		p.event.PrevKv = w.buffers.kvAllocator.allocate()
		w.prevKVFetcher.pendingKVs = append(w.prevKVFetcher.pendingKVs, pendingKV{kv: p.event.PrevKv, revision: p.prevRevision})
	}
	w.rev++
	w.nextSubRev = 0
	evs = w.events[:len(w.events):len(w.events)]
	w.buffers.eventBuffer = w.events[len(w.events):]
	// Allocate a new event buffer if the current one is full, or is so large that keeping it would waste
	// memory.
	if cap(w.buffers.eventBuffer) == 0 || cap(w.events) > maxReusedSliceCap {
		w.buffers.eventBuffer = make([]*mvccpb.Event, 0, eventPointersPerAlloc)
	}
	return w.rev, evs, hasPrevs
}

const (
	// eventPointersPerAlloc is the number of event pointers in one allocation.
	eventPointersPerAlloc = 64
	// maxReusedSliceCap is the capacity above which event and row slices are not reused.
	maxReusedSliceCap = 16 << 10
)

// LoadPrevValues loads the previous values for the batch's events and returns the number of bytes read. If
// that exceeds maxBytes, some values are missing. If LoadPrevValues fails, the batch must not be applied.
func (w *Writer) LoadPrevValues(maxBytes int) (bytes int, err error) {
	err = w.store.loadRows(&w.prevKVFetcher, func(n int) error {
		if bytes += n; bytes > maxBytes {
			return errReadLimit
		}
		return nil
	})
	if err != nil && !errors.Is(err, errReadLimit) {
		return bytes, err
	}
	w.prevKVFetcher.reset()
	return bytes, nil
}

var errReadLimit = errors.New("mvcc: the read exceeded its size limit")

// Compact makes rev the oldest readable revision. It only records rev in the engine batch; CompactStep
// removes the compacted rows later, even after a restart.
func (w *Writer) Compact(rev int64) error {
	switch {
	case rev <= w.compactRev:
		return ErrCompacted
	case rev > w.rev:
		return ErrFutureRev
	}
	w.compactRev = rev
	w.store.putCompactionRev(w.batch, scheduledCompactionKey, rev)
	return nil
}

var errPrevValuesNotLoaded = errors.New("mvcc: Publish called before LoadPrevValues")

// Publish makes the batch visible to readers. The engine must have applied it.
func (w *Writer) Publish() {
	if len(w.prevKVFetcher.pendingKVs) > 0 {
		panic(errPrevValuesNotLoaded)
	}
	s := w.store
	s.rowBytes.Add(w.stagedBytes)
	s.writtenRowCount.Add(int64(len(w.stagedRows)))
	s.mu.Lock()
	s.index.Publish()
	s.publishedRev.Store(w.rev)
	hasCompacted := s.compactRev.Load() != w.compactRev
	if hasCompacted {
		s.compactRev.Store(w.compactRev)
		s.hashes.recordCompaction(w.compactRev)
	}
	s.updateKeyLimitReached()
	s.mu.Unlock()
	if hasCompacted && s.rowCache != nil {
		s.rowCache.recordCompaction()
	}
	w.batchOpen = false
	w.batchStartRev = w.rev
	w.releaseMemory()
}

// releaseMemory drops or recycles the buffers that are needed only during a batch.
func (w *Writer) releaseMemory() {
	clear(w.stagedRows)
	clear(w.pendingPrevKVs)
	if len(w.buffers.reusableRowSlices) < maxReusableRowSlices && cap(w.stagedRows) <= maxReusedSliceCap {
		w.buffers.reusableRowSlices = append(w.buffers.reusableRowSlices, w.stagedRows[:0])
	}
	w.stagedRows = nil
	w.events = nil
	w.largeDeletes = nil
	w.batch = nil
	if w.store.sharesEngine {
		w.pendingPrevKVs = nil
		w.prevKVFetcher = w.buffers.newPrevKVFetcher()
	}
}
