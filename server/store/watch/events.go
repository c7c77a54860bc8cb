package watch

import (
	"sync"
	"sync/atomic"

	"metastore.io/metastore/server/store/state"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

// Events holds the events of one batch that a watcher receives. They are shared between watchers and must not
// be modified.
type Events struct {
	List []*mvccpb.Event
	// bytes is the approximate memory usage of List.
	bytes int
	// memory accounts for the batch's memory. It is nil for replayed events.
	memory *batchMemory

	once    sync.Once
	encoded []byte
}

// Encoded returns the result of calling encode on the events. Only the first call encodes them; later calls
// share the result.
func (e *Events) Encoded(encode func([]*mvccpb.Event) []byte) []byte {
	e.once.Do(func() {
		e.encoded = encode(e.List)
		if e.memory != nil {
			e.memory.grow(len(e.encoded))
		}
	})
	return e.encoded
}

// positions is an ascending list of indexes into a batch's events. It does not allocate while the indexes are
// contiguous.
type positions struct {
	first, n int
	list     []int // all indexes, or nil if they are the count consecutive ones starting at firstIndex
}

// add appends an index and reports whether it is the first one.
func (p *positions) add(i int) bool {
	switch {
	case p.n == 0:
		p.first = i
	case p.list == nil && i != p.first+p.n:
		for j := range p.n {
			p.list = append(p.list, p.first+j)
		}
		p.list = append(p.list, i)
	case p.list != nil:
		p.list = append(p.list, i)
	}
	p.n++
	return p.n == 1
}

// selectFrom returns the events of list at these indexes.
func (p *positions) selectFrom(list []*mvccpb.Event) []*mvccpb.Event {
	if p.list == nil {
		return list[p.first : p.first+p.n : p.first+p.n]
	}
	out := make([]*mvccpb.Event, len(p.list))
	for i, at := range p.list {
		out[i] = list[at]
	}
	return out
}

// eventBatch holds the events of one or more revisions that are published together.
type eventBatch struct {
	first         int64 // the first revision
	withPrevKV    []*mvccpb.Event
	withoutPrevKV []*mvccpb.Event // built on first use
	memory        *batchMemory    // nil for a replay
	// missingPrevKVs is true if some events in eventsWithPrevKV lack their previous value.
	missingPrevKVs bool
}

func newEventBatch(revs []state.RevisionEvents) *eventBatch {
	r := &eventBatch{first: revs[0].Rev, withPrevKV: revs[0].Events, missingPrevKVs: revs[0].NoPrevValues}
	if len(revs) == 1 {
		return r
	}
	events := 0
	for i := range revs {
		events += len(revs[i].Events)
	}
	r.withPrevKV = make([]*mvccpb.Event, 0, events)
	for i := range revs {
		r.missingPrevKVs = r.missingPrevKVs || revs[i].NoPrevValues
		r.withPrevKV = append(r.withPrevKV, revs[i].Events...)
	}
	return r
}

// offer adds the events for one watcher of the group to its stream's outbox, or to its liveEventBuffer. It
// returns false if that buffer is full.
func (r *eventBatch) offer(g *watcherGroup, w *watcher) bool {
	evs := g.shared[w.variant()]
	if evs == nil {
		evs = r.share(w.filter(g.matches.selectFrom(r.allFor(w))))
		g.shared[w.variant()] = evs
	}
	if w.tail != nil {
		return w.stream.hub.appendTail(w, evs)
	}
	evs = evs.since(w.next)
	return len(evs.List) == 0 || w.stream.offer(w, evs)
}

// share wraps a list of events so that all watchers with the same filters can share it.
func (r *eventBatch) share(list []*mvccpb.Event) *Events {
	return &Events{List: list, bytes: sizeBytes(list), memory: r.memory}
}

// since returns the events at or after rev.
func (e *Events) since(rev int64) *Events {
	list := e.List
	for len(list) > 0 && list[0].Kv.ModRevision < rev {
		list = list[1:]
	}
	if len(list) == len(e.List) {
		return e
	}
	return &Events{List: list, bytes: sizeBytes(list), memory: e.memory}
}

// allFor returns all events of the batch, with previous values if the watcher requested them.
func (r *eventBatch) allFor(w *watcher) []*mvccpb.Event {
	if w.prevKV {
		return r.withPrevKV
	}
	if r.withoutPrevKV == nil {
		r.withoutPrevKV = make([]*mvccpb.Event, len(r.withPrevKV))
		for i, ev := range r.withPrevKV {
			r.withoutPrevKV[i] = dropPrev(ev)
		}
	}
	return r.withoutPrevKV
}

// dropPrev returns ev without its previous value. The other fields are shared with ev.
func dropPrev(ev *mvccpb.Event) *mvccpb.Event {
	if ev.PrevKv == nil {
		return ev
	}
	return &mvccpb.Event{Type: ev.Type, Kv: ev.Kv}
}

// batchMemory reference-counts the events of a published batch, which Publish and the outboxes use. Their
// size counts toward Hub.totalUnsentBytes and Hub.hubUnsentBytes until the last reference is released.
type batchMemory struct {
	hub   *Hub
	bytes atomic.Int64
	refs  atomic.Int64
}

func (p *batchMemory) retain() { p.refs.Add(1) }

// grow accounts for n more bytes. The caller must hold a reference.
func (p *batchMemory) grow(n int) {
	p.bytes.Add(int64(n))
	p.hub.unsent.Add(int64(n))
	p.hub.ownUnsent.Add(int64(n))
}

func (p *batchMemory) release() {
	if p.refs.Add(-1) == 0 {
		p.hub.unsent.Add(-p.bytes.Load())
		p.hub.ownUnsent.Add(-p.bytes.Load())
	}
}

// eventOverheadBytes is the approximate memory usage of an event, excluding its key and values.
const eventOverheadBytes = 96

func sizeBytes(evs []*mvccpb.Event) int {
	n := 0
	for _, ev := range evs {
		n += eventOverheadBytes + len(ev.Kv.Key) + len(ev.Kv.Value)
		if ev.PrevKv != nil {
			n += len(ev.PrevKv.Value)
		}
	}
	return n
}
