package dispatch

import (
	"context"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// leaderLossMonitor cancels the streams that require a leader once there has been no leader for
// leaderLossTimeout. Its goroutine runs only while such streams exist.
type leaderLossMonitor struct {
	backend           Backend
	leaderLossTimeout time.Duration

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
	timer := time.NewTimer(l.leaderLossTimeout)
	defer timer.Stop()
	for {
		changed := l.backend.LeaderChanged()
		var lost <-chan time.Time
		if l.backend.Status().LeaderID == 0 {
			timer.Reset(l.leaderLossTimeout)
			lost = timer.C
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-lost:
			l.cancelAllStreams()
		}
	}
}

func (l *leaderLossMonitor) cancelAllStreams() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, cancel := range l.cancelByStreamID {
		cancel(rpctypes.ErrGRPCNoLeader)
	}
}
