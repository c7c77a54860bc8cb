package dispatch

import (
	"context"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/rpc/call"
)

// hasLeaderFor reports whether an RPC that requires a leader may be served.
func hasLeaderFor(m *call.Method, st raftgroup.Status) bool {
	if isKeepAlive(m) {
		return hasLeaderForRenewals(st)
	}
	return st.HasUsableLeader()
}

func hasLeaderForRenewals(st raftgroup.Status) bool {
	return st.LeaderID != 0 && !cannotRenewLeases(st)
}

// streamMonitors end the streams that should continue on another member.
type streamMonitors struct{ requireLeader, requireLeaderKeepAlive, redirectedKeepAlive leaderLossMonitor }

func newStreamMonitors(b Backend, leaderLossTimeout time.Duration) streamMonitors {
	noLeaderUnless := func(hasLeader func(raftgroup.Status) bool) leaderLossMonitor {
		isLost := func(st raftgroup.Status) bool { return !hasLeader(st) }
		return leaderLossMonitor{backend: b, isLost: isLost, timeout: leaderLossTimeout, cause: rpctypes.ErrGRPCNoLeader}
	}
	return streamMonitors{
		requireLeader:          noLeaderUnless(raftgroup.Status.HasUsableLeader),
		requireLeaderKeepAlive: noLeaderUnless(hasLeaderForRenewals),
		redirectedKeepAlive:    leaderLossMonitor{backend: b, isLost: cannotRenewLeases, timeout: minRedirectDelay, cause: errRedirect},
	}
}

// monitorFor returns the monitor of a stream, or nil. Open watches are not redirected, because a quiet one would resume
// from a revision that may have been compacted since.
func (m *streamMonitors) monitorFor(h *call.Metadata) *leaderLossMonitor {
	switch {
	case isRedirectedKeepAlive(h):
		return &m.redirectedKeepAlive
	case !h.RequiresLeader:
		return nil
	case isKeepAlive(h.Method):
		return &m.requireLeaderKeepAlive
	}
	return &m.requireLeader
}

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
