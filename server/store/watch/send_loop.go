package watch

import (
	"context"
	"runtime"
	"time"
)

const (
	// maxCoalescedResponseBytes limits the size of the events that are coalesced into one response.
	maxCoalescedResponseBytes = 256 << 10
	// maxReusableOutboxCapacity is the largest capacity at which a stream keeps its send queue's slice for reuse.
	maxReusableOutboxCapacity = 256
)

// Run sends the stream's responses in order until ctx is canceled, send fails, the hub is closed, or history
// cannot be read. It then closes the stream. Call it only once. send may block without affecting other
// streams.
func (s *Stream) Run(ctx context.Context, send func(Response) error) error {
	defer s.largeRevisionLockWG.Wait()
	defer s.waitAndDiscardReplayStep()
	defer s.Close()
	c := streamTimers{progressTimer: time.NewTimer(s.hub.opts.progressInterval())}
	defer c.progressTimer.Stop()
	for {
		items := s.drainOutbox()
		if err := s.sendOutboxItems(items, send); err != nil {
			return err
		}
		// Start reading history only after the drained responses have been sent. They include every event
		// that was queued for a watcher before it became unsynced, so its events stay in order.
		if s.runningReplayStep == nil {
			select {
			case releaseLock := <-s.largeRevisionLockGrantedCh:
				// Check for the large-revision lock first: once this stream holds it, other streams are
				// blocked until it is released.
				s.replayLargeRevision(ctx, releaseLock)
			default:
				if len(s.unsyncedWatchers) > 0 && !c.isReplayPaused {
					s.beginReplayStep(ctx, nil)
				}
			}
		}
		if err := s.waitForWork(ctx, &c, len(items) == 0, send); err != nil {
			return err
		}
	}
}

// streamTimers holds the timers of a stream's send loop, for progress notifications and for pauses between
// history reads.
type streamTimers struct {
	progressTimer *time.Timer
	// resumeReplayCh fires when a pause between history reads is over. It is nil before the first pause.
	resumeReplayCh <-chan time.Time
	isReplayPaused bool // true while history reads are paused
}

// pauseReplay delays the stream's next read of history by d.
func (c *streamTimers) pauseReplay(d time.Duration) {
	c.resumeReplayCh = time.After(d)
	c.isReplayPaused = true
}

// waitForWork handles the send loop's next event: a timer firing, a completed history read, newly queued
// responses, or acquiring the lock for loading a large revision. It blocks only if idle is true. It returns
// an error if the stream must terminate.
func (s *Stream) waitForWork(ctx context.Context, c *streamTimers, idle bool, send func(Response) error) error {
	wake := s.wakeCh
	lockGranted := s.largeRevisionLockGrantedCh
	if !idle {
		wake = alwaysReadyCh
	}
	var stepDone <-chan struct{}
	if s.runningReplayStep != nil {
		stepDone = s.runningReplayStep.doneCh
		lockGranted = nil
	}
	select {
	case <-s.hub.closedCh:
		return ErrClosed
	case <-s.closedCh:
		return ErrClosed
	case <-ctx.Done():
		return ctx.Err()
	case <-c.progressTimer.C:
		s.notifyIdleWatchers()
		c.progressTimer.Reset(s.hub.opts.progressInterval())
	case releaseLock := <-lockGranted:
		s.replayLargeRevision(ctx, releaseLock)
	case <-stepDone:
		return s.finishReplayStep(ctx, c, send)
	case <-c.resumeReplayCh:
		c.isReplayPaused = false
	case <-wake:
		// Yield to other goroutines before sending, so that more responses accumulate and can be sent
		// together.
		runtime.Gosched()
	}
	return nil
}

// alwaysReadyCh is a closed channel. A stream that has pending work selects on it instead of wakeCh, so that
// the select does not block.
var alwaysReadyCh = func() chan struct{} { c := make(chan struct{}); close(c); return c }()

// drainOutbox empties the stream's send queue and returns its responses. Under the same lock, it moves the
// watchers that have become unsynced since the last call to s.unsyncedWatchers.
func (s *Stream) drainOutbox() []outboxItem {
	if cap(s.spareOutbox) > maxReusableOutboxCapacity {
		s.spareOutbox = nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	items := s.outbox
	s.outbox = s.spareOutbox[:0]
	s.spareOutbox = items
	s.isSending = len(items) > 0
	s.outboxBytes = 0
	s.outboxEventCount = 0
	s.controlResponseCount = 0
	s.unsyncedWatchers = append(s.unsyncedWatchers, s.newlyUnsyncedWatchers...)
	clear(s.newlyUnsyncedWatchers)
	s.newlyUnsyncedWatchers = s.newlyUnsyncedWatchers[:0]
	if s.outboxDrainedCh != nil {
		close(s.outboxDrainedCh)
		s.outboxDrainedCh = nil
	}
	return items
}

// sendOutboxItems sends queued responses in order, and releases the memory accounted for their events.
func (s *Stream) sendOutboxItems(items []outboxItem, send func(Response) error) error {
	s.coalesceEventItems(items)
	for i := range items {
		if err := s.sendOutboxItem(items, i, send); err != nil {
			releaseQueuedEvents(items[i:])
			return err
		}
		releaseQueuedEvents(items[i : i+1])
		items[i] = outboxItem{}
	}
	return nil
}

// coalesceEventItems merges the queued event responses of each watcher into the first of them, so that a slow
// client gets fewer and larger responses. It never moves events past a create or cancel response or a
// progress notification, because those make guarantees about the events sent before them.
func (s *Stream) coalesceEventItems(items []outboxItem) {
	s.coalesceWindowID++
	for i := range items {
		it := &items[i]
		if it.kind != eventsResponseItem {
			s.coalesceWindowID++
			continue
		}
		if it.watcher.coalesceWindowID == s.coalesceWindowID {
			if head := &items[it.watcher.coalesceTargetIndex]; head.coalescedBytes+it.events.memoryUsageBytes <= maxCoalescedResponseBytes {
				items[head.lastCoalescedIndex].nextCoalescedIndex = i
				head.coalescedItemCount++
				head.lastCoalescedIndex = i
				head.rev = it.rev
				head.coalescedBytes += it.events.memoryUsageBytes
				it.kind = mergedResponseItem
				continue
			}
		}
		it.lastCoalescedIndex = i
		it.coalescedBytes = it.events.memoryUsageBytes
		it.watcher.coalesceWindowID = s.coalesceWindowID
		it.watcher.coalesceTargetIndex = i
	}
}

// coalescedEvents returns the events of a queued response, followed by those of the later responses that
// coalesceEventItems merged into it.
func (it *outboxItem) coalescedEvents(items []outboxItem) []*SharedEvents {
	parts := make([]*SharedEvents, 0, 1+it.coalescedItemCount)
	for {
		parts = append(parts, it.events)
		if it.nextCoalescedIndex == 0 {
			return parts
		}
		it = &items[it.nextCoalescedIndex]
	}
}

// sendOutboxItem converts the queued item items[at] to a Response and sends it.
func (s *Stream) sendOutboxItem(items []outboxItem, at int, send func(Response) error) error {
	it := &items[at]
	r := Response{WatchID: it.watchID, Revision: it.rev}
	switch it.kind {
	case eventsResponseItem:
		return s.sendEvents(it.watcher, it.rev, it.coalescedEvents(items), send)
	case mergedResponseItem:
		return nil
	case createResponseItem:
		r.Created = true
		r.Err = it.createErr
		r.Watcher = it.watcher
		r.Canceled = it.createErr != nil
	case cancelResponseItem:
		r.Canceled = true
		if it.watcher != nil { // it is nil if a compaction has already canceled the watcher
			it.watcher.isDropped = true // no events may follow the cancel response, even from a running history read
		}
	}
	return send(r)
}

func (s *Stream) sendEvents(w *watcher, rev int64, parts []*SharedEvents, send func(Response) error) error {
	if w.isDropped {
		return nil
	}
	w.sentEventsSinceProgressTick = true
	r := Response{WatchID: w.id, Watcher: w, Revision: rev, EventBatches: parts, AllowFragment: w.allowFragment}
	s.sentEventCount.Add(uint64(r.EventCount()))
	return send(r)
}
