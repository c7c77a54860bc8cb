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
	memory *runMemory

	once  sync.Once
	coded []byte
}

// Encoded returns the result of calling encode on the events. Only the first call encodes them; later calls
// share the result.
func (e *Events) Coded(encode func([]*mvccpb.Event) []byte) []byte {
	e.once.Do(func() {
		e.coded = encode(e.List)
		if e.memory != nil {
			e.memory.grow(len(e.coded))
		}
	})
	return e.coded
}

// positions is an ascending list of indexes into a batch's events. It does not allocate while the indexes are
// contiguous.
type positions struct {
	first, n int
	list     []int // all positions, or nil if they are the n consecutive ones starting at first
}

// add appends a position and reports whether it is the first one.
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

// selectFrom returns the events of list at these positions.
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
type run struct {
	first        int64 // the first revision
	withPrevs    []*mvccpb.Event
	withoutPrevs []*mvccpb.Event // built on first use
	memory       *runMemory      // nil for a replay
	// missingPrevKVs is true if some events in withPrevKV lack their previous value.
	lacksPrevs bool
}

func newRun(revs []state.RevisionEvents) *run {
	r := &run{first: revs[0].Rev, withPrevs: revs[0].Events, lacksPrevs: revs[0].NoPrevValues}
	if len(revs) == 1 {
		return r
	}
	events := 0
	for i := range revs {
		events += len(revs[i].Events)
	}
	r.withPrevs = make([]*mvccpb.Event, 0, events)
	for i := range revs {
		r.lacksPrevs = r.lacksPrevs || revs[i].NoPrevValues
		r.withPrevs = append(r.withPrevs, revs[i].Events...)
	}
	return r
}

// offer adds the events for one watcher of the group to its stream's outbox, or to its tail. It returns false
// if that buffer is full.
func (r *run) offer(g *group, w *watcher) bool {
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
func (r *run) share(list []*mvccpb.Event) *Events {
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
func (r *run) allFor(w *watcher) []*mvccpb.Event {
	if w.prevKV {
		return r.withPrevs
	}
	if r.withoutPrevs == nil {
		r.withoutPrevs = make([]*mvccpb.Event, len(r.withPrevs))
		for i, ev := range r.withPrevs {
			r.withoutPrevs[i] = dropPrev(ev)
		}
	}
	return r.withoutPrevs
}

// dropPrev returns ev without its previous value. The other fields are shared with ev.
func dropPrev(ev *mvccpb.Event) *mvccpb.Event {
	if ev.PrevKv == nil {
		return ev
	}
	return &mvccpb.Event{Type: ev.Type, Kv: ev.Kv}
}

// batchMemory reference-counts the events of a published batch, which Publish and the outboxes use. Their
// size counts toward Hub.unsent and Hub.ownUnsent until the last reference is released.
type runMemory struct {
	hub   *Hub
	bytes atomic.Int64
	holds atomic.Int64
}

func (p *runMemory) hold() { p.holds.Add(1) }

// grow accounts for n more bytes. The caller must hold a reference.
func (p *runMemory) grow(n int) {
	p.bytes.Add(int64(n))
	p.hub.unsent.Add(int64(n))
	p.hub.ownUnsent.Add(int64(n))
}

func (p *runMemory) release() {
	if p.holds.Add(-1) == 0 {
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
