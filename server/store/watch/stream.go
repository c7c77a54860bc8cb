package watch

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"metastore.io/metastore/server/sys/pace"
)

const (
	// AutoWatchID requests a watch ID chosen by the stream.
	AutoWatchID = 0
	// InvalidWatchID is the watch ID of responses that belong to no watcher.
	InvalidWatchID = -1
)

// These errors explain why a watcher was not created. The texts match etcd's.
var (
	ErrEmptyRange  = errors.New("mvcc: watcher range is empty")
	ErrDuplicateID = errors.New("mvcc: duplicate watch ID provided on the WatchStream")
)

// Response is one message to the client.
type Response struct {
	WatchID int64
	// Watcher is the watcher that the response belongs to. It is set only in create responses and in
	// responses with events.
	Watcher *watcher
	// Revision is the revision up to which the watcher has received all events, including those in this
	// response. If WatchID is InvalidWatchID, that holds for all watchers of the stream.
	Revision int64
	// EventBatches holds the response's events in order. No revision is split across two batches.
	EventBatches      []*SharedEvents
	Created, Canceled bool
	// CompactRevision is set if the watcher was canceled because its next revision has been compacted.
	CompactRevision int64
	// Err is the reason why a watcher was not created.
	Err error
	// AllowFragment is true if the client set the watch request's fragment option, which allows splitting
	// this response into several messages.
	AllowFragment bool
}

// Events returns all events of the response as one list. They are shared with other watchers and must not be
// modified.
func (r Response) Events() []*mvccpb.Event {
	if len(r.EventBatches) == 1 {
		return r.EventBatches[0].List
	}
	var all []*mvccpb.Event
	for _, p := range r.EventBatches {
		all = append(all, p.List...)
	}
	return all
}

// EventCount returns the number of events in the response.
func (r Response) EventCount() int {
	n := 0
	for _, p := range r.EventBatches {
		n += len(p.List)
	}
	return n
}

// CreateRequest describes a watcher, like etcd's WatchCreateRequest.
type CreateRequest struct {
	WatchID int64 // the ID that the client chose, or AutoWatchID
	// Key and RangeEnd select the keys to watch. An empty Key means the smallest key. An empty RangeEnd
	// watches only Key, and a RangeEnd of "\x00" means no upper bound.
	Key, RangeEnd []byte
	// StartRevision is the first revision to send events for, or 0 to start after the current revision.
	StartRevision                         int64
	NoPut, NoDelete                       bool
	PrevKV, ProgressNotify, AllowFragment bool
}

// maxQueuedControlResponses limits the responses without events, such as create and cancel responses, that
// are queued in a stream. At the limit, further client requests on the stream block.
const maxQueuedControlResponses = 128

// maxCompactedIDs limits Stream.compactedIDs, because no watcher limit covers them and some clients never
// cancel them. The oldest ID is released first.
const maxCompactedIDs = 1024

type outboxItemKind uint8

const (
	eventsResponseItem outboxItemKind = iota
	createResponseItem
	cancelResponseItem
	progressResponseItem
	mergedResponseItem // an item whose events were merged into an earlier response
)

// outboxItem is a response that waits in a stream's outbox (its send queue).
type outboxItem struct {
	kind      outboxItemKind
	watchID   int64
	rev       int64
	watcher   *watcher      // the watcher that the response is for
	events    *SharedEvents // the events to send, if kind is eventsResponseItem
	createErr error         // the reason why creating the watcher failed, or nil
	// These fields form a linked list of the queued items that are merged into one response.
	// nextCoalescedIndex is the queue index of the next item. The other two are set only in the head of the
	// list: the number of items after the head, and the index of the tail.
	coalescedItemCount, lastCoalescedIndex, nextCoalescedIndex int
	// coalescedBytes is the total size of the events that are sent with this item, including those merged
	// into it.
	coalescedBytes int
}

// Stream holds one client's watchers and queued responses. The goroutine that reads the client's requests
// calls CreateWatcher, CancelWatcher and RequestProgress; the goroutine that writes responses calls Run.
type Stream struct {
	hub *Hub
	// isExempt is set by ExemptFromWatcherCount.
	isExempt bool
	// watchersByID holds the stream's watchers. It is guarded by Hub.mu, as are compactedIDs and nextWatchID.
	watchersByID map[int64]*watcher
	// compactedIDs lists the watchers that a compaction has canceled, oldest first. As in etcd, their IDs stay
	// in use until the client cancels them too.
	compactedIDs   []int64
	nextWatchID    int64
	sentEventCount atomic.Uint64
	// liveBufferEventCount and liveBufferBytes measure the newly published events that are buffered for the
	// stream's unsynced watchers; see liveEventBuffer. They are guarded by Hub.mu.
	liveBufferEventCount, liveBufferBytes int

	// mu guards the fields down to newlyUnsyncedWatchers. It is held only briefly.
	mu sync.Mutex
	// outbox is the stream's send queue: the responses to send, in order. Invariant: its events stay within
	// Options.MaxOutboxBytes and Options.MaxOutboxEvents, unless they all come from a single published batch.
	outbox                        []outboxItem
	outboxBytes, outboxEventCount int
	// isSending is true while Run is sending the responses that it took from the send queue.
	isSending bool
	// controlResponseCount is the number of queued responses without events, such as create and cancel
	// responses.
	controlResponseCount int
	// outboxDrainedCh is closed when the send queue is emptied, to wake requests that wait for space in it.
	// It is nil if none is waiting.
	outboxDrainedCh chan struct{}
	// newlyUnsyncedWatchers holds the watchers that became unsynced since Run last emptied the send queue.
	// Run starts reading history for them after it has sent the queued responses.
	newlyUnsyncedWatchers []*watcher

	wakeCh    chan struct{} // signals Run that there may be new work
	closedCh  chan struct{} // Close closes this channel
	closeOnce sync.Once

	// Only the goroutine that calls Run uses the fields below.

	// spareOutbox is the previous send queue, whose memory is reused for the next one.
	spareOutbox []outboxItem
	// unsyncedWatchers holds the watchers that need to read history, in the round-robin order in which they
	// are served.
	unsyncedWatchers []*watcher
	// runningReplayStep is the history read in progress, or nil. Its watchers are not in unsyncedWatchers
	// meanwhile.
	runningReplayStep *replayStep
	// replayPacer is owned by the goroutine of runningReplayStep. It is nil until a replay is far behind.
	replayPacer *pace.Pacer
	// coalesceWindowID numbers the sequences of consecutive event responses in the send queue.
	// coalesceEventItems merges responses only within one sequence, and increments the number to start the
	// next.
	coalesceWindowID uint64
	// watchersAwaitingLargeRevision holds the unsynced watchers whose next revision is so large that the
	// stream must acquire a global lock before loading it; see queueForLargeRevisionLock.
	watchersAwaitingLargeRevision []*watcher
	// largeRevisionLockGrantedCh delivers the unlock function once this stream has acquired the lock for
	// loading a large revision. It is nil if the stream has not requested the lock.
	largeRevisionLockGrantedCh <-chan func()
	// largeRevisionLockWG lets Run wait for the goroutine that runs acquireLargeRevisionLock to exit.
	largeRevisionLockWG sync.WaitGroup
}

// NewStream returns a stream without watchers. The caller must call Run or Close.
func (h *Hub) NewStream() *Stream {
	s := &Stream{
		hub:          h,
		watchersByID: make(map[int64]*watcher),
		wakeCh:       make(chan struct{}, 1),
		closedCh:     make(chan struct{}),
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.streams[s] = struct{}{}
	return s
}

// ExemptFromWatcherCount leaves the stream's watchers out of Hub.WatcherCount. It must be called before the stream is
// used.
func (s *Stream) ExemptFromWatcherCount() { s.isExempt = true }

// CreateWatcher adds a watcher. The create response, which carries the reason if the watcher is rejected, is
// sent before any of its events. CreateWatcher blocks while the client is not reading its responses. It
// returns an error only if ctx is canceled or the stream is closed.
func (s *Stream) CreateWatcher(ctx context.Context, r CreateRequest) error {
	if err := s.waitForControlQueueSpace(ctx); err != nil {
		return err
	}
	w := newWatcher(s, r)
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if !s.isOpen() {
		return ErrClosed
	}
	rev := max(h.publishedRev, h.historySource.Rev())
	if err := s.assignWatchID(w); err != nil {
		s.enqueueControlResponse(outboxItem{kind: createResponseItem, watchID: InvalidWatchID, rev: rev, createErr: err})
		return nil
	}
	if w.startRev == 0 {
		w.startRev = rev + 1
	}
	w.nextRev = w.startRev
	s.watchersByID[w.id] = w
	h.stats.WatcherCount++
	if s.isExempt {
		h.exemptWatcherCount++
	}
	s.enqueueControlResponse(outboxItem{kind: createResponseItem, watchID: w.id, rev: rev, watcher: w})
	if w.startRev > h.publishedRev {
		h.watcherIndex.add(w)
		return nil
	}
	s.addUnsyncedWatcher(w, w.startRev)
	return nil
}

func newWatcher(s *Stream, r CreateRequest) *watcher {
	w := &watcher{
		stream: s, id: r.WatchID, key: r.Key, rangeEnd: r.RangeEnd, startRev: r.StartRevision,
		noPut: r.NoPut, noDelete: r.NoDelete,
		prevKV: r.PrevKV, progressNotify: r.ProgressNotify, allowFragment: r.AllowFragment,
	}
	if len(w.key) == 0 {
		w.key = []byte{0}
	}
	switch {
	case len(w.rangeEnd) == 0:
		w.isSingleKey = true
	case len(w.rangeEnd) == 1 && w.rangeEnd[0] == 0:
		w.rangeEnd = nil
	}
	return w
}

// assignWatchID validates a new watcher and assigns its ID. The caller must hold Hub.mu.
func (s *Stream) assignWatchID(w *watcher) error {
	if isEmptyRange(w.key, w.rangeEnd) {
		return ErrEmptyRange
	}
	if w.id == AutoWatchID {
		for s.isIDInUse(s.nextWatchID) {
			s.nextWatchID++
		}
		w.id = s.nextWatchID
		s.nextWatchID++
	} else if s.isIDInUse(w.id) {
		return ErrDuplicateID
	}
	return nil
}

// isIDInUse reports whether a new watcher may not have this ID. The caller must hold Hub.mu.
func (s *Stream) isIDInUse(id int64) bool {
	return s.watchersByID[id] != nil || slices.Contains(s.compactedIDs, id)
}

// RejectCreateRequest queues a create response that reports reason. The RPC layer calls it instead of
// CreateWatcher when it refuses a watch request.
func (s *Stream) RejectCreateRequest(ctx context.Context, reason error) error {
	if err := s.waitForControlQueueSpace(ctx); err != nil {
		return err
	}
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if !s.isOpen() {
		return ErrClosed
	}
	s.enqueueControlResponse(outboxItem{
		kind: createResponseItem, watchID: InvalidWatchID, rev: max(h.publishedRev, h.historySource.Rev()), createErr: reason,
	})
	return nil
}

// CancelWatcher cancels a watcher. None of its events are sent after the cancel response. As in etcd, a
// cancel response is sent even if compaction has already canceled the watcher, but not if the ID is unknown.
func (s *Stream) CancelWatcher(ctx context.Context, id int64) error {
	if err := s.waitForControlQueueSpace(ctx); err != nil {
		return err
	}
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if !s.isOpen() {
		return ErrClosed
	}
	w := s.watchersByID[id]
	if w != nil {
		h.removeWatcher(w)
	} else if i := slices.Index(s.compactedIDs, id); i >= 0 {
		s.compactedIDs = slices.Delete(s.compactedIDs, i, i+1)
	} else {
		return nil
	}
	rev := max(h.publishedRev, h.historySource.Rev())
	s.enqueueControlResponse(outboxItem{kind: cancelResponseItem, watchID: id, rev: rev, watcher: w})
	return nil
}

// DropWatcher removes a watcher without sending a cancel response, and discards its queued events. It may be
// called only from the send function passed to Run.
func (s *Stream) DropWatcher(w *watcher) {
	w.isDropped = true
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if s.watchersByID[w.id] == w {
		h.removeWatcher(w)
	}
}

// removeWatcher removes a watcher from its stream and stops its events. The caller must hold h.mu.
func (h *Hub) removeWatcher(w *watcher) {
	delete(w.stream.watchersByID, w.id)
	h.stats.WatcherCount--
	if w.stream.isExempt {
		h.exemptWatcherCount--
	}
	switch w.state {
	case stateSynced:
		h.watcherIndex.remove(w)
	case stateUnsynced:
		h.stopBufferingLiveEvents(w)
		h.stats.UnsyncedWatcherCount--
	}
	w.state = stateCanceled
}

// RequestProgress handles a client's progress request. The response has InvalidWatchID and a revision up to
// which all watchers of the stream have received their events, and is sent once all watchers are synced. As
// in etcd, there is no response if the stream has no watchers, or has one that starts at a future revision.
func (s *Stream) RequestProgress(ctx context.Context) error {
	if err := s.waitForControlQueueSpace(ctx); err != nil {
		return err
	}
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if !s.isOpen() {
		return ErrClosed
	}
	rev := max(h.publishedRev, h.historySource.Rev())
	if len(s.watchersByID)+len(s.compactedIDs) == 0 {
		return nil
	}
	for _, w := range s.watchersByID {
		if w.startRev > rev+1 {
			return nil
		}
	}
	h.progressRevByStream[s] = rev
	h.maybeSendProgress(s, rev)
	return nil
}

// Close closes the stream and cancels all its watchers. It does not wait for Run to return.
func (s *Stream) Close() {
	s.closeOnce.Do(func() {
		close(s.closedCh)
		h := s.hub
		h.mu.Lock()
		defer h.mu.Unlock()
		for _, w := range s.watchersByID {
			h.removeWatcher(w)
		}
		s.dropOutbox()
		delete(h.streams, s)
		delete(h.progressRevByStream, s)
		h.stats.SentEventCount += s.sentEventCount.Load()
	})
}

// dropOutbox discards all responses in the stream's send queue.
func (s *Stream) dropOutbox() {
	s.mu.Lock()
	defer s.mu.Unlock()
	releaseQueuedEvents(s.outbox)
	s.outbox = nil
	s.outboxBytes = 0
	s.outboxEventCount = 0
}

// releaseQueuedEvents drops the references that queued responses hold on their events, so that the events stop
// counting as unsent memory.
func releaseQueuedEvents(items []outboxItem) {
	for i := range items {
		if evs := items[i].events; evs != nil {
			evs.memoryRefCount.release()
		}
	}
}

// isOpen reports whether both the stream and its hub are still open. The caller must hold Hub.mu.
func (s *Stream) isOpen() bool {
	_, ok := s.hub.streams[s]
	return ok && !s.hub.closed
}

// waitForControlQueueSpace blocks while maxQueuedControlResponses responses without events are queued.
func (s *Stream) waitForControlQueueSpace(ctx context.Context) error {
	for {
		s.mu.Lock()
		if s.controlResponseCount < maxQueuedControlResponses {
			s.mu.Unlock()
			return nil
		}
		if s.outboxDrainedCh == nil {
			s.outboxDrainedCh = make(chan struct{})
		}
		drained := s.outboxDrainedCh
		s.mu.Unlock()
		select {
		case <-drained:
		case <-s.closedCh:
			return ErrClosed
		case <-s.hub.closedCh:
			return ErrClosed
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// tryEnqueueEvents adds a watcher's events to the stream's send queue. It returns false if the queue is full,
// or if the memory budget for all unsent events is exhausted and this stream already has unsent events.
func (s *Stream) tryEnqueueEvents(w *watcher, evs *SharedEvents) bool {
	n := len(evs.List)
	size := evs.memoryUsageBytes
	o := &s.hub.opts
	full := s.hub.isOverOutboxBudget()
	s.mu.Lock()
	defer s.mu.Unlock()
	wouldOverflow := s.outboxEventCount+n > o.MaxOutboxEvents || s.outboxBytes+size > o.MaxOutboxBytes
	if s.outboxEventCount > 0 && wouldOverflow {
		return false
	}
	hasUnsentEvents := s.outboxEventCount > 0 || s.isSending
	if full && hasUnsentEvents {
		return false
	}
	evs.memoryRefCount.retain()
	rev := evs.List[n-1].Kv.ModRevision
	s.outbox = append(s.outbox, outboxItem{kind: eventsResponseItem, watchID: w.id, rev: rev, watcher: w, events: evs})
	s.outboxEventCount += n
	s.outboxBytes += size
	s.wakeSendLoop()
	return true
}

// pendingEventCount returns the number of events in the stream's send queue.
func (s *Stream) pendingEventCount() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.outboxEventCount
}

// enqueueControlResponse adds a create, cancel or progress response to the stream's send queue.
func (s *Stream) enqueueControlResponse(it outboxItem) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.outbox = append(s.outbox, it)
	s.controlResponseCount++
	s.wakeSendLoop()
}

// addUnsyncedWatcher marks a watcher as unsynced and hands it to Run, which reads its events from history,
// starting at revision next. The caller must hold Hub.mu.
func (s *Stream) addUnsyncedWatcher(w *watcher, next int64) {
	w.state = stateUnsynced
	w.nextRev = next
	w.nextRevAtReplayStart = next
	w.publishedRevAtReplayStart = s.hub.publishedRev
	s.hub.stats.UnsyncedWatcherCount++
	s.mu.Lock()
	defer s.mu.Unlock()
	s.newlyUnsyncedWatchers = append(s.newlyUnsyncedWatchers, w)
	s.wakeSendLoop()
}

func (s *Stream) wakeSendLoop() {
	select {
	case s.wakeCh <- struct{}{}:
	default:
	}
}

// notifyIdleWatchers queues a progress notification for each synced watcher that requested progress
// notifications and has received no events since the previous call. Only Run calls it, when the progress
// timer fires.
func (s *Stream) notifyIdleWatchers() {
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, w := range s.watchersByID {
		if !w.progressNotify {
			continue
		}
		if !w.sentEventsSinceProgressTick && w.state == stateSynced && h.publishedRev >= w.startRev-1 {
			s.enqueueControlResponse(outboxItem{kind: progressResponseItem, watchID: w.id, rev: h.publishedRev})
		}
		w.sentEventsSinceProgressTick = false
	}
}
