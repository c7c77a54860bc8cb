package watch

import (
	"context"
	"sync"
	"time"
)

// largeSlotTimeout is how long a stream may take to send a large revision before the slot passes to the next
// stream. It protects against clients that do not read. The time to read the revision from disk is excluded:
// if other streams started in the meantime, all of them would be slow and would hold their partial results in
// memory.
const largeSlotTimeout = 10 * time.Second

const (
	// minLargeRevisionBytes is chosen so that the revision of an ordinary transaction never counts as large.
	minLargeBytes = 256 << 10
	maxLargeBytes = 4 << 20
)

// largeRevisionBytes returns the size above which a stream needs the large-revision slot to replay a
// revision. share is the memory that the stream may use, which shrinks as more streams replay.
func largeRevisionBytes(share int64) int {
	return int(min(max(share, minLargeBytes), maxLargeBytes))
}

// semaphore holds one token per stream that has acquired it. Streams acquire it in FIFO order.
type semaphore chan struct{}

// queueForLargeSlot parks the watchers whose next revision is large, and returns the others. Parked watchers
// wait until no other stream has a large revision in memory. This matters because a revision may delete many
// keys, and every stream that watches those keys with previous values must replay it. The slot rotates among
// hubs, so that a hub with many streams does not delay the others, and among the streams of each hub.
// Meanwhile, the stream keeps serving its other watchers.
func (s *Stream) queueForLargeSlot(ctx context.Context, group []*watcher, largeRev int64) (others []*watcher) {
	for _, w := range group {
		if w.next <= largeRev {
			s.parked = append(s.parked, w)
		} else {
			others = append(others, w)
		}
	}
	if s.slotGranted != nil {
		return others
	}
	granted := make(chan func())
	s.slotGranted = granted
	s.slotWaiter.Go(func() { s.acquireLargeSlot(ctx, granted) })
	return others
}

// acquireLargeSlot waits for the large-revision slot and sends Run the function that releases it. It runs on
// its own goroutine, so that the stream keeps its place in the queue while Run does other work. If Run is
// blocked on a client that does not read, the stream loses the slot: acquireLargeSlot closes granted, and Run
// requests the slot again later.
func (s *Stream) acquireLargeSlot(ctx context.Context, granted chan<- func()) {
	release, err := s.acquireBoth(ctx, s.hub.largeSlot, s.hub.sharedLimits.largeSlot)
	if err != nil {
		return
	}
	select {
	case granted <- release:
	case <-s.done:
		release()
	case <-time.After(largeSlotTimeout):
		release()
		close(granted)
	}
}

// useLargeSlot starts a replay step for the parked watchers. releaseSlot is nil if the slot was lost.
func (s *Stream) useLargeSlot(ctx context.Context, releaseSlot func()) {
	s.unsynced = append(s.parked, s.unsynced...)
	s.parked, s.slotGranted = nil, nil
	s.beginStep(ctx, releaseSlot)
}

// acquireBoth acquires the hub's semaphore and then the global one, so that a hub with many streams does not
// delay the others. It fails only if the stream has terminated.
func (s *Stream) acquireBoth(ctx context.Context, perHub, global semaphore) (release func(), err error) {
	if err := s.acquire(ctx, perHub); err != nil {
		return nil, err
	}
	if err := s.acquire(ctx, global); err != nil {
		<-perHub
		return nil, err
	}
	return sync.OnceFunc(func() { <-global; <-perHub }), nil
}

func (s *Stream) acquire(ctx context.Context, t semaphore) error {
	select {
	case t <- struct{}{}:
		return nil
	case <-s.hub.done:
		return ErrClosed
	case <-s.done:
		return ErrClosed
	case <-ctx.Done():
		return ctx.Err()
	}
}
