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

// redirectDelay precedes each errRedirect. The client retries 100 times, so if no member has a leader, a request still
// waits for one about as long as in etcd.
const redirectDelay = 50 * time.Millisecond

// redirectIfCutOff sends an RPC to another member if this one cannot serve it.
func (k *Keyspace) redirectIfCutOff(ctx context.Context, h *call.Metadata, request any, st *raftgroup.Status) error {
	if !st.IsCutOff || st.IsLearner || !mayRedirect(h, request, st) {
		return nil
	}
	if err := call.SuspendIfInline(ctx); err != nil {
		return err
	}
	if err := call.Sleep(ctx, redirectDelay); err != nil {
		return err
	}
	if *st = k.backend.Status(); st.IsCutOff {
		return errRedirect
	}
	return nil
}

func mayRedirect(h *call.Metadata, request any, st *raftgroup.Status) bool {
	if isRedirectedKeepAlive(h) {
		// The client requires a leader for all keep-alive streams. "no leader" ends the leases whose users have asked
		// for that too, so it must come no earlier than on a stream that had stayed open.
		return !st.IsLeaderless
	}
	return h.FollowsRedirects && !h.RequiresLeader && h.Method.Redirect.Matches(request)
}

func isRedirectedKeepAlive(h *call.Metadata) bool {
	return h.FollowsRedirects && h.Method.FullName == pb.Lease_LeaseKeepAlive_FullMethodName
}

// streamMonitors end the streams that should continue on another member.
type streamMonitors struct{ requireLeader, keepAlive, watch leaderLossMonitor }

func newStreamMonitors(b Backend, leaderLossTimeout time.Duration) streamMonitors {
	isLeaderless := func(s raftgroup.Status) bool { return s.LeaderID == 0 }
	isCutOff := func(s raftgroup.Status) bool { return s.IsCutOff }
	return streamMonitors{
		requireLeader: leaderLossMonitor{backend: b, isLost: isLeaderless, timeout: leaderLossTimeout, cause: rpctypes.ErrGRPCNoLeader},
		keepAlive:     leaderLossMonitor{backend: b, isLost: isCutOff, timeout: redirectDelay, cause: errRedirect},
		// Resuming a watch is not free, and a member without a leader can still replay its history.
		watch: leaderLossMonitor{backend: b, isLost: isCutOff, timeout: leaderLossTimeout, cause: errRedirect},
	}
}

// monitorFor returns the monitor of a stream, or nil. The client resumes only watches and keep-alives by itself.
func (m *streamMonitors) monitorFor(h *call.Metadata) *leaderLossMonitor {
	switch {
	case isRedirectedKeepAlive(h):
		return &m.keepAlive
	case h.RequiresLeader:
		return &m.requireLeader
	case h.FollowsRedirects && h.Method.FullName == pb.Watch_Watch_FullMethodName:
		return &m.watch
	}
	return nil
}
