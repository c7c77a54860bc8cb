package watch

import (
	"errors"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

// ErrClosed is returned by a stream whose hub was closed.
var ErrClosed = errors.New("watch: closed")

// Source is the store with the history of published revisions: an mvcc.Store. All
// methods may run concurrently with each other and with writers.
type Source interface {
	// Rev is the newest readable revision, CompactRev the newest compacted one.
	Rev() int64
	CompactRev() int64
	// History calls fn for each revision between from and to, both included, that has wanted events, in order.
	// It stops after about maxBytes, and returns the next revision to read. fn may keep the
	// events. If the first revision has more than largeBytes of wanted events, the error may be
	// mvcc.ErrLargeRevision, and next is that revision. After mvcc.ErrDeleting, a later call succeeds.
	History(from, to int64, maxBytes, largeBytes int, wanted mvcc.Wanted, fn func(rev int64, evs []*mvccpb.Event) error) (next int64, err error)
}

// Options are the limits of a hub; 0: the default.
type Options struct {
	// OutboxBytes and OutboxEvents bound the events that wait in one stream. Its
	// watchers lag beyond that. Defaults: 2 MiB, 4096.
	OutboxBytes, OutboxEvents int
	// OutboxesBytes bounds the events that wait in all streams together. Events that
	// streams share count once. Beyond it, streams with unsent events lag, see Hub.isFull.
	// Default: 256 MiB.
	OutboxesBytes int64
	// ReplayBytes bounds the history that a lagging stream reads in one step. Default:
	// 128 KiB. ReplaysBytes bounds this history for all streams together. The more
	// streams replay, the smaller are their steps, down to minReplayBytes, and the
	// smaller are the revisions for which they take turns, see largeBytes. Default: 128
	// MiB.
	ReplayBytes  int
	ReplaysBytes int64
	// Readers is how many streams of all hubs read history at a time. The others wait without
	// using a CPU, so that replays cannot starve Raft and requests. Default: half of the
	// CPUs, at least one.
	Readers int
	// After ProgressInterval without events, a watcher gets a progress notification if
	// it wants any. Up to a tenth is added at random, so that watchers that were
	// created together are not notified together. Default: 10 minutes; at
	// least 100 ms.
	ProgressInterval time.Duration
}

const (
	minProgressInterval = 100 * time.Millisecond
	minReplayBytes      = 16 << 10
	// A run takes at most 1/runShare of an outbox, unless it is a single revision.
	runShare = 8
)

// defaultReaders is computed at startup, because package processors lowers GOMAXPROCS later.
var defaultReaders = max(runtime.GOMAXPROCS(0)/2, 1)

func (o Options) withDefaults() Options {
	if o.OutboxBytes <= 0 {
		o.OutboxBytes = 2 << 20
	}
	if o.OutboxEvents <= 0 {
		o.OutboxEvents = 4096
	}
	if o.OutboxesBytes <= 0 {
		o.OutboxesBytes = 256 << 20
	}
	if o.ReplayBytes <= 0 {
		o.ReplayBytes = 128 << 10
	}
	if o.ReplaysBytes <= 0 {
		o.ReplaysBytes = 128 << 20
	}
	if o.Readers <= 0 {
		o.Readers = defaultReaders
	}
	if o.ProgressInterval <= 0 {
		o.ProgressInterval = 10 * time.Minute
	}
	o.ProgressInterval = max(o.ProgressInterval, minProgressInterval)
	return o
}

func (o Options) progressInterval() time.Duration {
	return o.ProgressInterval + rand.N(o.ProgressInterval/10)
}

// Stats are counts for metrics.
type Stats struct {
	Streams, Watchers, Lagging int
	// Puts and Deletes count the events published since the start. Sent counts the
	// events sent to watchers.
	Puts, Deletes, Sent uint64
	// PutBytes is the size of the keys and values of all Puts.
	PutBytes uint64
	// Pending counts the events that wait in outboxes now.
	Pending int
}

// Hub passes the events of a store to the streams. All methods may run concurrently,
// but one goroutine calls Publish and Reset.
type Hub struct {
	o Options

	// mu guards the fields below, and the fields of watchers and streams that say so.
	// It is never held while history is read or a response is sent. Lock order: Hub.mu
	// before Stream.mu.
	mu  sync.Mutex
	src Source
	// rev is the newest published revision. Invariant: the events of each live watcher
	// up to rev were sent, or are in its stream's outbox.
	rev int64
	// held: see Hold.
	held bool
	// live holds exactly the live watchers, and the lagging ones that have a tail.
	live    *index
	streams map[*Stream]struct{}
	// progressRequests has the streams whose client asked for a progress response, and
	// the revision that it has to reach. It is sent once that revision is published and
	// all watchers of the stream are live.
	progressRequests map[*Stream]int64
	// done is closed by Close.
	done   chan struct{}
	closed bool
	stats  Stats
	*load
	// ownUnsent is this hub's part of load.unsent.
	ownUnsent atomic.Int64
	// turn and readers are for the streams of this hub, see load.
	turn, readers semaphore
	// matched has the groups that want events of the current run. Publish reuses it.
	matched []*group
}

// load sums up the memory that the streams of several hubs use. unsent is the size of the runs
// that have unsent events in any stream. replaying counts the streams that hold replayed
// events in memory. turn is for large revisions, see Stream.awaitTurn. readers is for other steps,
// see Options.Readers.
type load struct {
	unsent, replaying atomic.Int64
	turn, readers     semaphore
}

// NewHub starts at the newest revision of the source.
func NewHub(src Source, o Options) *Hub {
	o = o.withDefaults()
	return newHub(src, o, &load{turn: make(semaphore, 1), readers: make(semaphore, o.Readers)})
}

// Beside returns a hub for another store, which shares the limits for all streams together.
func (h *Hub) Beside(src Source) *Hub { return newHub(src, h.o, h.load) }

func newHub(src Source, o Options, l *load) *Hub {
	return &Hub{
		load:             l,
		turn:             make(semaphore, 1),
		readers:          make(semaphore, o.Readers),
		o:                o,
		src:              src,
		rev:              src.Rev(),
		live:             newIndex(),
		streams:          make(map[*Stream]struct{}),
		progressRequests: make(map[*Stream]int64),
		done:             make(chan struct{}),
	}
}

// Publish passes the events of revisions to the watchers. It has to be called with each
// revision exactly once, in order, after the source can read it. It does not wait for
// watchers.
func (h *Hub) Publish(revs []state.RevisionEvents) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed {
		return
	}
	for len(revs) > 0 && revs[0].Rev <= h.rev {
		revs = revs[1:] // it came with a snapshot
	}
	for len(revs) > 0 {
		n := h.runLength(revs)
		h.publish(revs[:n])
		revs = revs[n:]
	}
	for s, rev := range h.progressRequests {
		h.answerProgress(s, rev)
	}
}

// WantsPrevs tells whether any live watcher wants previous values. A watcher that comes
// after the call may still meet events without them; it then replays these events.
func (h *Hub) WantsPrevs() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.live.prevWatchers > 0
}

// runLength returns how many of the revisions are published as one run. A run takes
// only a part of an outbox.
func (h *Hub) runLength(revs []state.RevisionEvents) int {
	events, size := 0, 0
	for i, r := range revs {
		events += len(r.Events)
		size += sizeBytes(r.Events)
		if i > 0 && (events > h.o.OutboxEvents/runShare || size > min(joinedBytes, h.o.OutboxBytes/runShare)) {
			return i
		}
	}
	return len(revs)
}

// isFull tells whether streams of this hub with unsent events have to lag. A hub gets at most eight times
// as much as is free, and always a little. So clients of one keyspace that read nothing leave room for
// the clients of other keyspaces.
func (h *Hub) isFull() bool {
	free := h.o.OutboxesBytes - h.unsent.Load()
	return h.ownUnsent.Load() > max(8*free, h.o.OutboxesBytes/1024)
}

// publish publishes a run of revisions. The caller holds h.mu.
func (h *Hub) publish(revs []state.RevisionEvents) {
	h.rev = revs[len(revs)-1].Rev
	r, at := newRun(revs), 0
	for i := range revs {
		for _, d := range revs[i].Deletions {
			h.publishDeletion(d, r.first)
		}
	}
	match := func(g *group) {
		if g.matches.add(at) {
			h.matched = append(h.matched, g)
		}
	}
	for i, ev := range r.withPrevs {
		at = i
		if ev.Type == mvccpb.Event_DELETE {
			h.stats.Deletes++
		} else {
			h.stats.Puts++
			h.stats.PutBytes += uint64(len(ev.Kv.Key) + len(ev.Kv.Value))
		}
		h.live.match(ev.Kv.Key, match)
	}
	if len(h.matched) == 0 {
		return
	}
	r.memory = &runMemory{hub: h}
	r.memory.hold()
	r.memory.grow(sizeBytes(r.withPrevs))
	for i, g := range h.matched {
		h.matched[i] = nil
		for w := range g.watchers {
			if w.prevKV && r.lacksPrevs || !r.offer(g, w) {
				h.miss(w, r.first) // takes it out of the group
			}
		}
		g.matches, g.shared = positions{}, [variants]*Events{}
	}
	r.memory.release()
	h.matched = h.matched[:0]
}

// publishDeletion makes the watchers of a large delete replay the run from first on, since only the
// history has its events. The caller holds h.mu.
func (h *Hub) publishDeletion(d mvcc.Deletion, first int64) {
	h.stats.Deletes += uint64(d.Keys)
	var groups []*group
	h.live.matchRange(d.From, d.To, func(g *group) { groups = append(groups, g) })
	for _, g := range groups {
		for w := range g.watchers {
			if !w.noDelete {
				h.miss(w, first) // takes it out of the group
			}
		}
	}
}

// miss removes a watcher from the index because Publish cannot give it the events from rev on. The caller
// holds h.mu.
func (h *Hub) miss(w *watcher, rev int64) {
	if w.state == live {
		h.startLagging(w, max(w.next, rev))
	} else {
		h.dropTail(w)
	}
}

// startLagging makes a live watcher replay history from next on. The caller holds h.mu.
func (h *Hub) startLagging(w *watcher, next int64) {
	h.live.remove(w)
	w.stream.addLagging(w, next)
}

// Hold keeps watchers from replaying history until the next Reset. It is for a source that is
// closed, or loses its rows, before there is another.
func (h *Hub) Hold() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.held = true
}

// Held tells whether the hub waits for a Reset.
func (h *Hub) Held() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.held
}

// has tells whether watchers replay from a source.
func (h *Hub) has(src Source) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.src == src && !h.held
}

// Reset replaces the source after a snapshot was installed. All watchers then lag: they
// replay from the new source, or learn that their next revision is compacted. Call it
// before the old source is closed.
func (h *Hub) Reset(src Source) {
	h.mu.Lock()
	defer h.mu.Unlock()
	old := h.rev
	h.src, h.rev, h.held = src, src.Rev(), false
	for s := range h.streams {
		s.signal()
		for _, w := range s.watchers {
			h.miss(w, old+1)
		}
	}
}

// Rev is the newest published revision.
func (h *Hub) Rev() int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.rev
}

// Watchers counts the watchers of all streams. Unlike Stats, it takes no longer with more of them.
func (h *Hub) Watchers() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.stats.Watchers
}

// Stats returns the current counts.
func (h *Hub) Stats() Stats {
	h.mu.Lock()
	defer h.mu.Unlock()
	st := h.stats
	st.Streams = len(h.streams)
	for s := range h.streams {
		st.Sent += s.sent.Load()
		st.Pending += s.pending()
	}
	return st
}

// Close ends all streams with ErrClosed. They may read history until their Run returns,
// so close the source after that.
func (h *Hub) Close() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.closed {
		h.closed = true
		close(h.done)
	}
}

// answerProgress sends the progress response that a client asked for, if the revision
// atLeast is published, and no watcher of the stream lags or begins later. The caller holds h.mu.
func (h *Hub) answerProgress(s *Stream, atLeast int64) {
	if h.rev < atLeast {
		return
	}
	for _, w := range s.watchers {
		if w.state == lagging || w.start > h.rev+1 {
			return
		}
	}
	delete(h.progressRequests, s)
	s.reply(item{kind: progressItem, id: InvalidID, rev: h.rev})
}
