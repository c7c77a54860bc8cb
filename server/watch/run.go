package watch

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"time"

	"metastore.io/metastore/server/mvcc"
	"metastore.io/metastore/server/pace"
	"metastore.io/metastore/server/state"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

const (
	// joinRevisions is how many revisions apart watchers may be to replay history
	// together.
	joinRevisions = 1024
	// joinedBytes limits the events that are joined into a single response.
	joinedBytes = 256 << 10
	// keepItems is the largest outbox that is reused.
	keepItems = 256
	// farRevisions is how far behind a watcher must be for its replay to be slowed down
	// in favor of requests. Others catch up as fast as they can.
	farRevisions = 10_000
)

// Run sends the stream's responses, in order, until ctx ends, send fails, the hub is closed,
// or history cannot be read. Then it closes the stream. Call it once. send may block; other
// streams do not wait for it. pacer slows down the replay for watchers that are far behind;
// nil: no slowdown.
func (s *Stream) Run(ctx context.Context, pacer *pace.Pacer, send func(Response) error) error {
	defer s.asking.Wait()
	defer s.Close()
	c := clock{progress: time.NewTimer(s.hub.o.progressInterval()), pacer: pacer}
	defer c.progress.Stop()
	for {
		items := s.take()
		if err := s.deliverAll(items, send); err != nil {
			return err
		}
		// The events that these watchers got while they were live have been sent: take
		// returned them together with the watchers.
		if len(s.lagging) > 0 && !c.paused {
			if err := s.replay(ctx, &c, nil, send); err != nil {
				return err
			}
		}
		idle := len(items) == 0 && (len(s.lagging) == 0 || c.paused || s.hub.Held())
		endTurn, err := s.wait(ctx, &c, idle)
		if err != nil {
			return err
		}
		if endTurn != nil {
			err := s.replay(ctx, &c, endTurn, send)
			endTurn()
			if err != nil {
				return err
			}
		}
	}
}

// clock has the timers of a stream.
type clock struct {
	progress *time.Timer
	pacer    *pace.Pacer
	// replay ends a pause of the replay; nil: there was none yet.
	replay <-chan time.Time
	paused bool // the replay waits for that
}

// pauseReplay pauses the replay after a step that has taken some time.
func (c *clock) pauseReplay(step time.Duration) {
	if d := c.pacer.After(step); d > 0 {
		c.replay, c.paused = time.After(d), true
	}
}

// wait returns an error if the stream has to end, and handles timers. If the stream is
// idle, it waits until there is work. endTurn is set if it is the stream's turn to replay a large
// revision.
func (s *Stream) wait(ctx context.Context, c *clock, idle bool) (endTurn func(), err error) {
	select {
	case endTurn = <-s.turn: // before all else, since others wait for it
		s.takeTurn()
		return endTurn, nil
	default:
	}
	wake := s.wake
	if !idle {
		wake = workToDo
	}
	select {
	case <-s.hub.done:
		return nil, ErrClosed
	case <-s.done:
		return nil, ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-c.progress.C:
		s.progressTick()
		c.progress.Reset(s.hub.o.progressInterval())
	case endTurn = <-s.turn:
		s.takeTurn()
	case <-c.replay:
		c.paused = false
	case <-wake:
		// Let others run first, so that there is more to send at once.
		runtime.Gosched()
	}
	return endTurn, nil
}

// workToDo is always ready. A stream that has work uses it in place of wake.
var workToDo = func() chan struct{} { c := make(chan struct{}); close(c); return c }()

// take removes and returns the responses in the outbox, and takes over the watchers
// that began to lag.
func (s *Stream) take() []item {
	if cap(s.spare) > keepItems {
		s.spare = nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	items := s.outbox
	s.outbox, s.spare = s.spare[:0], items
	s.sending = len(items) > 0
	s.outboxBytes, s.outboxEvents, s.replies = 0, 0, 0
	s.lagging = append(s.lagging, s.newLagging...)
	clear(s.newLagging)
	s.newLagging = s.newLagging[:0]
	if s.room != nil {
		close(s.room)
		s.room = nil
	}
	return items
}

// deliverAll sends items, and releases their events.
func (s *Stream) deliverAll(items []item, send func(Response) error) error {
	s.join(items)
	for i := range items {
		if err := s.deliver(items, i, send); err != nil {
			releaseAll(items[i:])
			return err
		}
		releaseAll(items[i : i+1])
		items[i] = item{}
	}
	return nil
}

// join merges the items with events for the same watcher into the first of them, so
// that a client that is behind gets fewer and larger responses. It does not move events
// past a reply or a progress notification, since those tell what was sent before them.
func (s *Stream) join(items []item) {
	s.joinRound++
	for i := range items {
		it := &items[i]
		if it.kind != eventsItem {
			s.joinRound++
			continue
		}
		if it.w.joinRound == s.joinRound {
			if head := &items[it.w.joinInto]; head.bytes+it.evs.bytes <= joinedBytes {
				items[head.last].next = i
				head.joined, head.last, head.rev = head.joined+1, i, it.rev
				head.bytes += it.evs.bytes
				it.kind = joinedItem
				continue
			}
		}
		it.last, it.bytes = i, it.evs.bytes
		it.w.joinRound, it.w.joinInto = s.joinRound, i
	}
}

// parts returns the events of an item and of the items that were joined to it.
func (it *item) parts(items []item) []*Events {
	parts := make([]*Events, 0, 1+it.joined)
	for {
		parts = append(parts, it.evs)
		if it.next == 0 {
			return parts
		}
		it = &items[it.next]
	}
}

// deliver sends the item at a position.
func (s *Stream) deliver(items []item, at int, send func(Response) error) error {
	it := &items[at]
	r := Response{WatchID: it.id, Revision: it.rev}
	switch it.kind {
	case eventsItem:
		return s.sendEvents(it.w, it.rev, it.parts(items), send)
	case joinedItem:
		return nil
	case createdItem:
		r.Created, r.Err, r.Watcher = true, it.err, it.w
		r.Canceled = it.err != nil
	case canceledItem:
		r.Canceled = true
	}
	return send(r)
}

func (s *Stream) sendEvents(w *watcher, rev int64, parts []*Events, send func(Response) error) error {
	if w.dropped {
		return nil
	}
	w.busy = true
	r := Response{WatchID: w.id, Watcher: w, Revision: rev, Parts: parts, Fragment: w.fragment}
	s.sent.Add(uint64(r.Count()))
	return send(r)
}

// replay sends a step of history to some of the lagging watchers. Watchers that need a large
// revision wait for a turn, unless the stream has it: then endTurn ends it.
func (s *Stream) replay(ctx context.Context, c *clock, endTurn func(), send func(Response) error) error {
	begin := time.Now()
	group, src, to := s.nextGroup()
	if len(group) == 0 {
		return nil
	}
	defer func() { s.lagging = append(s.lagging, group...) }()
	from := group[0].next
	for _, w := range group {
		from = min(from, w.next)
	}
	h := s.hub
	defer h.replaying.Add(-1)
	share := max(h.o.ReplaysBytes/h.replaying.Add(1), minReplayBytes)
	step, large := int(min(share, int64(h.o.ReplayBytes))), largeBytes(share)
	if endTurn != nil {
		large = mvcc.AnySize
	}
	next, err := s.read(src, group, from, to, step, large)
	if endTurn != nil {
		defer time.AfterFunc(turnTime, endTurn).Stop()
	}
	replaced := !h.has(src) // then it may have lacked rows
	if err != nil || replaced {
		for _, w := range group {
			w.replayed = nil
		}
	}
	switch {
	case replaced:
		return nil
	case errors.Is(err, mvcc.ErrDeleting):
		c.replay, c.paused = time.After(state.DeletePause), true
		return nil
	case errors.Is(err, mvcc.ErrLargeRevision):
		for _, w := range group { // nothing before it is wanted
			w.next = max(w.next, next)
		}
		group = s.awaitTurn(ctx, group, next)
		return nil
	case err != nil:
		return s.replayFailed(group, src, from, err, send)
	}
	for _, w := range group {
		evs := w.replayed
		w.replayed = nil
		w.next = max(w.next, next)
		if len(evs) == 0 {
			continue
		}
		if err := s.sendEvents(w, next-1, []*Events{{List: evs}}, send); err != nil {
			return err
		}
	}
	if to-next > farRevisions {
		c.pauseReplay(time.Since(begin))
	}
	return nil
}

// nextGroup first makes all watchers live that have caught up with the published events. It holds
// the lock of Publish, so that such a watcher has replayed all earlier events and gets all later
// ones. Then nextGroup removes the next lagging watcher from the queue, with others that are
// about as far behind. Watchers of a single key, such as locks, are not grouped with watchers of
// a range, because those may have to wait for a turn.
func (s *Stream) nextGroup() (group []*watcher, src Source, to int64) {
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.held {
		return nil, nil, 0
	}
	rest := s.lagging[:0]
	for _, w := range s.lagging {
		switch {
		case w.state != lagging:
		case w.next > h.rev:
			w.state = live
			h.stats.Lagging--
			h.live.add(w)
		case len(group) == 0 || w.single == group[0].single && w.next >= group[0].next && w.next <= group[0].next+joinRevisions:
			group = append(group, w)
		default:
			rest = append(rest, w)
		}
	}
	clear(s.lagging[len(rest):])
	s.lagging = rest
	if rev, ok := h.progressRequests[s]; ok {
		h.answerProgress(s, rev)
	}
	return group, h.src, h.rev
}

// read collects the events between two revisions for some watchers, up to
// about maxBytes, and returns the next revision to read, as Source.History does. It does
// not change the watchers' next.
func (s *Stream) read(src Source, list []*watcher, from, to int64, maxBytes, largeBytes int) (int64, error) {
	x := newIndex()
	ranges := make([]mvcc.KeyRange, len(list))
	for i, w := range list {
		x.add(w)
		ranges[i] = w.keyRange()
	}
	wanted := mvcc.Wanted{Keys: mvcc.NewKeySet(ranges...), Prev: x.wantsPrev()}
	next, err := src.History(from, to, maxBytes, largeBytes, wanted, func(rev int64, evs []*mvccpb.Event) error {
		r := run{withPrevs: evs}
		for i, ev := range evs {
			x.match(ev.Kv.Key, func(g *group) {
				for w := range g.watchers {
					if rev >= w.next && !w.filtered(ev) {
						w.replayed = append(w.replayed, r.allFor(w)[i])
					}
				}
			})
		}
		return nil
	})
	if err != nil {
		return next, err
	}
	if next <= from {
		return 0, fmt.Errorf("watch: history from revision %d did not advance", from)
	}
	return next, nil
}

// replayFailed ends the watchers whose next revision is compacted. It returns other errors.
func (s *Stream) replayFailed(group []*watcher, src Source, from int64, err error, send func(Response) error) error {
	h := s.hub
	h.mu.Lock()
	if !errors.Is(err, mvcc.ErrCompacted) {
		h.mu.Unlock()
		return fmt.Errorf("replay events from revision %d: %w", from, err)
	}
	var ended []*watcher
	for _, w := range group {
		if w.next == from && w.state == lagging {
			w.state = compacted
			h.stats.Lagging--
			ended = append(ended, w)
		}
	}
	compact, rev := src.CompactRev(), h.rev
	h.mu.Unlock()
	for _, w := range ended {
		if w.dropped {
			continue
		}
		if err := send(Response{WatchID: w.id, Revision: rev, Canceled: true, CompactRevision: compact}); err != nil {
			return err
		}
	}
	return nil
}
