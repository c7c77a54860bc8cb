package dispatch

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/rpc/call"
)

// errRedirect is the only error after which etcd's Go client retries even a write, on its next endpoint
// (isSafeRetryMutableRPC in client/v3/retry.go). It must be returned only for a request that was not proposed. Closing
// the connection instead would also end serializable reads and backups, and reconnecting backs off for minutes.
var errRedirect = status.Error(codes.Unavailable, "there is no connection available")

// A delay precedes each errRedirect, because the client gives up after 100 attempts. If no member has a leader, these
// must last about as long as the request would wait in etcd: seven seconds, or until its deadline if the client
// repeats it after a timeout.
const (
	minRedirectDelay = 50 * time.Millisecond
	maxRedirectDelay = 2 * time.Second
	// redirectDeadlineDivisor makes 100 attempts use 97% of the time until the deadline.
	redirectDeadlineDivisor = 30
)

func redirectDelay(ctx context.Context, m *call.Method) time.Duration {
	if !m.Repeatable {
		return minRedirectDelay
	}
	deadline, ok := ctx.Deadline()
	if !ok {
		return maxRedirectDelay
	}
	return min(max(time.Until(deadline)/redirectDeadlineDivisor, minRedirectDelay), maxRedirectDelay)
}

// redirectIfCutOff sends an RPC to another member if this one cannot serve it.
func (k *Keyspace) redirectIfCutOff(ctx context.Context, h *call.Metadata, request any, st *raftgroup.Status) error {
	if !st.IsCutOff || st.IsLearner || !mayRedirect(h, request, st) {
		return nil
	}
	if err := call.SuspendIfInline(ctx); err != nil {
		return err
	}
	for end := time.Now().Add(redirectDelay(ctx, h.Method)); time.Now().Before(end); {
		if err := call.Sleep(ctx, min(minRedirectDelay, time.Until(end))); err != nil {
			return err
		}
		if *st = k.backend.Status(); !st.IsCutOff {
			return nil
		}
	}
	return errRedirect
}

func mayRedirect(h *call.Metadata, request any, st *raftgroup.Status) bool {
	if isRedirectedKeepAlive(h) {
		// The client requires a leader for all keep-alive streams. "no leader" ends the leases whose users have asked
		// for that too, so it must come no earlier than on a stream that had stayed open.
		return !st.IsLeaderless
	}
	// Any other client may fail, so it waits for as long as an election can take. etcd's gRPC proxy is one of them, but
	// passes the error on to clients that retry.
	hasWaitedEnough := h.AllowsRedirects && st.IsLeaderless
	isClientEligible := h.FollowsRedirects || hasWaitedEnough
	return isClientEligible && !h.RequiresLeader && h.Method.Redirect.Matches(request)
}

func isRedirectedKeepAlive(h *call.Metadata) bool {
	return h.FollowsRedirects && h.Method.FullName == pb.Lease_LeaseKeepAlive_FullMethodName
}

// streamMonitors end the streams that should continue on another member.
type streamMonitors struct{ requireLeader, keepAlive leaderLossMonitor }

func newStreamMonitors(b Backend, leaderLossTimeout time.Duration) streamMonitors {
	isLeaderless := func(s raftgroup.Status) bool { return s.LeaderID == 0 }
	isCutOff := func(s raftgroup.Status) bool { return s.IsCutOff }
	return streamMonitors{
		requireLeader: leaderLossMonitor{backend: b, isLost: isLeaderless, timeout: leaderLossTimeout, cause: rpctypes.ErrGRPCNoLeader},
		keepAlive:     leaderLossMonitor{backend: b, isLost: isCutOff, timeout: minRedirectDelay, cause: errRedirect},
	}
}

// monitorFor returns the monitor of a stream, or nil. Watches are not redirected, because a quiet one would resume
// from a revision that may have been compacted since.
func (m *streamMonitors) monitorFor(h *call.Metadata) *leaderLossMonitor {
	switch {
	case isRedirectedKeepAlive(h):
		return &m.keepAlive
	case h.RequiresLeader:
		return &m.requireLeader
	}
	return nil
}
