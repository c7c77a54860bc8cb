package watch

import (
	"slices"
	"sync"
	"sync/atomic"

	"metastore.io/metastore/server/store/state"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

// SharedEvents holds the events that a watcher receives from one batch of published revisions. Watchers with
// the same key range and options share one SharedEvents, so it must not be modified.
type SharedEvents struct {
	List []*mvccpb.Event
	// memoryUsageBytes is the approximate memory usage of List.
	memoryUsageBytes int
	// memoryRefCount charges the events to the hub's budget for unsent events until every watcher has sent
	// them. It is nil for events that were read from history.
	memoryRefCount *batchMemoryRefCount

	encodeOnce    sync.Once
	encodedEvents []byte
}

// Encoded returns the result of calling encode on the events. Only the first call encodes them; later calls
// share the result.
func (e *SharedEvents) Encoded(encode func([]*mvccpb.Event) []byte) []byte {
	e.encodeOnce.Do(func() {
		e.encodedEvents = encode(e.List)
		if e.memoryRefCount != nil {
			e.memoryRefCount.addBytes(len(e.encodedEvents))
		}
	})
	return e.encodedEvents
}

// eventIndexList is an ascending list of indexes into a batch's events. It does not allocate while the indexes are
// contiguous.
type eventIndexList struct {
	firstIndex, count int
	// explicitIndexes lists all indexes. It is nil as long as they are consecutive, in which case firstIndex
	// and count describe them.
	explicitIndexes []int
}

// add appends index i to the list and reports whether the list was empty before.
func (p *eventIndexList) add(i int) bool {
	switch {
	case p.count == 0:
		p.firstIndex = i
	case p.explicitIndexes == nil && i != p.firstIndex+p.count:
		for j := range p.count {
			p.explicitIndexes = append(p.explicitIndexes, p.firstIndex+j)
		}
		p.explicitIndexes = append(p.explicitIndexes, i)
	case p.explicitIndexes != nil:
		p.explicitIndexes = append(p.explicitIndexes, i)
	}
	p.count++
	return p.count == 1
}

// selectEvents returns the elements of list whose indexes are in p.
func (p *eventIndexList) selectEvents(list []*mvccpb.Event) []*mvccpb.Event {
	if p.explicitIndexes == nil {
		return list[p.firstIndex : p.firstIndex+p.count : p.firstIndex+p.count]
	}
	out := make([]*mvccpb.Event, len(p.explicitIndexes))
	for i, at := range p.explicitIndexes {
		out[i] = list[at]
	}
	return out
}

// eventBatch holds the events of one or more revisions that are published together.
type eventBatch struct {
	firstRev         int64 // the first revision in the batch
	eventsWithPrevKV []*mvccpb.Event
	// eventsWithoutPrevKV is a copy of eventsWithPrevKV without the previous values. It is built on first
	// use.
	eventsWithoutPrevKV []*mvccpb.Event
	// memoryRefCount tracks the batch's memory until all its events are sent. It is nil for events that were
	// read from history.
	memoryRefCount *batchMemoryRefCount
	// hasMissingPrevKVs is true if some events in eventsWithPrevKV lack their previous value.
	hasMissingPrevKVs bool
}

func newEventBatch(revs []state.RevisionEvents) *eventBatch {
	r := &eventBatch{firstRev: revs[0].Rev, eventsWithPrevKV: revs[0].Events, hasMissingPrevKVs: revs[0].PrevValuesOmitted}
	if len(revs) == 1 {
		return r
	}
	events := 0
	for i := range revs {
		events += len(revs[i].Events)
	}
	r.eventsWithPrevKV = make([]*mvccpb.Event, 0, events)
	for i := range revs {
		r.hasMissingPrevKVs = r.hasMissingPrevKVs || revs[i].PrevValuesOmitted
		r.eventsWithPrevKV = append(r.eventsWithPrevKV, revs[i].Events...)
	}
	return r
}

// lacksPrevKVForGroup reports whether a watcher of g needs a previous value that the batch omits. An event that creates
// a key has none.
func (r *eventBatch) lacksPrevKVForGroup(g *watcherGroup) bool {
	if !r.hasMissingPrevKVs || g.prevKVWatcherCount == 0 {
		return false
	}
	return slices.ContainsFunc(g.matchedEventIndexes.selectEvents(r.eventsWithPrevKV), func(ev *mvccpb.Event) bool {
		if ev.PrevKv != nil {
			return false
		}
		return ev.Type == mvccpb.Event_DELETE || ev.Kv.CreateRevision != ev.Kv.ModRevision
	})
}

// tryDeliverToWatcher queues the batch's matching events for watcher w of group g: in the stream's send queue if w
// is synced, and otherwise in its liveEventBuffer. It returns false if there is no space for them.
func (r *eventBatch) tryDeliverToWatcher(g *watcherGroup, w *watcher) bool {
	evs := g.sharedEventsByWatchOptions[w.optionsBitmask()]
	if evs == nil {
		evs = r.newSharedEvents(w.filterEvents(g.matchedEventIndexes.selectEvents(r.allEventsForWatcher(w))))
		g.sharedEventsByWatchOptions[w.optionsBitmask()] = evs
	}
	if w.liveBuffer != nil {
		return w.stream.hub.tryBufferLiveEvents(w, evs)
	}
	evs = evs.sinceRevision(w.nextRev)
	return len(evs.List) == 0 || w.stream.tryEnqueueEvents(w, evs)
}

// newSharedEvents wraps a list of events so that all watchers with the same filters can share it.
func (r *eventBatch) newSharedEvents(list []*mvccpb.Event) *SharedEvents {
	return &SharedEvents{List: list, memoryUsageBytes: eventsSizeBytes(list), memoryRefCount: r.memoryRefCount}
}

// sinceRevision returns the subset of the events whose revision is at least rev.
func (e *SharedEvents) sinceRevision(rev int64) *SharedEvents {
	list := e.List
	for len(list) > 0 && list[0].Kv.ModRevision < rev {
		list = list[1:]
	}
	if len(list) == len(e.List) {
		return e
	}
	return &SharedEvents{List: list, memoryUsageBytes: eventsSizeBytes(list), memoryRefCount: e.memoryRefCount}
}

// allEventsForWatcher returns all events of the batch, with previous values if the watcher requested them.
func (r *eventBatch) allEventsForWatcher(w *watcher) []*mvccpb.Event {
	if w.prevKV {
		return r.eventsWithPrevKV
	}
	if r.eventsWithoutPrevKV == nil {
		r.eventsWithoutPrevKV = make([]*mvccpb.Event, len(r.eventsWithPrevKV))
		for i, ev := range r.eventsWithPrevKV {
			r.eventsWithoutPrevKV[i] = stripPrevKV(ev)
		}
	}
	return r.eventsWithoutPrevKV
}

// stripPrevKV returns ev without its previous value. The other fields are shared with ev.
func stripPrevKV(ev *mvccpb.Event) *mvccpb.Event {
	if ev.PrevKv == nil {
		return ev
	}
	return &mvccpb.Event{Type: ev.Type, Kv: ev.Kv}
}

// batchMemoryRefCount is the reference count of a published batch of events. Publish holds a reference, and
// so does each stream with unsent events from the batch. The batch's size counts as unsent memory until the
// count drops to zero.
type batchMemoryRefCount struct {
	hub       *Hub
	sizeBytes atomic.Int64
	refCount  atomic.Int64
}

func (p *batchMemoryRefCount) retain() { p.refCount.Add(1) }

// addBytes adds n bytes to the batch's size and to the hub's totals of unsent event memory. The caller must
// hold a reference to the batch.
func (p *batchMemoryRefCount) addBytes(n int) {
	p.sizeBytes.Add(int64(n))
	p.hub.totalUnsentBytes.Add(int64(n))
	p.hub.hubUnsentBytes.Add(int64(n))
}

func (p *batchMemoryRefCount) release() {
	if p.refCount.Add(-1) == 0 {
		p.hub.totalUnsentBytes.Add(-p.sizeBytes.Load())
		p.hub.hubUnsentBytes.Add(-p.sizeBytes.Load())
	}
}

// eventOverheadBytes is the approximate memory usage of an event, excluding its key and values.
const eventOverheadBytes = 96

func eventsSizeBytes(evs []*mvccpb.Event) int {
	n := 0
	for _, ev := range evs {
		n += eventOverheadBytes + len(ev.Kv.Key) + len(ev.Kv.Value)
		if ev.PrevKv != nil {
			n += len(ev.PrevKv.Value)
		}
	}
	return n
}
