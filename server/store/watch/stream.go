package watch

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

const (
	// AutoID requests a watch ID chosen by the stream.
	AutoID = 0
	// InvalidID is the watch ID of responses that belong to no watcher.
	InvalidID = -1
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
	// Parts holds the events in order. No revision is split across parts.
	Parts             []*Events
	Created, Canceled bool
	// CompactRevision is set if the watcher was canceled because its next revision has been compacted.
	CompactRevision int64
	// Err is the reason why a watcher was not created.
	Err error
	// Fragment is true if the client allows this response to be split.
	Fragment bool
}

// Events returns the events of all parts. They are shared with other watchers and must not be modified.
func (r Response) Events() []*mvccpb.Event {
	if len(r.Parts) == 1 {
		return r.Parts[0].List
	}
	var all []*mvccpb.Event
	for _, p := range r.Parts {
		all = append(all, p.List...)
	}
	return all
}

// Count returns the number of events.
func (r Response) Count() int {
	n := 0
	for _, p := range r.Parts {
		n += len(p.List)
	}
	return n
}

// Request describes a watcher, like etcd's WatchCreateRequest.
type Request struct {
	ID int64 // AutoWatchID, or chosen by the client
	// An empty Key means the smallest key. An empty RangeEnd watches only Key, and {0} means no upper bound.
	Key, End []byte
	// StartRevision is the first revision to send, or 0 for the next revision.
	StartRevision              int64
	NoPut, NoDelete            bool
	PrevKV, Progress, Fragment bool
}

// maxQueuedControlResponses limits the responses without events, such as create and cancel responses, that
// are queued in a stream. Further requests block.
const maxReplies = 128

type itemKind uint8

const (
	eventsItem itemKind = iota
	createdItem
	canceledItem
	progressItem
	coalescedItem // its events were merged into an earlier item
)

// outboxItem is a queued response.
type outboxItem struct {
	kind itemKind
	id   int64
	rev  int64
	w    *watcher // the watcher that gets the events, or that was created or canceled
	evs  *Events  // for an eventsItem; released after sending
	err  error    // for a createdItem: why the watcher was not created
	// coalescedItemCount is the number of later items whose events are sent with this one. nextCoalescedIndex
	// and lastCoalescedIndex are the indexes of the next and the last item in that chain, and coalescedBytes
	// is the chain's total size.
	coalesced, last, next int
	bytes                 int
}

// Stream holds one client's watchers and queued responses. The goroutine that reads the client's requests
// calls CreateWatcher, CancelWatcher and RequestProgress; the goroutine that writes responses calls Run.
type Stream struct {
	hub *Hub
	// watchersByID and nextWatchID are guarded by Hub.mu. Compacted watchers stay in the map until the client
	// cancels them.
	watchers map[int64]*watcher
	nextID   int64
	sent     atomic.Uint64
	// tailEvents and tailBytes are the combined size of the watchers' live event buffers. They are guarded by
	// Hub.mu.
	tailEvents, tailBytes int

	// mu guards the fields down to newlyUnsynced. It is held only briefly.
	mu sync.Mutex
	// outbox holds the responses to send, in order. Invariant: its events are within the hub's limits or
	// belong to a single batch.
	outbox                    []outboxItem
	outboxBytes, outboxEvents int
	// sending is true while Run is sending the items that it took from the outbox.
	sending bool
	// controlResponseCount is the number of responses without events in the outbox. outboxDrainedCh is closed
	// when the outbox is emptied; it is nil if nobody is waiting.
	replies int
	drained chan struct{}
	// newlyUnsynced holds the watchers that became unsynced since Run last drained the outbox. All their
	// earlier events have been sent or are in the outbox.
	newlyUnsynced []*watcher

	wake      chan struct{} // holds a token when there may be work
	done      chan struct{} // closed by Close
	closeOnce sync.Once

	// Run owns the fields below.
	spare         []outboxItem // the previous outbox, kept for reuse
	unsynced      []*watcher   // the watchers that replay, in round-robin order
	step          *replayStep  // its watchers are not in unsyncedWatchers
	coalesceRound uint64       // see coalesceEventItems
	// largeRevisionWaiters holds the unsynced watchers that wait for the large-revision slot; see
	// queueForLargeSlot. The slot is delivered on slotGranted, which is nil if no watcher is waiting.
	// slotWaiter tracks the goroutine that acquires it.
	parked      []*watcher
	slotGranted <-chan func()
	slotWaiter  sync.WaitGroup
}

// NewStream returns a stream without watchers. The caller must call Run or Close.
func (h *Hub) NewStream() *Stream {
	s := &Stream{
		hub:      h,
		watchers: make(map[int64]*watcher),
		wake:     make(chan struct{}, 1),
		done:     make(chan struct{}),
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.streams[s] = struct{}{}
	return s
}

// CreateWatcher adds a watcher. The create response, which carries the reason if the watcher is rejected, is
// sent before any of its events. CreateWatcher blocks while the client is not reading its responses. It
// returns an error only if ctx is canceled or the stream is closed.
func (s *Stream) Create(ctx context.Context, r Request) error {
	if err := s.waitForReplyCapacity(ctx); err != nil {
		return err
	}
	w := newWatcher(s, r)
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if !s.isOpen() {
		return ErrClosed
	}
	rev := max(h.rev, h.src.Rev())
	if err := s.assignID(w); err != nil {
		s.reply(outboxItem{kind: createdItem, id: InvalidID, rev: rev, err: err})
		return nil
	}
	if w.start == 0 {
		w.start = rev + 1
	}
	w.next = w.start
	s.watchers[w.id] = w
	h.stats.Watchers++
	s.reply(outboxItem{kind: createdItem, id: w.id, rev: rev, w: w})
	if w.start > h.rev {
		h.index.add(w)
		return nil
	}
	s.addUnsynced(w, w.start)
	return nil
}

func newWatcher(s *Stream, r Request) *watcher {
	w := &watcher{
		stream: s, id: r.ID, key: r.Key, end: r.End, start: r.StartRevision,
		noPut: r.NoPut, noDelete: r.NoDelete,
		prevKV: r.PrevKV, progress: r.Progress, fragment: r.Fragment,
	}
	if len(w.key) == 0 {
		w.key = []byte{0}
	}
	switch {
	case len(w.end) == 0:
		w.singleKey = true
	case len(w.end) == 1 && w.end[0] == 0:
		w.end = nil
	}
	return w
}

// assignID validates a new watcher and assigns its ID. The caller must hold Hub.mu.
func (s *Stream) assignID(w *watcher) error {
	if isEmptyRange(w.key, w.end) {
		return ErrEmptyRange
	}
	if w.id == AutoID {
		for s.watchers[s.nextID] != nil {
			s.nextID++
		}
		w.id = s.nextID
		s.nextID++
	} else if s.watchers[w.id] != nil {
		return ErrDuplicateID
	}
	return nil
}

// Reject responds to a create request that the caller found invalid.
func (s *Stream) Reject(ctx context.Context, reason error) error {
	if err := s.waitForReplyCapacity(ctx); err != nil {
		return err
	}
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if !s.isOpen() {
		return ErrClosed
	}
	s.reply(outboxItem{kind: createdItem, id: InvalidID, rev: max(h.rev, h.src.Rev()), err: reason})
	return nil
}

// Cancel cancels a watcher. None of its events are sent after the cancel response. As in etcd, there is a
// response for a watcher that was canceled by compaction, but none for an unknown ID.
func (s *Stream) Cancel(ctx context.Context, id int64) error {
	if err := s.waitForReplyCapacity(ctx); err != nil {
		return err
	}
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if !s.isOpen() {
		return ErrClosed
	}
	w := s.watchers[id]
	if w == nil {
		return nil
	}
	delete(s.watchers, id)
	h.stats.Watchers--
	h.removeWatcher(w)
	s.reply(outboxItem{kind: canceledItem, id: id, rev: max(h.rev, h.src.Rev()), w: w})
	return nil
}

// Drop removes a watcher without a response and discards its queued events. It may be called only from the
// send function passed to Run.
func (s *Stream) Drop(w *watcher) {
	w.dropped = true
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if s.watchers[w.id] == w {
		delete(s.watchers, w.id)
		h.stats.Watchers--
		h.removeWatcher(w)
	}
}

// removeWatcher stops event delivery to a watcher. The caller must hold h.mu.
func (h *Hub) removeWatcher(w *watcher) {
	switch w.state {
	case stateSynced:
		h.index.remove(w)
	case stateUnsynced:
		h.dropTail(w)
		h.stats.Unsynced--
	}
	w.state = stateCanceled
}

// RequestProgress requests a response with InvalidWatchID and a revision up to which all watchers of the
// stream have received their events. The response is sent once all watchers are synced. As in etcd, there is
// no response if the stream has no watchers, or has one that starts at a future revision.
func (s *Stream) RequestProgress(ctx context.Context) error {
	if err := s.waitForReplyCapacity(ctx); err != nil {
		return err
	}
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if !s.isOpen() {
		return ErrClosed
	}
	rev := max(h.rev, h.src.Rev())
	if len(s.watchers) == 0 {
		return nil
	}
	for _, w := range s.watchers {
		if w.start > rev+1 {
			return nil
		}
	}
	h.progressRequests[s] = rev
	h.maybeSendProgress(s, rev)
	return nil
}

// Close closes the stream and cancels all its watchers. It does not wait for Run to return.
func (s *Stream) Close() {
	s.closeOnce.Do(func() {
		close(s.done)
		h := s.hub
		h.mu.Lock()
		defer h.mu.Unlock()
		for _, w := range s.watchers {
			h.removeWatcher(w)
		}
		h.stats.Watchers -= len(s.watchers)
		clear(s.watchers)
		s.dropOutbox()
		delete(h.streams, s)
		delete(h.progressRequests, s)
		h.stats.Sent += s.sent.Load()
	})
}

// dropOutbox discards the queued responses.
func (s *Stream) dropOutbox() {
	s.mu.Lock()
	defer s.mu.Unlock()
	releaseAll(s.outbox)
	s.outbox, s.outboxBytes, s.outboxEvents = nil, 0, 0
}

// releaseAll releases the events of items.
func releaseAll(items []outboxItem) {
	for i := range items {
		if evs := items[i].evs; evs != nil {
			evs.memory.release()
		}
	}
}

// isOpen reports whether both the stream and its hub are still open. The caller must hold Hub.mu.
func (s *Stream) isOpen() bool {
	_, ok := s.hub.streams[s]
	return ok && !s.hub.closed
}

// waitForReplyCapacity blocks while maxQueuedControlResponses responses without events are queued.
func (s *Stream) waitForReplyCapacity(ctx context.Context) error {
	for {
		s.mu.Lock()
		if s.replies < maxReplies {
			s.mu.Unlock()
			return nil
		}
		if s.drained == nil {
			s.drained = make(chan struct{})
		}
		drained := s.drained
		s.mu.Unlock()
		select {
		case <-drained:
		case <-s.done:
			return ErrClosed
		case <-s.hub.done:
			return ErrClosed
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// offer adds a batch's events to the outbox. It returns false if the outbox is full, or if the global budget
// is exhausted and this stream has unsent events.
func (s *Stream) offer(w *watcher, evs *Events) bool {
	n, size := len(evs.List), evs.bytes
	o, full := &s.hub.opts, s.hub.isFull()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.outboxEvents > 0 && (s.outboxEvents+n > o.OutboxEvents || s.outboxBytes+size > o.OutboxBytes) {
		return false
	}
	if full && (s.outboxEvents > 0 || s.sending) {
		return false
	}
	evs.memory.retain()
	rev := evs.List[n-1].Kv.ModRevision
	s.outbox = append(s.outbox, outboxItem{kind: eventsItem, id: w.id, rev: rev, w: w, evs: evs})
	s.outboxEvents += n
	s.outboxBytes += size
	s.signal()
	return true
}

// pending returns the number of events in the outbox.
func (s *Stream) pending() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.outboxEvents
}

// reply adds a response without events to the outbox.
func (s *Stream) reply(it outboxItem) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.outbox = append(s.outbox, it)
	s.replies++
	s.signal()
}

// addUnsynced makes Run replay history for a watcher, starting at revision next. The caller must hold Hub.mu.
func (s *Stream) addUnsynced(w *watcher, next int64) {
	w.state, w.next = stateUnsynced, next
	w.unsyncedFromRev, w.unsyncedAtHubRev = next, s.hub.rev
	s.hub.stats.Unsynced++
	s.mu.Lock()
	defer s.mu.Unlock()
	s.newlyUnsynced = append(s.newlyUnsynced, w)
	s.signal()
}

func (s *Stream) signal() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// progressTick sends a progress notification to each watcher that requested them and has received no events
// since the last tick. Only Run calls it.
func (s *Stream) progressTick() {
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, w := range s.watchers {
		if !w.progress {
			continue
		}
		if !w.sentSinceTick && w.state == stateSynced && h.rev >= w.start-1 {
			s.reply(outboxItem{kind: progressItem, id: w.id, rev: h.rev})
		}
		w.sentSinceTick = false
	}
}
