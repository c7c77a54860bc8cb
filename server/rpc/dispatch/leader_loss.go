package dispatch

import (
	"context"
	"sync"
	"time"

	"metastore.io/metastore/server/raft/raftgroup"
)

// leaderLossMonitor cancels its streams with cause whenever isLost has held for timeout. Its goroutine runs only while
// it has streams.
type leaderLossMonitor struct {
	backend Backend
	isLost  func(raftgroup.Status) bool
	timeout time.Duration
	cause   error

	mu               sync.Mutex
	cancelByStreamID map[uint64]context.CancelCauseFunc
	nextStreamID     uint64
	stopMonitoring   context.CancelFunc // stops the monitor's goroutine; nil if it is not running
}

// registerStream registers the function that cancels a stream when the leader is lost. Calling release
// unregisters it.
func (l *leaderLossMonitor) registerStream(cancel context.CancelCauseFunc) (release func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.cancelByStreamID == nil {
		l.cancelByStreamID = make(map[uint64]context.CancelCauseFunc)
	}
	id := l.nextStreamID
	l.nextStreamID++
	l.cancelByStreamID[id] = cancel
	if l.stopMonitoring == nil {
		ctx, stop := context.WithCancel(context.Background())
		l.stopMonitoring = stop
		go l.run(ctx)
	}
	return func() { l.unregisterStream(id) }
}

func (l *leaderLossMonitor) unregisterStream(id uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.cancelByStreamID, id)
	if len(l.cancelByStreamID) == 0 && l.stopMonitoring != nil {
		l.stopMonitoring()
		l.stopMonitoring = nil
	}
}

func (l *leaderLossMonitor) run(ctx context.Context) {
	var lost <-chan time.Time
	for {
		changed := l.backend.LeaderChanged()
		if !l.isLost(l.backend.Status()) {
			lost = nil
		} else if lost == nil {
			lost = time.After(l.timeout)
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-lost:
			lost = nil
			l.cancelAllStreams()
		}
	}
}

func (l *leaderLossMonitor) cancelAllStreams() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, cancel := range l.cancelByStreamID {
		cancel(l.cause)
	}
}
