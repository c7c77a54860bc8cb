package watch

import (
	"context"
	"sync"
	"time"
)

// largeRevisionSlotTimeout is how long a stream may take to send a very large revision to its client. Only
// one stream at a time may hold such a revision in memory (it holds the "large-revision slot"), so without a
// timeout, a client that does not read would block all others. The time to read the revision from disk is not
// counted: if other streams started reading in the meantime, all of them would be slow and would hold their
// partial results in memory.
const largeRevisionSlotTimeout = 10 * time.Second

const (
	// minLargeRevisionBytes is the lowest threshold above which a revision is too large for several streams
	// to replay concurrently. It is chosen so that the revision of an ordinary transaction is always below
	// it.
	minLargeRevisionBytes = 256 << 10
	maxLargeRevisionBytes = 4 << 20
)

// largeRevisionThresholdBytes returns the size above which a revision counts as large, which means that only
// one stream at a time may read it from history. share is the memory that the calling stream may use, which
// shrinks as more streams read history.
func largeRevisionThresholdBytes(share int64) int {
	return int(min(max(share, minLargeRevisionBytes), maxLargeRevisionBytes))
}

// semaphore is a counting semaphore: a stream acquires it by sending to the channel, and releases it by
// receiving. Waiting streams acquire it in FIFO order.
type semaphore chan struct{}

// queueForLargeRevisionSlot sets aside the watchers in group that next need the large revision largeRev, and
// returns the others. Those watchers wait until the stream gets the large-revision slot, a semaphore that
// lets only one stream at a time hold a large revision in memory. The limit is needed because a revision may
// delete many keys, and every stream that watches those keys with previous values must read it. The slot
// rotates among hubs, so that a hub with many streams does not delay the others, and among the streams of
// each hub. Meanwhile, the stream keeps serving its other watchers.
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

// acquireLargeRevisionSlot waits until this stream is the only one allowed to load a large revision, and then
// passes Run, through granted, the function that releases this slot. It runs on its own goroutine, so that
// the stream keeps its place in the queue while Run does other work. If Run is blocked on a client that does
// not read, acquireLargeRevisionSlot releases the slot after a timeout and closes granted, and Run requests
// the slot again later.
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

// replayLargeRevision resumes reading history for the watchers that were waiting for their turn to load a
// large revision. releaseSlot ends that turn. It is nil if the turn has timed out, in which case the watchers
// queue again.
func (s *Stream) replayLargeRevision(ctx context.Context, releaseSlot func()) {
	s.unsyncedWatchers = append(s.largeRevisionWaiters, s.unsyncedWatchers...)
	s.largeRevisionWaiters, s.largeRevisionSlotCh = nil, nil
	s.beginReplayStep(ctx, releaseSlot)
}

// acquireHubAndGlobalSems acquires the hub's semaphore and then the global one, so that a hub with many
// streams does not delay the others. It fails only if the stream has terminated.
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
