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
const turnTime = 10 * time.Second

const (
	// minLargeBytes is larger than ordinary transactions.
	minLargeBytes = 256 << 10
	maxLargeBytes = 4 << 20
)

// largeRevisionBytes returns the size above which a stream needs the large-revision slot to replay a
// revision. share is the memory that the stream may use, which shrinks as more streams replay.
func largeBytes(share int64) int {
	return int(min(max(share, minLargeBytes), maxLargeBytes))
}

// semaphore holds one token per stream that has acquired it. Streams acquire it in FIFO order.
type semaphore chan struct{}

// queueForLargeSlot parks the watchers whose next revision is large, and returns the others. Parked watchers
// wait until no other stream has a large revision in memory. This matters because a revision may delete many
// keys, and every stream that watches those keys with previous values must replay it. The slot rotates among
// hubs, so that a hub with many streams does not delay the others, and among the streams of each hub.
// Meanwhile, the stream keeps serving its other watchers.
func (s *Stream) awaitTurn(ctx context.Context, group []*watcher, large int64) (others []*watcher) {
	for _, w := range group {
		if w.next <= large {
			s.aside = append(s.aside, w)
		} else {
			others = append(others, w)
		}
	}
	if s.turn != nil {
		return others
	}
	turn := make(chan func())
	s.turn = turn
	s.asking.Go(func() { s.offerTurn(ctx, turn) })
	return others
}

// acquireLargeSlot waits for the large-revision slot and sends Run the function that releases it. It runs on
// its own goroutine, so that the stream keeps its place in the queue while Run does other work. If Run is
// blocked on a client that does not read, the stream loses the slot: acquireLargeSlot closes granted, and Run
// requests the slot again later.
func (s *Stream) offerTurn(ctx context.Context, turn chan<- func()) {
	end, err := s.enterBoth(ctx, s.hub.turn, s.hub.load.turn)
	if err != nil {
		return
	}
	select {
	case turn <- end:
	case <-s.done:
		end()
	case <-time.After(turnTime):
		end()
		close(turn)
	}
}

// useLargeSlot starts a replay step for the parked watchers. releaseSlot is nil if the slot was lost.
func (s *Stream) takeTurn(ctx context.Context, endTurn func()) {
	s.lagging = append(s.aside, s.lagging...)
	s.aside, s.turn = nil, nil
	s.beginStep(ctx, endTurn)
}

// acquireBoth acquires the hub's semaphore and then the global one, so that a hub with many streams does not
// delay the others. It fails only if the stream has terminated.
func (s *Stream) enterBoth(ctx context.Context, own, all semaphore) (end func(), err error) {
	if err := s.enter(ctx, own); err != nil {
		return nil, err
	}
	if err := s.enter(ctx, all); err != nil {
		<-own
		return nil, err
	}
	return sync.OnceFunc(func() { <-all; <-own }), nil
}

func (s *Stream) enter(ctx context.Context, t semaphore) error {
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
