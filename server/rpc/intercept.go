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
const currentTimeout = 7 * time.Second

// waitUntilCaughtUp blocks RPCs on a member that has just started. Until the member has heard from its peers,
// its state may lack writes that it acknowledged before the restart, including changes to users and
// permissions.
func (s *Server) untilCurrent(ctx context.Context) error {
	select {
	case <-s.b.BecomesCurrent():
		return nil
	case <-ctx.Done():
		if errors.Is(ctx.Err(), context.Canceled) {
			return rpcerr.ToGRPC(ctx.Err())
		}
		return rpctypes.ErrGRPCNoLeader
	}
}

// streamInterceptor routes a streaming RPC and applies the checks that unaryCall.admit applies to unary RPCs.
// A stream that requires a leader is canceled once the leader has been lost for Options.LeaderLossTimeout.
func (s *Server) stream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
	h := s.readHeader(ss.Context(), info.FullMethod, "stream")
	if h.routeErr != nil {
		return h.routeErr
	}
	if h.named {
		api, err := s.router.await(ss.Context(), h.keyspace)
		if err != nil {
			return err
		}
		if srv, err = api.service(info.FullMethod); err != nil {
			return err
		}
		if err := api.checkCaller(ss.Context(), false); err != nil {
			return err
		}
		s, ss = api.server, &limitedStream{ServerStream: ss, keyspace: api}
	}
	if s.b.Status().Learner && info.FullMethod != pb.Maintenance_Snapshot_FullMethodName {
		return rpctypes.ErrGRPCNotSupportedForLearner
	}
	if err := h.admit(s.b.Status().Leader); err != nil {
		return err
	}
	if !s.b.Current() && info.FullMethod != healthpb.Health_Watch_FullMethodName {
		if err := s.untilCurrent(ss.Context()); err != nil {
			return err
		}
	}
	if !h.needsLeader {
		return next(srv, ss)
	}
	ctx, cancel := context.WithCancelCause(ss.Context())
	defer cancel(nil)
	release := s.leader.watch(cancel)
	defer release()
	return next(srv, streamWithContext{ss, ctx})
}

type streamWithContext struct {
	grpc.ServerStream
	ctx context.Context
}

func (s streamWithContext) Context() context.Context { return s.ctx }

// leaderMonitor cancels the streams that require a leader once there has been no leader for timeout. Its
// goroutine runs only while such streams exist.
type leaderMonitor struct {
	b        Backend
	patience time.Duration

	mu      sync.Mutex
	streams map[uint64]context.CancelCauseFunc
	next    uint64
	stop    context.CancelFunc // stops the goroutine; nil if it is not running
}

// register adds a stream's cancel function, and release removes it.
func (l *leaderMonitor) watch(cancel context.CancelCauseFunc) (release func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.streams == nil {
		l.streams = make(map[uint64]context.CancelCauseFunc)
	}
	id := l.next
	l.next++
	l.streams[id] = cancel
	if l.stop == nil {
		ctx, stop := context.WithCancel(context.Background())
		l.stop = stop
		go l.run(ctx)
	}
	return func() { l.release(id) }
}

func (l *leaderMonitor) release(id uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.streams, id)
	if len(l.streams) == 0 && l.stop != nil {
		l.stop()
		l.stop = nil
	}
}

func (l *leaderMonitor) run(ctx context.Context) {
	timer := time.NewTimer(l.patience)
	defer timer.Stop()
	for {
		changed := l.b.LeaderChanged()
		var lost <-chan time.Time
		if l.b.Status().Leader == 0 {
			timer.Reset(l.patience)
			lost = timer.C
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-lost:
			l.cancelAll()
		}
	}
}

func (l *leaderMonitor) cancelAll() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, cancel := range l.streams {
		cancel(rpctypes.ErrGRPCNoLeader)
	}
}
