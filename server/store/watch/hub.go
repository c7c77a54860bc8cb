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
	// revision as next. After mvcc.ErrDeletePending, a later retry succeeds.
	History(from, to int64, maxBytes, largeBytes int, wanted mvcc.HistoryFilter, fn func(rev int64, evs []*mvccpb.Event) error) (next int64, err error)
}

// Options holds a hub's limits. A zero field selects the default.
type Options struct {
	// MaxOutboxBytes and MaxOutboxEvents limit the events queued in one stream. Beyond these limits, its
	// watchers become unsynced. Defaults: 2 MiB and 4096.
	OutboxBytes, OutboxEvents int
	// TotalOutboxBytes limits the events queued in all streams together; shared events count once. Beyond
	// this limit, the watchers of streams with unsent events become unsynced; see Hub.isFull. Default: 256
	// MiB.
	TotalOutboxBytes int64
	// ReplayBytes limits the history that a stream reads in one replay step. Default: 128 KiB.
	//
	// TotalReplayBytes limits that history for all streams together. The more streams replay, the smaller
	// their steps become, down to minReplayBytes, and the lower the size at which a revision counts as large;
	// see largeRevisionBytes. Default: 128 MiB.
	ReplayBytes      int
	TotalReplayBytes int64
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
	batchOutboxDivisor = 8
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
	if o.TotalOutboxBytes <= 0 {
		o.TotalOutboxBytes = 256 << 20
	}
	if o.ReplayBytes <= 0 {
		o.ReplayBytes = 128 << 10
	}
	if o.TotalReplayBytes <= 0 {
		o.TotalReplayBytes = 128 << 20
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
	Streams, Watchers, Unsynced int
	// PutEventCount and DeleteEventCount count the events published since startup. SentEventCount counts the
	// events sent to watchers.
	Puts, Deletes, Sent uint64
	// PutBytes is the total size of the keys and values of all puts.
	PutBytes uint64
	// Pending is the number of events currently queued in outboxes.
	Pending int
}

// Hub distributes the events of one store to the watch streams. All methods are safe for concurrent use, but
// Publish and Reset must be called from a single goroutine.
type Hub struct {
	opts Options

	// mu guards the fields below, and those watcher and stream fields whose comments say so. It is never held
	// while history is read or a response is sent. Lock order: Hub.mu before Stream.mu.
	mu  sync.Mutex
	src Source
	// publishedRev is the latest published revision. Invariant: for each synced watcher, all events up to
	// publishedRev have been sent or are in its stream's outbox.
	rev int64
	// replaySuspended is true between SuspendReplay and the next Reset.
	replaySuspended bool
	// index holds exactly the synced watchers and the unsynced watchers that have a liveEventBuffer.
	index   *watcherIndex
	streams map[*Stream]struct{}
	// progressRequests maps each stream with a pending progress request to the revision that it must reach.
	// The response is sent once that revision is published and all the stream's watchers are synced.
	progressRequests map[*Stream]int64
	// done is closed by Close.
	done   chan struct{}
	closed bool
	stats  Stats
	*sharedLimits
	// ownUnsent is this hub's share of sharedHubResources.totalUnsentBytes.
	ownUnsent atomic.Int64
	// hubLargeRevisionSem and hubHistoryReaderSem are the per-hub counterparts of the semaphores in
	// sharedLimits.
	largeSlot, readers semaphore
	// matched holds the groups that match events of the current batch. Publish reuses the slice.
	matched []*watcherGroup
}

// sharedLimits tracks the resources used by the streams of several hubs. totalUnsentBytes is the size of the
// batches with unsent events in any stream. replayingStreamCount is the number of streams that hold replayed
// events in memory. largeRevisionSem admits one replay of a large revision at a time; see
// Stream.queueForLargeSlot. historyReaderSem admits the other replay steps; see Options.MaxHistoryReaders.
type sharedLimits struct {
	unsent, replaying  atomic.Int64
	largeSlot, readers semaphore
}

// NewHub returns a hub that starts at the source's latest revision.
func NewHub(src Source, o Options) *Hub {
	o = o.withDefaults()
	return newHub(src, o, &sharedLimits{largeSlot: make(semaphore, 1), readers: make(semaphore, o.Readers)})
}

// NewSibling returns a hub for another store that shares this hub's global limits.
func (h *Hub) NewSibling(src Source) *Hub { return newHub(src, h.opts, h.sharedLimits) }

func newHub(src Source, o Options, l *sharedLimits) *Hub {
	return &Hub{
		sharedLimits:     l,
		largeSlot:        make(semaphore, 1),
		readers:          make(semaphore, o.Readers),
		opts:             o,
		src:              src,
		rev:              src.Rev(),
		index:            newWatcherIndex(),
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
		n := h.batchLength(revs)
		h.publish(revs[:n])
		revs = revs[n:]
	}
	for s, rev := range h.progressRequests {
		h.maybeSendProgress(s, rev)
	}
}

// NeedsPrevKV reports whether any synced watcher has requested previous values. A watcher created after the
// call may encounter events without them, in which case it replays those events from history.
func (h *Hub) NeedsPrevKV() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.index.prevKVWatchers > 0
}

// batchLength returns how many of the revisions to publish as one batch. A batch fills only a fraction of an
// outbox.
func (h *Hub) batchLength(revs []state.RevisionEvents) int {
	events, size := 0, 0
	for i, r := range revs {
		events += len(r.Events)
		size += sizeBytes(r.Events)
		if i > 0 && (events > h.opts.OutboxEvents/batchOutboxDivisor || size > min(maxCoalescedBytes, h.opts.OutboxBytes/batchOutboxDivisor)) {
			return i
		}
	}
	return len(revs)
}

// isFull reports whether this hub has used up its share of TotalOutboxBytes, so that streams with unsent
// events must become unsynced. A hub may use at most eight times the remaining budget, and always a small
// minimum. This way, stalled clients of one keyspace leave memory for the clients of other keyspaces.
func (h *Hub) isFull() bool {
	free := h.opts.TotalOutboxBytes - h.unsent.Load()
	return h.ownUnsent.Load() > max(8*free, h.opts.TotalOutboxBytes/1024)
}

// publish publishes one batch of revisions. The caller must hold h.mu.
func (h *Hub) publish(revs []state.RevisionEvents) {
	h.rev = revs[len(revs)-1].Rev
	r, at := newEventBatch(revs), 0
	for i := range revs {
		for _, d := range revs[i].LargeDeletes {
			h.publishDeletion(d, r.first)
		}
	}
	match := func(g *watcherGroup) {
		if g.matches.add(at) {
			h.matched = append(h.matched, g)
		}
	}
	for i, ev := range r.withPrevKV {
		at = i
		if ev.Type == mvccpb.Event_DELETE {
			h.stats.Deletes++
		} else {
			h.stats.Puts++
			h.stats.PutBytes += uint64(len(ev.Kv.Key) + len(ev.Kv.Value))
		}
		h.index.match(ev.Kv.Key, match)
	}
	if len(h.matched) == 0 {
		return
	}
	r.memory = &batchMemory{hub: h}
	r.memory.retain()
	r.memory.grow(sizeBytes(r.withPrevKV))
	for i, g := range h.matched {
		h.matched[i] = nil
		for w := range g.watchers {
			if w.prevKV && r.missingPrevKVs || !r.offer(g, w) {
				h.fallBehind(w, r.first) // removes w from the group
			}
		}
		g.matches, g.shared = positions{}, [numVariants]*Events{}
	}
	r.memory.release()
	h.matched = h.matched[:0]
}

// publishDeletion makes the watchers affected by a large delete replay the batch starting at revision first,
// because the delete's events exist only in the history. The caller must hold h.mu.
func (h *Hub) publishDeletion(d mvcc.LargeDelete, first int64) {
	h.stats.Deletes += uint64(d.Keys)
	var groups []*watcherGroup
	h.index.matchRange(d.From, d.To, func(g *watcherGroup) { groups = append(groups, g) })
	for _, g := range groups {
		for w := range g.watchers {
			if !w.noDelete {
				h.fallBehind(w, first) // removes w from the group
			}
		}
	}
}

// fallBehind removes a watcher from the index because Publish cannot deliver its events from rev onward. The
// caller must hold h.mu.
func (h *Hub) fallBehind(w *watcher, rev int64) {
	if w.state == stateSynced {
		h.markUnsynced(w, max(w.next, rev))
	} else {
		h.dropTail(w)
	}
}

// markUnsynced makes a synced watcher replay history starting at revision next. The caller must hold h.mu.
func (h *Hub) markUnsynced(w *watcher, next int64) {
	h.index.remove(w)
	w.stream.addUnsynced(w, next)
}

// SuspendReplay stops watchers from replaying history until the next Reset. Use it when the source is closed,
// or loses its rows, before a replacement is available.
func (h *Hub) SuspendReplay() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.replaySuspended = true
}

// IsReplaySuspended reports whether the hub is waiting for a Reset.
func (h *Hub) IsReplaySuspended() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.replaySuspended
}

// isCurrentSource reports whether watchers currently replay from src.
func (h *Hub) isCurrentSource(src Source) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.src == src && !h.replaySuspended
}

// Reset replaces the source after a snapshot has been installed. All watchers become unsynced: they replay
// from the new source, or learn that their next revision is compacted. Call Reset before closing the old
// source.
func (h *Hub) Reset(src Source) {
	h.mu.Lock()
	defer h.mu.Unlock()
	old := h.rev
	h.src, h.rev, h.replaySuspended = src, src.Rev(), false
	for s := range h.streams {
		s.signal()
		for _, w := range s.watchers {
			h.fallBehind(w, old+1)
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
func (h *Hub) maybeSendProgress(s *Stream, minRev int64) {
	if h.rev < minRev {
		return
	}
	for _, w := range s.watchers {
		if w.state == stateUnsynced || w.start > h.rev+1 {
			return
		}
	}
	delete(h.progressRequests, s)
	s.reply(outboxItem{kind: progressItem, id: InvalidID, rev: h.rev})
}
