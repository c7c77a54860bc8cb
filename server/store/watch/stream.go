package watch

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

const (
	// AutoID asks for an ID chosen by the stream.
	AutoID = 0
	// InvalidID is the watch ID of responses that belong to no watcher.
	InvalidID = -1
)

// Reasons why a watcher is not created, with the same texts as in etcd.
var (
	ErrEmptyRange  = errors.New("mvcc: watcher range is empty")
	ErrDuplicateID = errors.New("mvcc: duplicate watch ID provided on the WatchStream")
)

// Response is one message to the client.
type Response struct {
	WatchID int64
	// Watcher is set if the response creates a watcher or has events for it.
	Watcher *watcher
	// Revision: the watcher has all events up to it after this response. With
	// InvalidID, that holds for all watchers of the stream.
	Revision int64
	// Parts has the events, in order. No revision is split between parts.
	Parts             []*Events
	Created, Canceled bool
	// CompactRevision is set when the watcher ended because its next revision
	// is compacted.
	CompactRevision int64
	// Err is why a watcher was not created.
	Err error
	// Fragment: the client allows this response to be split.
	Fragment bool
}

// Events returns the events of all parts. Other watchers share them, so do not change
// them.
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

// Count is how many events there are.
func (r Response) Count() int {
	n := 0
	for _, p := range r.Parts {
		n += len(p.List)
	}
	return n
}

// Request describes a watcher, in etcd's terms.
type Request struct {
	ID int64 // AutoID, or chosen by the client
	// An empty Key means the lowest key. An empty End means the single key Key, and {0}
	// means no end.
	Key, End []byte
	// StartRevision is the first revision to send; 0: the next one.
	StartRevision              int64
	NoPut, NoDelete            bool
	PrevKV, Progress, Fragment bool
}

// maxReplies is how many replies to requests may wait in a stream. Further requests
// then wait.
const maxReplies = 128

type itemKind uint8

const (
	eventsItem itemKind = iota
	createdItem
	canceledItem
	progressItem
	joinedItem // its events are sent with an earlier item
)

// item is a response that waits to be sent.
type item struct {
	kind itemKind
	id   int64
	rev  int64
	w    *watcher // of an eventsItem, or one that was created or canceled
	evs  *Events  // of an eventsItem; released once they are sent
	err  error    // of a createdItem: why the watcher was not created
	// joined counts the later items whose events are sent with this one. last is the
	// last of them, and next the next one after this item. bytes is the size of all.
	joined, last, next int
	bytes              int
}

// Stream has the watchers of one client and the responses to it. The goroutine that
// reads the client's requests calls Create, Cancel and RequestProgress. The one that
// writes calls Run.
type Stream struct {
	hub *Hub
	// watchers by ID and nextID are guarded by Hub.mu. Compacted ones stay
	// until the client cancels them.
	watchers map[int64]*watcher
	nextID   int64
	sent     atomic.Uint64
	// tailEvents and tailBytes are the size of all tails of the watchers, guarded by Hub.mu.
	tailEvents, tailBytes int

	// mu guards the fields up to newLagging. It is held only for a few instructions.
	mu sync.Mutex
	// outbox has the responses to send, in order. Invariant: its events stay within the
	// hub's limits, or belong to a single run.
	outbox                    []item
	outboxBytes, outboxEvents int
	// sending: Run has not sent all that it took from the outbox.
	sending bool
	// replies counts the responses without events in the outbox. room is closed when
	// there is room for more; nil: nobody waits.
	replies int
	room    chan struct{}
	// newLagging has watchers that lag since Run last looked. All their earlier events
	// were sent or are in the outbox.
	newLagging []*watcher

	wake      chan struct{} // has a token when there may be work
	done      chan struct{} // closed by Close
	closeOnce sync.Once

	// Run owns the fields below.
	spare     []item     // the last outbox, empty, for reuse
	lagging   []*watcher // the watchers that replay, in turn
	step      *step      // the running step; its watchers are not in lagging
	joinRound uint64     // see join
	// aside has the lagging watchers that wait for a turn, see awaitTurn. The turn comes through
	// the channel turn; nil: none wait. asking waits for the goroutine that offers it.
	aside  []*watcher
	turn   <-chan func()
	asking sync.WaitGroup
}

// NewStream returns a stream without watchers. The caller has to call Run or Close.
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

// Create adds a watcher. The response to that, with a reason if there is no watcher, is
// sent before any of its events. Create waits while the client does not read its
// responses. It returns an error only if ctx or the stream ends.
func (s *Stream) Create(ctx context.Context, r Request) error {
	if err := s.awaitRoom(ctx); err != nil {
		return err
	}
	w := newWatcher(s, r)
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if !s.open() {
		return ErrClosed
	}
	rev := max(h.rev, h.src.Rev())
	if err := s.admit(w); err != nil {
		s.reply(item{kind: createdItem, id: InvalidID, rev: rev, err: err})
		return nil
	}
	if w.start == 0 {
		w.start = rev + 1
	}
	w.next = w.start
	s.watchers[w.id] = w
	h.stats.Watchers++
	s.reply(item{kind: createdItem, id: w.id, rev: rev, w: w})
	if w.start > h.rev {
		h.live.add(w)
		return nil
	}
	s.addLagging(w, w.start)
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
		w.single = true
	case len(w.end) == 1 && w.end[0] == 0:
		w.end = nil
	}
	return w
}

// admit gives a new watcher its ID. The caller holds Hub.mu.
func (s *Stream) admit(w *watcher) error {
	if emptyRange(w.key, w.end) {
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

// Refuse answers a create request that the caller found invalid.
func (s *Stream) Refuse(ctx context.Context, reason error) error {
	if err := s.awaitRoom(ctx); err != nil {
		return err
	}
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if !s.open() {
		return ErrClosed
	}
	s.reply(item{kind: createdItem, id: InvalidID, rev: max(h.rev, h.src.Rev()), err: reason})
	return nil
}

// Cancel ends a watcher. No events of it are sent after the response. As in etcd, there
// is a response for a watcher that compaction has ended, but none for an unknown ID.
func (s *Stream) Cancel(ctx context.Context, id int64) error {
	if err := s.awaitRoom(ctx); err != nil {
		return err
	}
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if !s.open() {
		return ErrClosed
	}
	w := s.watchers[id]
	if w == nil {
		return nil
	}
	delete(s.watchers, id)
	h.stats.Watchers--
	h.end(w)
	s.reply(item{kind: canceledItem, id: id, rev: max(h.rev, h.src.Rev()), w: w})
	return nil
}

// End ends a watcher without a response. Events that still wait for it are not sent. Only the function
// that Run calls may call it.
func (s *Stream) End(w *watcher) {
	w.dropped = true
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if s.watchers[w.id] == w {
		delete(s.watchers, w.id)
		h.stats.Watchers--
		h.end(w)
	}
}

// end ends a watcher. The caller holds h.mu.
func (h *Hub) end(w *watcher) {
	switch w.state {
	case live:
		h.live.remove(w)
	case lagging:
		h.dropTail(w)
		h.stats.Lagging--
	}
	w.state = gone
}

// RequestProgress asks for a response with InvalidID. The response names a revision up to
// which all watchers of the stream have their events. It is sent once none of them lags. As in
// etcd, there is no response if the stream has no watchers, or one that waits for a future
// revision.
func (s *Stream) RequestProgress(ctx context.Context) error {
	if err := s.awaitRoom(ctx); err != nil {
		return err
	}
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if !s.open() {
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
	h.answerProgress(s, rev)
	return nil
}

// Close ends the stream and all its watchers. It does not wait for Run.
func (s *Stream) Close() {
	s.closeOnce.Do(func() {
		close(s.done)
		h := s.hub
		h.mu.Lock()
		defer h.mu.Unlock()
		for _, w := range s.watchers {
			h.end(w)
		}
		h.stats.Watchers -= len(s.watchers)
		clear(s.watchers)
		s.dropOutbox()
		delete(h.streams, s)
		delete(h.progressRequests, s)
		h.stats.Sent += s.sent.Load()
	})
}

// dropOutbox drops the responses that will not be sent.
func (s *Stream) dropOutbox() {
	s.mu.Lock()
	defer s.mu.Unlock()
	releaseAll(s.outbox)
	s.outbox, s.outboxBytes, s.outboxEvents = nil, 0, 0
}

// releaseAll releases the events of items.
func releaseAll(items []item) {
	for i := range items {
		if evs := items[i].evs; evs != nil {
			evs.memory.release()
		}
	}
}

// open tells whether neither the stream nor the hub was closed. The caller holds
// Hub.mu.
func (s *Stream) open() bool {
	_, ok := s.hub.streams[s]
	return ok && !s.hub.closed
}

// awaitRoom waits while maxReplies replies wait to be sent.
func (s *Stream) awaitRoom(ctx context.Context) error {
	for {
		s.mu.Lock()
		if s.replies < maxReplies {
			s.mu.Unlock()
			return nil
		}
		if s.room == nil {
			s.room = make(chan struct{})
		}
		room := s.room
		s.mu.Unlock()
		select {
		case <-room:
		case <-s.done:
			return ErrClosed
		case <-s.hub.done:
			return ErrClosed
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// offer puts events of a run into the outbox. It returns false if the outbox is full,
// or if all outboxes together are and this stream has unsent events.
func (s *Stream) offer(w *watcher, evs *Events) bool {
	n, size := len(evs.List), evs.bytes
	o, full := &s.hub.o, s.hub.isFull()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.outboxEvents > 0 && (s.outboxEvents+n > o.OutboxEvents || s.outboxBytes+size > o.OutboxBytes) {
		return false
	}
	if full && (s.outboxEvents > 0 || s.sending) {
		return false
	}
	evs.memory.hold()
	rev := evs.List[n-1].Kv.ModRevision
	s.outbox = append(s.outbox, item{kind: eventsItem, id: w.id, rev: rev, w: w, evs: evs})
	s.outboxEvents += n
	s.outboxBytes += size
	s.signal()
	return true
}

// pending returns how many events wait in the outbox.
func (s *Stream) pending() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.outboxEvents
}

// reply puts a response without events into the outbox.
func (s *Stream) reply(it item) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.outbox = append(s.outbox, it)
	s.replies++
	s.signal()
}

// addLagging makes Run replay history for a watcher from next on. The caller holds Hub.mu.
func (s *Stream) addLagging(w *watcher, next int64) {
	w.state, w.next = lagging, next
	w.lagFrom, w.lagHubRev = next, s.hub.rev
	s.hub.stats.Lagging++
	s.mu.Lock()
	defer s.mu.Unlock()
	s.newLagging = append(s.newLagging, w)
	s.signal()
}

func (s *Stream) signal() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// progressTick notifies watchers of their progress, if they want that and got no events
// since the last tick. Run calls it.
func (s *Stream) progressTick() {
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, w := range s.watchers {
		if !w.progress {
			continue
		}
		if !w.busy && w.state == live && h.rev >= w.start-1 {
			s.reply(item{kind: progressItem, id: w.id, rev: h.rev})
		}
		w.busy = false
	}
}
