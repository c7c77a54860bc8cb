package rpc

import (
	"context"
	"errors"
	"sync"
	"time"

	"metastore.io/metastore/server/rpc/rpcerr"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
)

// catchUpTimeout is how long an RPC waits for a restarted member to catch up. It matches how long etcd waits
// for a leader.
const catchUpTimeout = 7 * time.Second

// waitUntilCaughtUp blocks RPCs on a member that has just started. Until the member has heard from its peers,
// its state may lack writes that it acknowledged before the restart, including changes to users and
// permissions.
func (s *Server) waitUntilCaughtUp(ctx context.Context) error {
	select {
	case <-s.backend.CaughtUp():
		return nil
	case <-ctx.Done():
		if errors.Is(ctx.Err(), context.Canceled) {
			return rpcerr.ToGRPC(ctx.Err())
		}
		return rpctypes.ErrGRPCNoLeader
	}
}

// streamInterceptor routes a streaming RPC and applies the checks that unaryCall.checkAdmission applies to
// unary RPCs. A stream that requires a leader is canceled once the leader has been lost for
// Options.LeaderLossTimeout.
func (s *Server) streamInterceptor(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
	h := s.parseCallMetadata(ss.Context(), info.FullMethod, "stream")
	if h.routeErr != nil {
		return h.routeErr
	}
	if h.unknownHostCaller != nil {
		if err := s.keyspaceRouter.admitUnknownHostCaller(h.unknownHostCaller, nil); err != nil {
			return err
		}
	}
	if h.isTenantKeyspace {
		api, err := s.keyspaceRouter.resolveTenant(ss.Context(), h.keyspaceName)
		if err != nil {
			return err
		}
		if srv, err = api.serviceForStreamMethod(info.FullMethod); err != nil {
			return err
		}
		if err := api.checkClientCert(ss.Context(), false); err != nil {
			return err
		}
		stream := &tenantStream{ServerStream: ss, tenant: api}
		if h.hasKeyspaceHeader {
			stream.adminCtx = withIdentityCache(ss.Context())
		}
		s, ss = api.server, stream
	}
	if s.backend.Status().IsLearner && info.FullMethod != pb.Maintenance_Snapshot_FullMethodName {
		return rpctypes.ErrGRPCNotSupportedForLearner
	}
	if err := h.recordAndValidateRequest(s.backend.Status().LeaderID); err != nil {
		return err
	}
	if !s.backend.IsCaughtUp() && info.FullMethod != healthpb.Health_Watch_FullMethodName {
		if err := s.waitUntilCaughtUp(ss.Context()); err != nil {
			return err
		}
	}
	if !h.requiresLeader {
		return next(srv, ss)
	}
	ctx, cancel := context.WithCancelCause(ss.Context())
	defer cancel(nil)
	release := s.leaderLossMonitor.registerStream(cancel)
	defer release()
	return next(srv, streamWithContext{ss, ctx})
}

type streamWithContext struct {
	grpc.ServerStream
	ctx context.Context
}

func (s streamWithContext) Context() context.Context { return s.ctx }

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
