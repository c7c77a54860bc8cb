package watch

import (
	"context"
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
	// Rev returns the latest readable revision.
	Rev() int64
	// CompactRev returns the revision of the latest compaction.
	CompactRev() int64
	// History calls fn, in order, for each revision in [from, to] that has matching events. It stops after
	// about maxBytes and returns the next revision to read. fn may retain the events. If the first revision
	// has more than largeBytes of matching events, History may return mvcc.ErrRevisionTooLarge, with that
	// revision as next. It returns mvcc.ErrDeletePending while the tombstones of a large range delete are
	// still being written; the caller should retry later.
	History(
		from, to int64, maxBytes, largeBytes int, wanted mvcc.HistoryFilter, fn func(rev int64, evs []*mvccpb.Event) error,
	) (next int64, err error)
}

// Options holds a hub's limits. A zero field selects the default.
type Options struct {
	// MaxOutboxBytes and MaxOutboxEvents limit the unsent events in one stream's outbox (its send queue). A
	// watcher whose events do not fit becomes unsynced. Defaults: 2 MiB and 4096.
	MaxOutboxBytes, MaxOutboxEvents int
	// MaxTotalOutboxBytes limits the unsent events of all streams together; events that several streams share
	// count once. Beyond this limit, the watchers of streams with unsent events become unsynced; see
	// Hub.isOverOutboxBudget. Default: 256 MiB.
	MaxTotalOutboxBytes int64
	// MaxReplayStepBytes limits how much history a stream reads at a time for its unsynced watchers. Default:
	// 128 KiB.
	MaxReplayStepBytes int
	// MaxTotalReplayBytes limits the memory that all streams together use for events read from history. It is
	// divided equally among the streams that are reading, and each gets at least minReplayStepBytes. Default:
	// 128 MiB.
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
	// minBatchesPerOutbox limits the size of a batch of published revisions, so that at least this many
	// batches fit in a stream's send queue. A single revision may exceed the limit.
	minBatchesPerOutbox = 8
)

// defaultMaxHistoryReaders is half the number of CPUs. It is computed at startup, so that it is not affected
// if the server lowers GOMAXPROCS later.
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
	// PendingEventCount is the number of events that are queued in streams and have not been sent yet.
	PendingEventCount int
}

// Hub distributes the events of one store to the watch streams. All methods are safe for concurrent use, but
// Publish and Reset must be called from a single goroutine.
type Hub struct {
	opts Options

	// mu guards the fields below, and the fields of watcher and Stream that are documented as guarded by
	// Hub.mu. It is never held while history is read or a response is sent. Lock order: Hub.mu before
	// Stream.mu.
	mu            sync.Mutex
	historySource HistorySource
	// publishedRev is the latest revision passed to Publish. Invariant: for each synced watcher, all events
	// up to publishedRev have been sent or are in its stream's send queue.
	publishedRev int64
	// publishedCh is closed when publishedRev may have changed. It is nil unless AwaitRev is waiting.
	publishedCh chan struct{}
	// replaySuspended is true while unsynced watchers must not read history, which is from SuspendReplay
	// until the next Reset.
	replaySuspended bool
	// watcherIndex holds the watchers that Publish delivers events to: all synced watchers, and the unsynced
	// watchers that are buffering new events while they catch up.
	watcherIndex *watcherIndex
	streams      map[*Stream]struct{}
	// progressRevByStream maps each stream with a pending progress request to the store's revision at the
	// time of the request. The progress response is sent once that revision is published and all the stream's
	// watchers are synced.
	progressRevByStream map[*Stream]int64
	// closedCh is closed by Close.
	closedCh chan struct{}
	closed   bool
	stats    Stats
	// exemptWatcherCount is the part of stats.WatcherCount that belongs to exempt streams.
	exemptWatcherCount int
	*sharedHubResources
	// hubUnsentBytes is the size of this hub's unsent events. It is included in
	// sharedHubResources.totalUnsentBytes.
	hubUnsentBytes atomic.Int64
	// hubLargeRevisionSem and hubHistoryReaderSem are per-hub counterparts of the global semaphores in
	// sharedHubResources. A stream acquires the per-hub semaphore first, so that a hub with many streams
	// cannot starve other hubs of history reads.
	hubLargeRevisionSem, hubHistoryReaderSem semaphore
	// matchedWatcherGroups holds the watcher groups whose keys match an event in the batch being published.
	// Publish reuses the slice for each batch.
	matchedWatcherGroups []*watcherGroup
}

// sharedHubResources holds the memory counters and concurrency limits that the hubs of all keyspaces on a
// member share.
type sharedHubResources struct {
	// totalUnsentBytes is the size of all published event batches that some stream has yet to send.
	// replayingStreamCount is the number of streams that hold events read from history in memory.
	totalUnsentBytes, replayingStreamCount atomic.Int64
	// largeRevisionSem lets only one stream at a time load a very large revision from history; see
	// Stream.queueForLargeRevisionLock. historyReaderSem limits all other concurrent history reads to
	// Options.MaxHistoryReaders.
	largeRevisionSem, historyReaderSem semaphore
}

// NewHub returns a hub that starts at the source's latest revision.
func NewHub(src HistorySource, o Options) *Hub {
	o = o.withDefaults()
	return newHub(src, o, &sharedHubResources{largeRevisionSem: make(semaphore, 1), historyReaderSem: make(semaphore, o.MaxHistoryReaders)})
}

// NewHubWithSharedLimits returns a new hub for another store. The new hub shares its memory budget and its
// limits on concurrent history reads with h.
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
	for i := range revs {
		if src := revs[i].NewHistory; src != nil {
			h.reset(src) // the watchers read all of revs from src
			return
		}
	}
	h.wakeRevWaiters()
	for len(revs) > 0 && revs[0].Rev <= h.publishedRev {
		revs = revs[1:] // skip it: an installed Raft snapshot already included this revision
	}
	for len(revs) > 0 {
		n := h.countRevisionsForNextBatch(revs)
		h.publishBatch(revs[:n])
		revs = revs[n:]
	}
	for s, rev := range h.progressRevByStream {
		h.maybeSendProgress(s, rev)
	}
}

// PrevKVFilter selects the keys whose previous values (prev_kv) a synced watcher has requested. The caller may
// publish the events of other keys without them. A watcher that turns out to need a missing previous value reads
// the event from history.
func (h *Hub) PrevKVFilter() state.PrevKVFilter {
	h.mu.Lock()
	defer h.mu.Unlock()
	needed := h.watcherIndex.prevKVPredicate()
	if needed == nil {
		return nil
	}
	return func(key []byte) bool {
		h.mu.Lock()
		defer h.mu.Unlock()
		return needed(key)
	}
}

// countRevisionsForNextBatch returns how many of the leading revisions to publish as one batch. It keeps a batch
// small enough to fill only a fraction of a stream's send queue.
func (h *Hub) countRevisionsForNextBatch(revs []state.RevisionEvents) int {
	events := 0
	size := 0
	for i, r := range revs {
		events += len(r.Events)
		size += eventsSizeBytes(r.Events)
		exceedsLimit := events > h.opts.MaxOutboxEvents/minBatchesPerOutbox ||
			size > min(maxCoalescedResponseBytes, h.opts.MaxOutboxBytes/minBatchesPerOutbox)
		if i > 0 && exceedsLimit {
			return i
		}
	}
	return len(revs)
}

// isOverOutboxBudget reports whether this hub's unsent events use more than its share of MaxTotalOutboxBytes,
// which all hubs draw from. The share is eight times the memory that is still free, but at least 1/1024 of
// the total. Because the share shrinks as memory fills up, slow clients of one keyspace cannot use all of it.
func (h *Hub) isOverOutboxBudget() bool {
	free := h.opts.MaxTotalOutboxBytes - h.totalUnsentBytes.Load()
	return h.hubUnsentBytes.Load() > max(8*free, h.opts.MaxTotalOutboxBytes/1024)
}

// publishBatch queues the events of the given revisions for all matching watchers. The caller must hold h.mu.
func (h *Hub) publishBatch(revs []state.RevisionEvents) {
	h.publishedRev = revs[len(revs)-1].Rev
	r := newEventBatch(revs)
	at := 0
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
		lacksPrevKV := r.lacksPrevKVForGroup(g)
		for w := range g.watchers {
			needsReplay := w.prevKV && lacksPrevKV
			if needsReplay || !r.tryDeliverToWatcher(g, w) {
				h.stopLiveDelivery(w, r.firstRev) // this also removes w from g.watchers
			}
		}
		g.matchedEventIndexes = eventIndexList{}
		g.sharedEventsByWatchOptions = [numWatchOptionCombinations]*SharedEvents{}
	}
	r.memoryRefCount.release()
	h.matchedWatcherGroups = h.matchedWatcherGroups[:0]
}

// publishLargeDelete handles a range delete that is too large to be published with its events. The watchers
// of the deleted range become unsynced, so that they read the events from history, starting at revision
// first. The caller must hold h.mu.
func (h *Hub) publishLargeDelete(d mvcc.LargeDelete, first int64) {
	h.stats.DeleteEventCount += uint64(d.KeyCount)
	var groups []*watcherGroup
	h.watcherIndex.forEachGroupInRange(d.FromKey, d.ToKey, func(g *watcherGroup) { groups = append(groups, g) })
	for _, g := range groups {
		for w := range g.watchers {
			if !w.noDelete {
				h.stopLiveDelivery(w, first) // this also removes w from g.watchers
			}
		}
	}
}

// stopLiveDelivery stops Publish from delivering events to a watcher, which must read its events from
// revision rev onward from history instead. The caller must hold h.mu.
func (h *Hub) stopLiveDelivery(w *watcher, rev int64) {
	if w.state == stateSynced {
		h.markUnsynced(w, max(w.nextRev, rev))
	} else {
		h.stopBufferingLiveEvents(w)
	}
}

// markUnsynced makes a synced watcher replay history starting at revision next. The caller must hold h.mu.
func (h *Hub) markUnsynced(w *watcher, next int64) {
	h.watcherIndex.remove(w)
	w.stream.addUnsyncedWatcher(w, next)
}

// SuspendReplay stops unsynced watchers from reading history until the next Reset. Call it before the
// HistorySource is closed or its data is deleted, if no replacement source is available yet.
func (h *Hub) SuspendReplay() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.replaySuspended = true
}

// IsReplaySuspended reports whether SuspendReplay has stopped history reads and Reset has not yet resumed
// them.
func (h *Hub) IsReplaySuspended() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.replaySuspended
}

// isActiveHistorySource reports whether src is still the hub's history source and history reads are not suspended.
func (h *Hub) isActiveHistorySource(src HistorySource) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.historySource == src && !h.replaySuspended
}

// Reset replaces the hub's HistorySource after a Raft snapshot has been installed. All watchers become
// unsynced: they catch up from the new source, or learn that their next revision is compacted. Call Reset
// before closing the old source.
func (h *Hub) Reset(src HistorySource) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.reset(src)
}

func (h *Hub) reset(src HistorySource) {
	h.wakeRevWaiters()
	old := h.publishedRev
	h.historySource = src
	h.publishedRev = src.Rev()
	h.replaySuspended = false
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

// AwaitRev blocks until rev is published.
func (h *Hub) AwaitRev(ctx context.Context, rev int64) error {
	for {
		h.mu.Lock()
		if h.publishedRev >= rev {
			h.mu.Unlock()
			return nil
		}
		if h.publishedCh == nil {
			h.publishedCh = make(chan struct{})
		}
		published := h.publishedCh
		h.mu.Unlock()
		select {
		case <-published:
		case <-h.closedCh:
			return ErrClosed
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// wakeRevWaiters makes AwaitRev check publishedRev again once the caller has released h.mu.
func (h *Hub) wakeRevWaiters() {
	if h.publishedCh != nil {
		close(h.publishedCh)
		h.publishedCh = nil
	}
}

// WatcherCount returns the number of watchers in all streams that are not exempt. Unlike Stats, it takes constant
// time.
func (h *Hub) WatcherCount() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.stats.WatcherCount - h.exemptWatcherCount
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

// Close terminates all streams with ErrClosed. A stream may read history until its Run method returns, so
// close the HistorySource only after every Run has returned.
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
	s.enqueueControlResponse(outboxItem{kind: progressResponseItem, watchID: InvalidWatchID, rev: h.publishedRev})
}
