package watch

import (
	"context"
	"sync"
	"time"
)

// turnTime is how long a stream may take to send a large revision before the next stream begins
// with one. It is for clients that do not read. The time to read the revision from disk does not
// count: if others began meanwhile, all of them would be slow, and hold what they have read.
const turnTime = 10 * time.Second

const (
	// minLargeBytes is larger than ordinary transactions.
	minLargeBytes = 256 << 10
	maxLargeBytes = 4 << 20
)

// largeBytes is the size beyond which a stream replays a revision only in turn. share is the
// memory that the stream may use; it shrinks as more streams replay.
func largeBytes(share int64) int {
	return int(min(max(share, minLargeBytes), maxLargeBytes))
}

// semaphore holds a token for each stream that has entered. Streams enter in the order of their arrival.
type semaphore chan struct{}

// awaitTurn sets aside the watchers that need a large revision next, and returns the others. The
// watchers set aside wait until no other stream has a large revision in memory. A large revision
// may delete many keys, and then all streams that watch these keys with previous values have to
// replay it. Hubs take turns, so a hub with many streams does not delay the others. The streams
// of a hub take turns as well. Meanwhile the stream serves its other watchers.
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

// offerTurn waits for the turn and passes it to Run, as the function that ends it. It runs on a
// goroutine of its own, so that the stream keeps its place in the queue while Run does other work.
// If Run waits for a client that does not read, the stream loses the turn: offerTurn closes turn,
// and Run later asks for a new turn.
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

// takeTurn begins a step for the watchers that were set aside. endTurn is nil if the turn was lost.
func (s *Stream) takeTurn(ctx context.Context, endTurn func()) {
	s.lagging = append(s.aside, s.lagging...)
	s.aside, s.turn = nil, nil
	s.beginStep(ctx, endTurn)
}

// enterBoth enters the semaphore of the stream's hub, and then the one that all hubs share. So a hub
// with many streams does not delay the others. It fails only if the stream has ended.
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
