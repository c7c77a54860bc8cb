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

// HistorySource provides the history of published revisions; mvcc.Store implements it. All methods must be safe for
// concurrent use with each other and with writers.
type HistorySource interface {
	// Rev returns the latest readable revision, and CompactRev the latest compacted revision.
	Rev() int64
	CompactRev() int64
	// History calls fn, in order, for each revision in [from, to] that has matching events. It stops after
	// about maxBytes and returns the next revision to read. fn may retain the events. If the first revision
	// has more than largeBytes of matching events, History may return mvcc.ErrRevisionTooLarge, with that
	// revision as next. After mvcc.ErrDeletePending, a later retry succeeds.
	History(from, to int64, maxBytes, largeBytes int, wanted mvcc.HistoryFilter, fn func(rev int64, evs []*mvccpb.Event) error) (next int64, err error)
}

// Options holds a hub's limits. A zero field selects the default.
type Options struct {
	// MaxOutboxBytes and MaxOutboxEvents limit the events queued in one stream. Beyond these limits, its
	// watchers become unsynced. Defaults: 2 MiB and 4096.
	MaxOutboxBytes, MaxOutboxEvents int
	// MaxTotalOutboxBytes limits the events queued in all streams together; shared events count once. Beyond
	// this limit, the watchers of streams with unsent events become unsynced; see Hub.isOverOutboxBudget. Default: 256
	// MiB.
	MaxTotalOutboxBytes int64
	// MaxReplayStepBytes limits the history that a stream reads in one replay step. Default: 128 KiB.
	//
	// MaxTotalReplayBytes limits that history for all streams together. The more streams replay, the smaller
	// their steps become, down to minReplayStepBytes, and the lower the size at which a revision counts as large;
	// see largeRevisionThresholdBytes. Default: 128 MiB.
	MaxReplayStepBytes  int
	MaxTotalReplayBytes int64
	// MaxHistoryReaders is the number of streams, across all hubs, that may read history concurrently. The others
	// block, so that replays cannot starve Raft and requests of CPU. Default: half of the CPUs, at least one.
	MaxHistoryReaders int
	// ProgressNotifyInterval is the time without events after which a watcher gets a progress notification, if it
	// requested them. Up to 10% jitter is added, so that watchers created together are not notified together.
	// Default: 10 minutes; minimum: 100 ms.
	ProgressNotifyInterval time.Duration
}

const (
	minProgressInterval = 100 * time.Millisecond
	minReplayStepBytes  = 16 << 10
	// A batch may fill at most 1/maxBatchOutboxDivisor of an outbox, unless it is a single revision.
	maxBatchOutboxDivisor = 8
)

// defaultMaxHistoryReaders is computed at startup, because GOMAXPROCS may be lowered later.
var defaultMaxHistoryReaders = max(runtime.GOMAXPROCS(0)/2, 1)

func (o Options) withDefaults() Options {
	if o.MaxOutboxBytes <= 0 {
		o.MaxOutboxBytes = 2 << 20
	}
	if o.MaxOutboxEvents <= 0 {
		o.MaxOutboxEvents = 4096
	}
	if o.MaxTotalOutboxBytes <= 0 {
		o.MaxTotalOutboxBytes = 256 << 20
	}
	if o.MaxReplayStepBytes <= 0 {
		o.MaxReplayStepBytes = 128 << 10
	}
	if o.MaxTotalReplayBytes <= 0 {
		o.MaxTotalReplayBytes = 128 << 20
	}
	if o.MaxHistoryReaders <= 0 {
		o.MaxHistoryReaders = defaultMaxHistoryReaders
	}
	if o.ProgressNotifyInterval <= 0 {
		o.ProgressNotifyInterval = 10 * time.Minute
	}
	o.ProgressNotifyInterval = max(o.ProgressNotifyInterval, minProgressInterval)
	return o
}

func (o Options) progressInterval() time.Duration {
	return o.ProgressNotifyInterval + rand.N(o.ProgressNotifyInterval/10)
}

// Stats holds a hub's counters for metrics.
type Stats struct {
	StreamCount, WatcherCount, UnsyncedWatcherCount int
	// PutEventCount and DeleteEventCount count the events published since startup. SentEventCount counts the
	// events sent to watchers.
	PutEventCount, DeleteEventCount, SentEventCount uint64
	// PutBytes is the total size of the keys and values of all puts.
	PutBytes uint64
	// PendingEventCount is the number of events currently queued in outboxes.
	PendingEventCount int
}

// Hub distributes the events of one store to the watch streams. All methods are safe for concurrent use, but
// Publish and Reset must be called from a single goroutine.
type Hub struct {
	opts Options

	// mu guards the fields below, and those watcher and stream fields whose comments say so. It is never held
	// while history is read or a response is sent. Lock order: Hub.mu before Stream.mu.
	mu            sync.Mutex
	historySource HistorySource
	// publishedRev is the latest published revision. Invariant: for each synced watcher, all events up to
	// publishedRev have been sent or are in its stream's outbox.
	publishedRev int64
	// replaySuspended is true between SuspendReplay and the next Reset.
	replaySuspended bool
	// watcherIndex holds exactly the synced watchers and the unsynced watchers that have a liveEventBuffer.
	watcherIndex *watcherIndex
	streams      map[*Stream]struct{}
	// progressRevByStream maps each stream with a pending progress request to the revision that it must reach.
	// The response is sent once that revision is published and all the stream's watchers are synced.
	progressRevByStream map[*Stream]int64
	// closedCh is closed by Close.
	closedCh chan struct{}
	closed   bool
	stats    Stats
	*sharedHubResources
	// hubUnsentBytes is this hub's share of sharedHubResources.totalUnsentBytes.
	hubUnsentBytes atomic.Int64
	// hubLargeRevisionSem and hubHistoryReaderSem are the per-hub counterparts of the semaphores in
	// sharedHubResources.
	hubLargeRevisionSem, hubHistoryReaderSem semaphore
	// matchedWatcherGroups holds the groups that match events of the current batch. Publish reuses the slice.
	matchedWatcherGroups []*watcherGroup
}

// sharedHubResources tracks the resources used by the streams of several hubs. totalUnsentBytes is the size of the
// batches with unsent events in any stream. replayingStreamCount is the number of streams that hold replayed
// events in memory. largeRevisionSem admits one replay of a large revision at a time; see
// Stream.queueForLargeRevisionSlot. historyReaderSem admits the other replay steps; see Options.MaxHistoryReaders.
type sharedHubResources struct {
	totalUnsentBytes, replayingStreamCount atomic.Int64
	largeRevisionSem, historyReaderSem     semaphore
}

// NewHub returns a hub that starts at the source's latest revision.
func NewHub(src HistorySource, o Options) *Hub {
	o = o.withDefaults()
	return newHub(src, o, &sharedHubResources{largeRevisionSem: make(semaphore, 1), historyReaderSem: make(semaphore, o.MaxHistoryReaders)})
}

// NewHubWithSharedLimits returns a hub for another store that shares this hub's global limits.
func (h *Hub) NewHubWithSharedLimits(src HistorySource) *Hub {
	return newHub(src, h.opts, h.sharedHubResources)
}

func newHub(src HistorySource, o Options, l *sharedHubResources) *Hub {
	return &Hub{
		sharedHubResources:  l,
		hubLargeRevisionSem: make(semaphore, 1),
		hubHistoryReaderSem: make(semaphore, o.MaxHistoryReaders),
		opts:                o,
		historySource:       src,
		publishedRev:        src.Rev(),
		watcherIndex:        newWatcherIndex(),
		streams:             make(map[*Stream]struct{}),
		progressRevByStream: make(map[*Stream]int64),
		closedCh:            make(chan struct{}),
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
	for len(revs) > 0 && revs[0].Rev <= h.publishedRev {
		revs = revs[1:] // already included in an installed snapshot
	}
	for len(revs) > 0 {
		n := h.nextBatchRevisionCount(revs)
		h.publishBatch(revs[:n])
		revs = revs[n:]
	}
	for s, rev := range h.progressRevByStream {
		h.maybeSendProgress(s, rev)
	}
}

// NeedsPrevKV reports whether any synced watcher has requested previous values. A watcher created after the
// call may encounter events without them, in which case it replays those events from history.
func (h *Hub) NeedsPrevKV() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.watcherIndex.prevKVWatcherCount > 0
}

// nextBatchRevisionCount returns how many of the revisions to publish as one batch. A batch fills only a fraction of an
// outbox.
func (h *Hub) nextBatchRevisionCount(revs []state.RevisionEvents) int {
	events, size := 0, 0
	for i, r := range revs {
		events += len(r.Events)
		size += eventsSizeBytes(r.Events)
		if i > 0 && (events > h.opts.MaxOutboxEvents/maxBatchOutboxDivisor || size > min(maxCoalescedResponseBytes, h.opts.MaxOutboxBytes/maxBatchOutboxDivisor)) {
			return i
		}
	}
	return len(revs)
}

// isOverOutboxBudget reports whether this hub has used up its share of MaxTotalOutboxBytes, so that streams with unsent
// events must become unsynced. A hub may use at most eight times the remaining budget, and always a small
// minimum. This way, stalled clients of one keyspace leave memory for the clients of other keyspaces.
func (h *Hub) isOverOutboxBudget() bool {
	free := h.opts.MaxTotalOutboxBytes - h.totalUnsentBytes.Load()
	return h.hubUnsentBytes.Load() > max(8*free, h.opts.MaxTotalOutboxBytes/1024)
}

// publishBatch publishes one batch of revisions. The caller must hold h.mu.
func (h *Hub) publishBatch(revs []state.RevisionEvents) {
	h.publishedRev = revs[len(revs)-1].Rev
	r, at := newEventBatch(revs), 0
	for i := range revs {
		for _, d := range revs[i].LargeDeletes {
			h.publishLargeDelete(d, r.firstRev)
		}
	}
	match := func(g *watcherGroup) {
		if g.matchedEventIndexes.add(at) {
			h.matchedWatcherGroups = append(h.matchedWatcherGroups, g)
		}
	}
	for i, ev := range r.eventsWithPrevKV {
		at = i
		if ev.Type == mvccpb.Event_DELETE {
			h.stats.DeleteEventCount++
		} else {
			h.stats.PutEventCount++
			h.stats.PutBytes += uint64(len(ev.Kv.Key) + len(ev.Kv.Value))
		}
		h.watcherIndex.forEachGroupOnKey(ev.Kv.Key, match)
	}
	if len(h.matchedWatcherGroups) == 0 {
		return
	}
	r.memoryRefCount = &batchMemoryRefCount{hub: h}
	r.memoryRefCount.retain()
	r.memoryRefCount.addBytes(eventsSizeBytes(r.eventsWithPrevKV))
	for i, g := range h.matchedWatcherGroups {
		h.matchedWatcherGroups[i] = nil
		for w := range g.watchers {
			if w.prevKV && r.hasMissingPrevKVs || !r.offerToWatcher(g, w) {
				h.stopLiveDelivery(w, r.firstRev) // removes w from the group
			}
		}
		g.matchedEventIndexes, g.sharedEventsByVariant = eventIndexList{}, [numWatchOptionVariants]*SharedEvents{}
	}
	r.memoryRefCount.release()
	h.matchedWatcherGroups = h.matchedWatcherGroups[:0]
}

// publishLargeDelete makes the watchers affected by a large delete replay the batch starting at revision first,
// because the delete's events exist only in the history. The caller must hold h.mu.
func (h *Hub) publishLargeDelete(d mvcc.LargeDelete, first int64) {
	h.stats.DeleteEventCount += uint64(d.KeyCount)
	var groups []*watcherGroup
	h.watcherIndex.forEachGroupInRange(d.FromKey, d.ToKey, func(g *watcherGroup) { groups = append(groups, g) })
	for _, g := range groups {
		for w := range g.watchers {
			if !w.noDelete {
				h.stopLiveDelivery(w, first) // removes w from the group
			}
		}
	}
}

// stopLiveDelivery removes a watcher from the index because Publish cannot deliver its events from rev onward. The
// caller must hold h.mu.
func (h *Hub) stopLiveDelivery(w *watcher, rev int64) {
	if w.state == stateSynced {
		h.markUnsynced(w, max(w.nextRev, rev))
	} else {
		h.dropLiveBuffer(w)
	}
}

// markUnsynced makes a synced watcher replay history starting at revision next. The caller must hold h.mu.
func (h *Hub) markUnsynced(w *watcher, next int64) {
	h.watcherIndex.remove(w)
	w.stream.addUnsyncedWatcher(w, next)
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
func (h *Hub) isCurrentSource(src HistorySource) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.historySource == src && !h.replaySuspended
}

// Reset replaces the source after a snapshot has been installed. All watchers become unsynced: they replay
// from the new source, or learn that their next revision is compacted. Call Reset before closing the old
// source.
func (h *Hub) Reset(src HistorySource) {
	h.mu.Lock()
	defer h.mu.Unlock()
	old := h.publishedRev
	h.historySource, h.publishedRev, h.replaySuspended = src, src.Rev(), false
	for s := range h.streams {
		s.wakeSendLoop()
		for _, w := range s.watchersByID {
			h.stopLiveDelivery(w, old+1)
		}
	}
}

// Rev returns the latest published revision.
func (h *Hub) Rev() int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.publishedRev
}

// WatcherCount returns the number of watchers in all streams. Unlike Stats, it takes constant time.
func (h *Hub) WatcherCount() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.stats.WatcherCount
}

// Stats returns the current counters.
func (h *Hub) Stats() Stats {
	h.mu.Lock()
	defer h.mu.Unlock()
	st := h.stats
	st.StreamCount = len(h.streams)
	for s := range h.streams {
		st.SentEventCount += s.sentEventCount.Load()
		st.PendingEventCount += s.pendingEventCount()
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
		close(h.closedCh)
	}
}

// maybeSendProgress responds to a progress request if revision minRev has been published and no watcher of
// the stream is unsynced or starts at a future revision. The caller must hold h.mu.
func (h *Hub) maybeSendProgress(s *Stream, minRev int64) {
	if h.publishedRev < minRev {
		return
	}
	for _, w := range s.watchersByID {
		if w.state == stateUnsynced || w.startRev > h.publishedRev+1 {
			return
		}
	}
	delete(h.progressRevByStream, s)
	s.enqueueControlResponse(outboxItem{kind: progressItem, watchID: InvalidWatchID, rev: h.publishedRev})
}
