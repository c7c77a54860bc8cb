package watch

import (
	"context"
	"sync"
	"time"
)

// largeRevisionLockTimeout limits how long a stream may hold the large-revision lock while it sends a very
// large revision to its client. Without the timeout, one client that stops reading would block every other
// stream that needs a large revision.
//
// The timeout does not cover reading the revision from disk, because concurrent reads would slow each other
// down and multiply the memory use.
const largeRevisionLockTimeout = 10 * time.Second

const (
	// minLargeRevisionBytes is the lower bound of largeRevisionThresholdBytes. It is high enough that an
	// ordinary transaction never counts as a large revision, which only one stream at a time may read.
	minLargeRevisionBytes = 256 << 10
	maxLargeRevisionBytes = 4 << 20
)

// largeRevisionThresholdBytes returns the size above which a revision is considered large. To limit memory
// use, only one stream at a time may read a large revision from history. share is the number of bytes that
// the calling stream may use for history reads.
func largeRevisionThresholdBytes(share int64) int {
	return int(min(max(share, minLargeRevisionBytes), maxLargeRevisionBytes))
}

// semaphore is a counting semaphore: a stream acquires it by sending to the channel, and releases it by
// receiving. Waiting streams acquire it in FIFO order.
type semaphore chan struct{}

// queueForLargeRevisionLock parks the watchers in group that need revision largeRev next, requests the
// large-revision lock for them, and returns the remaining watchers. The stream keeps serving its other
// watchers while it waits.
//
// The lock lets only one stream at a time hold a large revision in memory. Without it, a revision that
// deletes many keys would be loaded at once by every stream that watches those keys with prev_kv. Hubs take
// turns acquiring the lock, so a hub with many streams does not delay the others.
func (s *Stream) queueForLargeRevisionLock(ctx context.Context, group []*watcher, largeRev int64) (others []*watcher) {
	for _, w := range group {
		if w.nextRev <= largeRev {
			s.watchersAwaitingLargeRevision = append(s.watchersAwaitingLargeRevision, w)
		} else {
			others = append(others, w)
		}
	}
	if s.largeRevisionLockGrantedCh != nil {
		return others
	}
	granted := make(chan func())
	s.largeRevisionLockGrantedCh = granted
	s.largeRevisionLockWG.Go(func() { s.acquireLargeRevisionLock(ctx, granted) })
	return others
}

// acquireLargeRevisionLock acquires the lock that allows one stream at a time to load a large revision, and
// sends the unlock function to Run on granted. It runs on its own goroutine, so that Run can keep sending
// responses.
//
// If Run does not receive the function in time, because it is blocked on a slow client, the lock is released
// and granted is closed. Run then requests the lock again.
func (s *Stream) acquireLargeRevisionLock(ctx context.Context, granted chan<- func()) {
	release, err := s.acquireHubAndGlobalSems(ctx, s.hub.hubLargeRevisionSem, s.hub.sharedHubResources.largeRevisionSem)
	if err != nil {
		return
	}
	select {
	case granted <- release:
	case <-s.closedCh:
		release()
	case <-time.After(largeRevisionLockTimeout):
		release()
		close(granted)
	}
}

// replayLargeRevision reads history for the watchers that were waiting for the lock that allows one stream at
// a time to load a large revision. releaseLock releases that lock. It is nil if the stream lost the lock to a
// timeout, in which case the watchers request it again.
func (s *Stream) replayLargeRevision(ctx context.Context, releaseLock func()) {
	s.unsyncedWatchers = append(s.watchersAwaitingLargeRevision, s.unsyncedWatchers...)
	s.watchersAwaitingLargeRevision = nil
	s.largeRevisionLockGrantedCh = nil
	s.beginReplayStep(ctx, releaseLock)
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
