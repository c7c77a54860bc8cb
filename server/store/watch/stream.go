package watch

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/mvccpb"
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
	// Watcher is set if the response creates a watcher or has events for it.
	Watcher *watcher
	// Revision is the revision up to which the watcher has received all events, including this response. With
	// InvalidWatchID, it applies to all watchers of the stream.
	Revision int64
	// EventBatches holds the events in order. No revision is split across parts.
	EventBatches      []*SharedEvents
	Created, Canceled bool
	// CompactRevision is set if the watcher was canceled because its next revision has been compacted.
	CompactRevision int64
	// Err is the reason why a watcher was not created.
	Err error
	// AllowFragment is true if the client allows this response to be split.
	AllowFragment bool
}

// Events returns the events of all parts. They are shared with other watchers and must not be modified.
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

// EventCount returns the number of events.
func (r Response) EventCount() int {
	n := 0
	for _, p := range r.EventBatches {
		n += len(p.List)
	}
	return n
}

// CreateRequest describes a watcher, like etcd's WatchCreateRequest.
type CreateRequest struct {
	WatchID int64 // AutoWatchID, or chosen by the client
	// An empty Key means the smallest key. An empty RangeEnd watches only Key, and {0} means no upper bound.
	Key, RangeEnd []byte
	// StartRevision is the first revision to send, or 0 for the next revision.
	StartRevision                         int64
	NoPut, NoDelete                       bool
	PrevKV, ProgressNotify, AllowFragment bool
}

// maxQueuedControlResponses limits the responses without events, such as create and cancel responses, that
// are queued in a stream. Further requests block.
const maxQueuedControlResponses = 128

type outboxItemKind uint8

const (
	eventsItem outboxItemKind = iota
	createdItem
	canceledItem
	progressItem
	coalescedItem // its events were merged into an earlier item
)

// outboxItem is a queued response.
type outboxItem struct {
	kind      outboxItemKind
	watchID   int64
	rev       int64
	watcher   *watcher      // the watcher that gets the events, or that was created or canceled
	events    *SharedEvents // for an eventsItem; released after sending
	createErr error         // for a createdItem: why the watcher was not created
	// coalescedItemCount is the number of later items whose events are sent with this one. nextCoalescedIndex
	// and lastCoalescedIndex are the indexes of the next and the last item in that chain, and coalescedBytes
	// is the chain's total size.
	coalescedItemCount, lastCoalescedIndex, nextCoalescedIndex int
	coalescedBytes                                             int
}

// Stream holds one client's watchers and queued responses. The goroutine that reads the client's requests
// calls CreateWatcher, CancelWatcher and RequestProgress; the goroutine that writes responses calls Run.
type Stream struct {
	hub *Hub
	// watchersByID and nextWatchID are guarded by Hub.mu. Compacted watchers stay in the map until the client
	// cancels them.
	watchersByID   map[int64]*watcher
	nextWatchID    int64
	sentEventCount atomic.Uint64
	// liveBufferEventCount and liveBufferBytes are the combined size of the watchers' live event buffers. They are guarded by
	// Hub.mu.
	liveBufferEventCount, liveBufferBytes int

	// mu guards the fields down to newlyUnsyncedWatchers. It is held only briefly.
	mu sync.Mutex
	// outbox holds the responses to send, in order. Invariant: its events are within the hub's limits or
	// belong to a single batch.
	outbox                        []outboxItem
	outboxBytes, outboxEventCount int
	// isSending is true while Run is sending the items that it took from the outbox.
	isSending bool
	// controlResponseCount is the number of responses without events in the outbox. outboxDrainedCh is closed
	// when the outbox is emptied; it is nil if nobody is waiting.
	controlResponseCount int
	outboxDrainedCh      chan struct{}
	// newlyUnsyncedWatchers holds the watchers that became unsynced since Run last drained the outbox. All their
	// earlier events have been sent or are in the outbox.
	newlyUnsyncedWatchers []*watcher

	wakeCh    chan struct{} // holds a token when there may be work
	closedCh  chan struct{} // closed by Close
	closeOnce sync.Once

	// Run owns the fields below.
	spareOutbox       []outboxItem // the previous outbox, kept for reuse
	unsyncedWatchers  []*watcher   // the watchers that replay, in round-robin order
	runningReplayStep *replayStep  // its watchers are not in unsyncedWatchers
	coalesceRound     uint64       // see coalesceEventItems
	// largeRevisionWaiters holds the unsynced watchers that wait for the large-revision slot; see
	// queueForLargeRevisionSlot. The slot is delivered on slotGranted, which is nil if no watcher is waiting.
	// slotAcquirerWG tracks the goroutine that acquires it.
	largeRevisionWaiters []*watcher
	largeRevisionSlotCh  <-chan func()
	slotAcquirerWG       sync.WaitGroup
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
		s.enqueueControlResponse(outboxItem{kind: createdItem, watchID: InvalidWatchID, rev: rev, createErr: err})
		return nil
	}
	if w.startRev == 0 {
		w.startRev = rev + 1
	}
	w.nextRev = w.startRev
	s.watchersByID[w.id] = w
	h.stats.WatcherCount++
	s.enqueueControlResponse(outboxItem{kind: createdItem, watchID: w.id, rev: rev, watcher: w})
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
		for s.watchersByID[s.nextWatchID] != nil {
			s.nextWatchID++
		}
		w.id = s.nextWatchID
		s.nextWatchID++
	} else if s.watchersByID[w.id] != nil {
		return ErrDuplicateID
	}
	return nil
}

// RejectCreateRequest responds to a create request that the caller found invalid.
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
	s.enqueueControlResponse(outboxItem{kind: createdItem, watchID: InvalidWatchID, rev: max(h.publishedRev, h.historySource.Rev()), createErr: reason})
	return nil
}

// CancelWatcher cancels a watcher. None of its events are sent after the cancel response. As in etcd, there is a
// response for a watcher that was canceled by compaction, but none for an unknown ID.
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
	if w == nil {
		return nil
	}
	delete(s.watchersByID, id)
	h.stats.WatcherCount--
	h.removeWatcher(w)
	s.enqueueControlResponse(outboxItem{kind: canceledItem, watchID: id, rev: max(h.publishedRev, h.historySource.Rev()), watcher: w})
	return nil
}

// DropWatcher removes a watcher without a response and discards its queued events. It may be called only from the
// send function passed to Run.
func (s *Stream) DropWatcher(w *watcher) {
	w.isDropped = true
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if s.watchersByID[w.id] == w {
		delete(s.watchersByID, w.id)
		h.stats.WatcherCount--
		h.removeWatcher(w)
	}
}

// removeWatcher stops event delivery to a watcher. The caller must hold h.mu.
func (h *Hub) removeWatcher(w *watcher) {
	switch w.state {
	case stateSynced:
		h.watcherIndex.remove(w)
	case stateUnsynced:
		h.dropLiveBuffer(w)
		h.stats.UnsyncedWatcherCount--
	}
	w.state = stateCanceled
}

// RequestProgress requests a response with InvalidWatchID and a revision up to which all watchers of the
// stream have received their events. The response is sent once all watchers are synced. As in etcd, there is
// no response if the stream has no watchers, or has one that starts at a future revision.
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
	if len(s.watchersByID) == 0 {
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
		h.stats.WatcherCount -= len(s.watchersByID)
		clear(s.watchersByID)
		s.dropOutbox()
		delete(h.streams, s)
		delete(h.progressRevByStream, s)
		h.stats.SentEventCount += s.sentEventCount.Load()
	})
}

// dropOutbox discards the queued responses.
func (s *Stream) dropOutbox() {
	s.mu.Lock()
	defer s.mu.Unlock()
	releaseItemEvents(s.outbox)
	s.outbox, s.outboxBytes, s.outboxEventCount = nil, 0, 0
}

// releaseItemEvents releases the events of items.
func releaseItemEvents(items []outboxItem) {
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

// tryEnqueueEvents adds a batch's events to the outbox. It returns false if the outbox is full, or if the global budget
// is exhausted and this stream has unsent events.
func (s *Stream) tryEnqueueEvents(w *watcher, evs *SharedEvents) bool {
	n, size := len(evs.List), evs.memoryUsageBytes
	o, full := &s.hub.opts, s.hub.isOverOutboxBudget()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.outboxEventCount > 0 && (s.outboxEventCount+n > o.MaxOutboxEvents || s.outboxBytes+size > o.MaxOutboxBytes) {
		return false
	}
	if full && (s.outboxEventCount > 0 || s.isSending) {
		return false
	}
	evs.memoryRefCount.retain()
	rev := evs.List[n-1].Kv.ModRevision
	s.outbox = append(s.outbox, outboxItem{kind: eventsItem, watchID: w.id, rev: rev, watcher: w, events: evs})
	s.outboxEventCount += n
	s.outboxBytes += size
	s.wakeSendLoop()
	return true
}

// pendingEventCount returns the number of events in the outbox.
func (s *Stream) pendingEventCount() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.outboxEventCount
}

// enqueueControlResponse adds a response without events to the outbox.
func (s *Stream) enqueueControlResponse(it outboxItem) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.outbox = append(s.outbox, it)
	s.controlResponseCount++
	s.wakeSendLoop()
}

// addUnsyncedWatcher makes Run replay history for a watcher, starting at revision next. The caller must hold Hub.mu.
func (s *Stream) addUnsyncedWatcher(w *watcher, next int64) {
	w.state, w.nextRev = stateUnsynced, next
	w.unsyncedFromRev, w.unsyncedAtHubRev = next, s.hub.publishedRev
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

// notifyIdleWatchers sends a progress notification to each watcher that requested them and has received no events
// since the last tick. Only Run calls it.
func (s *Stream) notifyIdleWatchers() {
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, w := range s.watchersByID {
		if !w.progressNotify {
			continue
		}
		if !w.sentSinceProgressTick && w.state == stateSynced && h.publishedRev >= w.startRev-1 {
			s.enqueueControlResponse(outboxItem{kind: progressItem, watchID: w.id, rev: h.publishedRev})
		}
		w.sentSinceProgressTick = false
	}
}
