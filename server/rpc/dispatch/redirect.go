package dispatch

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/rpc/call"
	"metastore.io/metastore/server/rpc/grpcserver"
	"metastore.io/metastore/server/rpc/policy"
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
	// streamDeadlineDivisor is the same for a stream, which may get only two attempts.
	streamDeadlineDivisor = 3
)

func redirectDelay(ctx context.Context, m *call.Method) time.Duration {
	divisor := time.Duration(redirectDeadlineDivisor)
	if isRefusable(m) {
		divisor = streamDeadlineDivisor
	} else if !m.Repeatable {
		return minRedirectDelay
	}
	deadline, ok := ctx.Deadline()
	if !ok {
		return maxRedirectDelay
	}
	return min(max(time.Until(deadline)/divisor, minRedirectDelay), maxRedirectDelay)
}

// isRefusable reports whether a method is redirected by refusing its stream. etcd's Go client retries no such stream
// after an error, but gRPC repeats one that is refused, once.
func isRefusable(m *call.Method) bool { return m.IsStream && !m.IsBidirectional }

// redirectOnFault sends an RPC to another member if this one cannot serve it. request is nil for a stream that has not
// received its request. st is updated if the RPC has waited.
func (k *Keyspace) redirectOnFault(ctx context.Context, h *call.Metadata, request any, st *raftgroup.Status) error {
	if !k.shouldRedirect(h, request, st) {
		return nil
	}
	if err := call.SuspendIfInline(ctx); err != nil {
		return err
	}
	for end := time.Now().Add(redirectDelay(ctx, h.Method)); time.Now().Before(end); {
		if err := call.Sleep(ctx, min(minRedirectDelay, time.Until(end))); err != nil {
			return err
		}
		if *st = k.backend.Status(); !k.shouldRedirect(h, request, st) {
			return nil
		}
	}
	if h.FollowsRedirects && isRefusable(h.Method) {
		grpcserver.RefuseStream(ctx)
	}
	return errRedirect
}

func (k *Keyspace) shouldRedirect(h *call.Metadata, request any, st *raftgroup.Status) bool {
	if !st.ServingState.IsFault() || st.IsLearner {
		return false
	}
	m := h.Method
	servesNoData := !k.backend.IsCaughtUp()
	if isRedirectedKeepAlive(h) {
		// The client requires a leader for all keep-alive streams. "no leader" ends the leases whose users have asked
		// for that too, so it must come no earlier than on a stream that had stayed open.
		return (cannotRenewLeases(*st) || servesNoData) && !st.IsLeaderless
	}
	// The client would reopen a watch forever, and so never learn that the member has no usable leader.
	if h.RequiresLeader && (st.LeaderID == 0 || m.IsBidirectional) {
		return false
	}
	if servesNoData && m.Data != policy.NoData && h.FollowsRedirects {
		return true
	}
	// Any other client may fail, so it waits for as long as an election can take. etcd's gRPC proxy is one of them, but
	// passes the error on to clients that retry.
	hasWaitedEnough := h.AllowsRedirects && st.IsLeaderless
	isClientEligible := h.FollowsRedirects || hasWaitedEnough
	return isClientEligible && request != nil && m.Redirect.Matches(request)
}

// cannotRenewLeases is true of only one fault, because a member needs neither its disk nor its state to forward a
// renewal. A client that knows no other member would lose its leases if it were turned away.
func cannotRenewLeases(st raftgroup.Status) bool { return st.ServingState == raftgroup.CutOff }

func isKeepAlive(m *call.Method) bool { return m.FullName == pb.Lease_LeaseKeepAlive_FullMethodName }

func isRedirectedKeepAlive(h *call.Metadata) bool { return h.FollowsRedirects && isKeepAlive(h.Method) }
