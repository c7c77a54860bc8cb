package watch

import (
	"sync"
	"sync/atomic"

	"metastore.io/metastore/server/store/state"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

// Events are the events of a run that a watcher gets. Watchers share them, so do not
// change them.
type Events struct {
	List []*mvccpb.Event
	// bytes is the approximate memory of List.
	bytes int
	// memory counts the run's memory; nil: the events come from a replay.
	memory *runMemory

	once  sync.Once
	coded []byte
}

// Coded returns the events as encode encodes them. Only the first call encodes them;
// all calls share the result.
func (e *Events) Coded(encode func([]*mvccpb.Event) []byte) []byte {
	e.once.Do(func() {
		e.coded = encode(e.List)
		if e.memory != nil {
			e.memory.grow(len(e.coded))
		}
	})
	return e.coded
}

// positions is an ascending list of positions in a run's events. It takes no memory for
// a list as long as there is no gap between them.
type positions struct {
	first, n int
	list     []int // all positions; nil: they are the n ones from first on
}

// add adds a position, and tells whether it is the first one.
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

// selectFrom returns the events of list at the positions.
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

// run has the events of one or more revisions that are published together.
type run struct {
	first        int64 // the first revision
	withPrevs    []*mvccpb.Event
	withoutPrevs []*mvccpb.Event // made when the first watcher needs them
	memory       *runMemory      // nil: it is a replay
	// lacksPrevs: previous values are missing in withPrevs.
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

// offer puts the events for a watcher of the group into its stream's outbox, or into its tail. It returns
// false if that buffer is full.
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

// share makes Events of a list, for all watchers that want the same.
func (r *run) share(list []*mvccpb.Event) *Events {
	return &Events{List: list, bytes: sizeBytes(list), memory: r.memory}
}

// since returns the events from a revision on.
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

// allFor returns all events of the run, with previous values if the watcher wants them.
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

// dropPrev returns an event without its previous value. The rest is shared.
func dropPrev(ev *mvccpb.Event) *mvccpb.Event {
	if ev.PrevKv == nil {
		return ev
	}
	return &mvccpb.Event{Type: ev.Type, Kv: ev.Kv}
}

// runMemory counts how often the events of a published run are in use: by Publish, and
// in outboxes. Their size is part of Hub.unsent and Hub.ownUnsent until nobody uses them.
type runMemory struct {
	hub   *Hub
	bytes atomic.Int64
	holds atomic.Int64
}

func (p *runMemory) hold() { p.holds.Add(1) }

// grow counts more bytes. The caller has called hold.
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

// eventOverheadBytes is about the memory that an event takes without its key and values.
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
