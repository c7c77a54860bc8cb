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

// ErrClosed is returned by a stream after it or its hub has been closed.
var ErrClosed = errors.New("watch: closed")

// Source provides the history of published revisions; mvcc.Store implements it. All methods must be safe for
// concurrent use with each other and with writers.
type Source interface {
	// Rev returns the latest readable revision, and CompactRev the latest compacted revision.
	Rev() int64
	CompactRev() int64
	// History calls fn, in order, for each revision in [from, to] that has matching events. It stops after
	// about maxBytes and returns the next revision to read. fn may retain the events. If the first revision
	// has more than largeBytes of matching events, History may return mvcc.ErrLargeRevision, with that
	// revision as next. After mvcc.ErrDeleting, a later retry succeeds.
	History(from, to int64, maxBytes, largeBytes int, wanted mvcc.Wanted, fn func(rev int64, evs []*mvccpb.Event) error) (next int64, err error)
}

// Options holds a hub's limits. A zero field selects the default.
type Options struct {
	// OutboxBytes and OutboxEvents limit the events queued in one stream. Beyond these limits, its watchers
	// become unsynced. Defaults: 2 MiB and 4096.
	OutboxBytes, OutboxEvents int
	// TotalOutboxBytes limits the events queued in all streams together; shared events count once. Beyond
	// this limit, the watchers of streams with unsent events become unsynced; see Hub.isFull. Default: 256
	// MiB.
	OutboxesBytes int64
	// ReplayBytes limits the history that a stream reads in one replay step. Default: 128 KiB.
	//
	// TotalReplayBytes limits that history for all streams together. The more streams replay, the smaller
	// their steps become, down to minReplayBytes, and the lower the size at which a revision counts as large;
	// see largeRevisionBytes. Default: 128 MiB.
	ReplayBytes  int
	ReplaysBytes int64
	// Readers is the number of streams, across all hubs, that may read history concurrently. The others
	// block, so that replays cannot starve Raft and requests of CPU. Default: half of the CPUs, at least one.
	Readers int
	// ProgressInterval is the time without events after which a watcher gets a progress notification, if it
	// requested them. Up to 10% jitter is added, so that watchers created together are not notified together.
	// Default: 10 minutes; minimum: 100 ms.
	ProgressInterval time.Duration
}

const (
	minProgressInterval = 100 * time.Millisecond
	minReplayBytes      = 16 << 10
	// A batch may fill at most 1/batchOutboxDivisor of an outbox, unless it is a single revision.
	runShare = 8
)

// defaultReaders is computed at startup, because GOMAXPROCS may be lowered later.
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

// Stats holds a hub's counters for metrics.
type Stats struct {
	Streams, Watchers, Lagging int
	// Puts and Deletes count the events published since startup. Sent counts the events sent to watchers.
	Puts, Deletes, Sent uint64
	// PutBytes is the total size of the keys and values of all puts.
	PutBytes uint64
	// Pending is the number of events currently queued in outboxes.
	Pending int
}

// Hub distributes the events of one store to the watch streams. All methods are safe for concurrent use, but
// Publish and Reset must be called from a single goroutine.
type Hub struct {
	o Options

	// mu guards the fields below, and those watcher and stream fields whose comments say so. It is never held
	// while history is read or a response is sent. Lock order: Hub.mu before Stream.mu.
	mu  sync.Mutex
	src Source
	// rev is the latest published revision. Invariant: for each synced watcher, all events up to rev have
	// been sent or are in its stream's outbox.
	rev int64
	// replaySuspended is true between SuspendReplay and the next Reset.
	held bool
	// index holds exactly the synced watchers and the unsynced watchers that have a tail.
	live    *index
	streams map[*Stream]struct{}
	// progressRequests maps each stream with a pending progress request to the revision that it must reach.
	// The response is sent once that revision is published and all the stream's watchers are synced.
	progressRequests map[*Stream]int64
	// done is closed by Close.
	done   chan struct{}
	closed bool
	stats  Stats
	*load
	// ownUnsent is this hub's share of sharedLimits.unsent.
	ownUnsent atomic.Int64
	// largeSlot and readers are the per-hub counterparts of the semaphores in sharedLimits.
	turn, readers semaphore
	// matched holds the groups that match events of the current batch. Publish reuses the slice.
	matched []*group
}

// sharedLimits tracks the resources used by the streams of several hubs. unsent is the size of the batches
// with unsent events in any stream. replaying is the number of streams that hold replayed events in memory.
// largeSlot admits one replay of a large revision at a time; see Stream.queueForLargeSlot. readers admits the
// other replay steps; see Options.Readers.
type load struct {
	unsent, replaying atomic.Int64
	turn, readers     semaphore
}

// NewHub returns a hub that starts at the source's latest revision.
func NewHub(src Source, o Options) *Hub {
	o = o.withDefaults()
	return newHub(src, o, &load{turn: make(semaphore, 1), readers: make(semaphore, o.Readers)})
}

// NewSibling returns a hub for another store that shares this hub's global limits.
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

// Publish delivers the events of revisions to the watchers. It must be called exactly once per revision, in
// order, after the revision is readable from the source. It never blocks on watchers.
func (h *Hub) Publish(revs []state.RevisionEvents) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed {
		return
	}
	for len(revs) > 0 && revs[0].Rev <= h.rev {
		revs = revs[1:] // already included in an installed snapshot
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

// NeedsPrevKV reports whether any synced watcher has requested previous values. A watcher created after the
// call may encounter events without them, in which case it replays those events from history.
func (h *Hub) WantsPrevs() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.live.prevWatchers > 0
}

// batchLength returns how many of the revisions to publish as one batch. A batch fills only a fraction of an
// outbox.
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

// isFull reports whether this hub has used up its share of TotalOutboxBytes, so that streams with unsent
// events must become unsynced. A hub may use at most eight times the remaining budget, and always a small
// minimum. This way, stalled clients of one keyspace leave memory for the clients of other keyspaces.
func (h *Hub) isFull() bool {
	free := h.o.OutboxesBytes - h.unsent.Load()
	return h.ownUnsent.Load() > max(8*free, h.o.OutboxesBytes/1024)
}

// publish publishes one batch of revisions. The caller must hold h.mu.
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
				h.miss(w, r.first) // removes w from the group
			}
		}
		g.matches, g.shared = positions{}, [variants]*Events{}
	}
	r.memory.release()
	h.matched = h.matched[:0]
}

// publishDeletion makes the watchers affected by a large delete replay the batch starting at revision first,
// because the delete's events exist only in the history. The caller must hold h.mu.
func (h *Hub) publishDeletion(d mvcc.Deletion, first int64) {
	h.stats.Deletes += uint64(d.Keys)
	var groups []*group
	h.live.matchRange(d.From, d.To, func(g *group) { groups = append(groups, g) })
	for _, g := range groups {
		for w := range g.watchers {
			if !w.noDelete {
				h.miss(w, first) // removes w from the group
			}
		}
	}
}

// fallBehind removes a watcher from the index because Publish cannot deliver its events from rev onward. The
// caller must hold h.mu.
func (h *Hub) miss(w *watcher, rev int64) {
	if w.state == live {
		h.startLagging(w, max(w.next, rev))
	} else {
		h.dropTail(w)
	}
}

// markUnsynced makes a synced watcher replay history starting at revision next. The caller must hold h.mu.
func (h *Hub) startLagging(w *watcher, next int64) {
	h.live.remove(w)
	w.stream.addLagging(w, next)
}

// SuspendReplay stops watchers from replaying history until the next Reset. Use it when the source is closed,
// or loses its rows, before a replacement is available.
func (h *Hub) Hold() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.held = true
}

// IsReplaySuspended reports whether the hub is waiting for a Reset.
func (h *Hub) Held() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.held
}

// isCurrentSource reports whether watchers currently replay from src.
func (h *Hub) has(src Source) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.src == src && !h.held
}

// Reset replaces the source after a snapshot has been installed. All watchers become unsynced: they replay
// from the new source, or learn that their next revision is compacted. Call Reset before closing the old
// source.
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

// Rev returns the latest published revision.
func (h *Hub) Rev() int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.rev
}

// Watchers returns the number of watchers in all streams. Unlike Stats, it takes constant time.
func (h *Hub) Watchers() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.stats.Watchers
}

// Stats returns the current counters.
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

// Close terminates all streams with ErrClosed. A stream may read history until its Run returns, so close the
// source only after that.
func (h *Hub) Close() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.closed {
		h.closed = true
		close(h.done)
	}
}

// maybeSendProgress responds to a progress request if revision minRev has been published and no watcher of
// the stream is unsynced or starts at a future revision. The caller must hold h.mu.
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
