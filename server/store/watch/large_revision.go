package watch

import (
	"context"
	"sync"
	"time"
)

// largeRevisionSlotTimeout is how long a stream may take to send a large revision before the slot passes to the next
// stream. It protects against clients that do not read. The time to read the revision from disk is excluded:
// if other streams started in the meantime, all of them would be slow and would hold their partial results in
// memory.
const largeRevisionSlotTimeout = 10 * time.Second

const (
	// minLargeRevisionBytes is chosen so that the revision of an ordinary transaction never counts as large.
	minLargeRevisionBytes = 256 << 10
	maxLargeRevisionBytes = 4 << 20
)

// largeRevisionThresholdBytes returns the size above which a stream needs the large-revision slot to replay a
// revision. share is the memory that the stream may use, which shrinks as more streams replay.
func largeRevisionThresholdBytes(share int64) int {
	return int(min(max(share, minLargeRevisionBytes), maxLargeRevisionBytes))
}

// semaphore holds one token per stream that has acquired it. Streams acquire it in FIFO order.
type semaphore chan struct{}

// queueForLargeRevisionSlot parks the watchers whose next revision is large, and returns the others. Parked watchers
// wait until no other stream has a large revision in memory. This matters because a revision may delete many
// keys, and every stream that watches those keys with previous values must replay it. The slot rotates among
// hubs, so that a hub with many streams does not delay the others, and among the streams of each hub.
// Meanwhile, the stream keeps serving its other watchers.
func (s *Stream) queueForLargeRevisionSlot(ctx context.Context, group []*watcher, largeRev int64) (others []*watcher) {
	for _, w := range group {
		if w.nextRev <= largeRev {
			s.largeRevisionWaiters = append(s.largeRevisionWaiters, w)
		} else {
			others = append(others, w)
		}
	}
	if s.largeRevisionSlotCh != nil {
		return others
	}
	granted := make(chan func())
	s.largeRevisionSlotCh = granted
	s.slotAcquirerWG.Go(func() { s.acquireLargeRevisionSlot(ctx, granted) })
	return others
}

// acquireLargeRevisionSlot waits for the large-revision slot and sends Run the function that releases it. It runs on
// its own goroutine, so that the stream keeps its place in the queue while Run does other work. If Run is
// blocked on a client that does not read, the stream loses the slot: acquireLargeRevisionSlot closes granted, and Run
// requests the slot again later.
func (s *Stream) acquireLargeRevisionSlot(ctx context.Context, granted chan<- func()) {
	release, err := s.acquireHubAndGlobalSems(ctx, s.hub.hubLargeRevisionSem, s.hub.sharedHubResources.largeRevisionSem)
	if err != nil {
		return
	}
	select {
	case granted <- release:
	case <-s.closedCh:
		release()
	case <-time.After(largeRevisionSlotTimeout):
		release()
		close(granted)
	}
}

// replayLargeRevision starts a replay step for the parked watchers. releaseSlot is nil if the slot was lost.
func (s *Stream) replayLargeRevision(ctx context.Context, releaseSlot func()) {
	s.unsyncedWatchers = append(s.largeRevisionWaiters, s.unsyncedWatchers...)
	s.largeRevisionWaiters, s.largeRevisionSlotCh = nil, nil
	s.beginReplayStep(ctx, releaseSlot)
}

// acquireHubAndGlobalSems acquires the hub's semaphore and then the global one, so that a hub with many streams does not
// delay the others. It fails only if the stream has terminated.
func (s *Stream) acquireHubAndGlobalSems(ctx context.Context, perHub, global semaphore) (release func(), err error) {
	if err := s.acquireSemaphore(ctx, perHub); err != nil {
		return nil, err
	}
	if err := s.acquireSemaphore(ctx, global); err != nil {
		<-perHub
		return nil, err
	}
	return sync.OnceFunc(func() { <-global; <-perHub }), nil
}

func (s *Stream) acquireSemaphore(ctx context.Context, t semaphore) error {
	select {
	case t <- struct{}{}:
		return nil
	case <-s.hub.closedCh:
		return ErrClosed
	case <-s.closedCh:
		return ErrClosed
	case <-ctx.Done():
		return ctx.Err()
	}
}
