package watch

import (
	"context"
	"runtime"
	"time"

	"metastore.io/metastore/server/sys/pace"
)

const (
	// maxCoalescedBytes limits the size of the events that are coalesced into one response.
	maxCoalescedBytes = 256 << 10
	// maxReusedOutboxItems is the largest outbox capacity that is kept for reuse.
	maxReusedOutboxItems = 256
)

// Run sends the stream's responses in order until ctx is canceled, send fails, the hub is closed, or history
// cannot be read. It then closes the stream. Call it only once. send may block without affecting other
// streams. pacer, if not nil, throttles the replay of watchers that are far behind.
func (s *Stream) Run(ctx context.Context, pacer *pace.Pacer, send func(Response) error) error {
	defer s.slotWaiter.Wait()
	defer s.abandonStep()
	defer s.Close()
	c := streamTimers{progress: time.NewTimer(s.hub.opts.progressInterval()), pacer: pacer}
	defer c.progress.Stop()
	for {
		items := s.drainOutbox()
		if err := s.deliverAll(items, send); err != nil {
			return err
		}
		// All events that the unsynced watchers received while they were synced have now been sent, because
		// drainOutbox returned them together with the watchers.
		if s.step == nil {
			select {
			case releaseSlot := <-s.slotGranted: // has priority, because other streams are waiting for the slot
				s.useLargeSlot(ctx, releaseSlot)
			default:
				if len(s.unsynced) > 0 && !c.paused {
					s.beginStep(ctx, nil)
				}
			}
		}
		if err := s.wait(ctx, &c, len(items) == 0, send); err != nil {
			return err
		}
	}
}

// streamTimers holds a stream's timers.
type streamTimers struct {
	progress *time.Timer
	pacer    *pace.Pacer
	// resumeReplay fires when a replay pause is over. It is nil before the first pause.
	resumeReplay <-chan time.Time
	paused       bool // the replay is waiting for resumeReplay
}

// pause delays the next replay step by d.
func (c *streamTimers) pause(d time.Duration) { c.resumeReplay, c.paused = time.After(d), true }

// wait handles one timer, slot grant or completed step, and returns an error if the stream must terminate. If
// the stream is idle, it blocks until there is work.
func (s *Stream) wait(ctx context.Context, c *streamTimers, idle bool, send func(Response) error) error {
	wake, slotGranted := s.wake, s.slotGranted
	if !idle {
		wake = alwaysReady
	}
	var stepDone <-chan struct{}
	if s.step != nil {
		stepDone, slotGranted = s.step.done, nil
	}
	select {
	case <-s.hub.done:
		return ErrClosed
	case <-s.done:
		return ErrClosed
	case <-ctx.Done():
		return ctx.Err()
	case <-c.progress.C:
		s.progressTick()
		c.progress.Reset(s.hub.opts.progressInterval())
	case releaseSlot := <-slotGranted:
		s.useLargeSlot(ctx, releaseSlot)
	case <-stepDone:
		return s.finishStep(ctx, c, send)
	case <-c.resumeReplay:
		c.paused = false
	case <-wake:
		// Yield first, so that more responses accumulate and can be sent together.
		runtime.Gosched()
	}
	return nil
}

// alwaysReady is a closed channel. A stream that has pending work selects on it instead of wakeCh.
var alwaysReady = func() chan struct{} { c := make(chan struct{}); close(c); return c }()

// drainOutbox removes and returns the responses in the outbox, and takes over the newly unsynced watchers.
func (s *Stream) drainOutbox() []outboxItem {
	if cap(s.spare) > maxReusedOutboxItems {
		s.spare = nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	items := s.outbox
	s.outbox, s.spare = s.spare[:0], items
	s.sending = len(items) > 0
	s.outboxBytes, s.outboxEvents, s.replies = 0, 0, 0
	s.unsynced = append(s.unsynced, s.newlyUnsynced...)
	clear(s.newlyUnsynced)
	s.newlyUnsynced = s.newlyUnsynced[:0]
	if s.drained != nil {
		close(s.drained)
		s.drained = nil
	}
	return items
}

// deliverAll sends items and releases their events.
func (s *Stream) deliverAll(items []outboxItem, send func(Response) error) error {
	s.coalesce(items)
	for i := range items {
		if err := s.deliver(items, i, send); err != nil {
			releaseAll(items[i:])
			return err
		}
		releaseAll(items[i : i+1])
		items[i] = outboxItem{}
	}
	return nil
}

// coalesce merges the event items of each watcher into its first item, so that a slow client gets fewer and
// larger responses. It never moves events past a create or cancel response or a progress notification,
// because those make guarantees about the events sent before them.
func (s *Stream) coalesce(items []outboxItem) {
	s.coalesceRound++
	for i := range items {
		it := &items[i]
		if it.kind != eventsItem {
			s.coalesceRound++
			continue
		}
		if it.w.coalesceRound == s.coalesceRound {
			if head := &items[it.w.coalesceInto]; head.bytes+it.evs.bytes <= maxCoalescedBytes {
				items[head.last].next = i
				head.coalesced, head.last, head.rev = head.coalesced+1, i, it.rev
				head.bytes += it.evs.bytes
				it.kind = coalescedItem
				continue
			}
		}
		it.last, it.bytes = i, it.evs.bytes
		it.w.coalesceRound, it.w.coalesceInto = s.coalesceRound, i
	}
}

// parts returns the events of an item and of the items that were coalesced into it.
func (it *outboxItem) parts(items []outboxItem) []*Events {
	parts := make([]*Events, 0, 1+it.coalesced)
	for {
		parts = append(parts, it.evs)
		if it.next == 0 {
			return parts
		}
		it = &items[it.next]
	}
}

// deliver sends items[at].
func (s *Stream) deliver(items []outboxItem, at int, send func(Response) error) error {
	it := &items[at]
	r := Response{WatchID: it.id, Revision: it.rev}
	switch it.kind {
	case eventsItem:
		return s.sendEvents(it.w, it.rev, it.parts(items), send)
	case coalescedItem:
		return nil
	case createdItem:
		r.Created, r.Err, r.Watcher = true, it.err, it.w
		r.Canceled = it.err != nil
	case canceledItem:
		r.Canceled = true
		it.w.dropped = true // a replay step may still be reading its events
	}
	return send(r)
}

func (s *Stream) sendEvents(w *watcher, rev int64, parts []*Events, send func(Response) error) error {
	if w.dropped {
		return nil
	}
	w.sentSinceTick = true
	r := Response{WatchID: w.id, Watcher: w, Revision: rev, Parts: parts, Fragment: w.fragment}
	s.sent.Add(uint64(r.Count()))
	return send(r)
}
