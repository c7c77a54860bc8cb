package service

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/rpc/authz"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/etcdsnap"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
)

const (
	// snapshotIdleTimeout is how long a client may stop reading its snapshot. A backup uploads the snapshot
	// while receiving it, and may retry the upload of one part for 14 minutes.
	snapshotIdleTimeout = 15 * time.Minute
	// retainedSpaceCheckInterval is how often the server checks whether a snapshot that is being sent keeps too
	// much compacted data from being reclaimed.
	retainedSpaceCheckInterval = 100 * time.Millisecond
)

// errSnapshotEngineClosed is returned if the storage engine is closed while a snapshot is being sent.
var errSnapshotEngineClosed = status.Error(codes.Unavailable,
	"snapshot canceled: the member is stopping, or has replaced its data with a Raft snapshot; retry")

// Snapshot streams the state of this member as an etcd database file.
func (s *maintenanceServer) Snapshot(_ *pb.SnapshotRequest, stream grpc.ServerStreamingServer[pb.SnapshotResponse]) error {
	ctx := authz.WithIdentityCache(stream.Context())
	if err := s.authorizer.AuthorizeAdmin(ctx); err != nil { // fills the identity cache while the token is valid
		return err
	}
	version := s.storageVersion()
	return s.SendSnapshot(ctx, s.limits.SnapshotSemaphore(ctx), func() error {
		return s.authorizer.AuthorizeAdmin(ctx)
	}, func(chunk []byte, remaining int64) error {
		return stream.Send(&pb.SnapshotResponse{RemainingBytes: uint64(remaining), Blob: chunk, Version: version})
	})
}

// SendSnapshot streams a consistent snapshot of the keyspace through send. It first waits for the semaphore
// in the slots parameter, which limits concurrent snapshots. Permissions may change during that wait, so it
// then calls recheck to authorize the caller again.
func (s *Keyspace) SendSnapshot(
	ctx context.Context, slots chan struct{}, recheck func() error, send func(chunk []byte, remaining int64) error,
) error {
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
	case <-ctx.Done():
		return rpcerr.FromContext(ctx)
	}
	if err := recheck(); err != nil {
		return err
	}
	defer func(begin time.Time) { s.member.RequestMetrics.SnapshotDuration.Observe(time.Since(begin).Seconds()) }(time.Now())
	err := s.readKeyspace(ctx, func(k *state.Keyspace) error {
		return k.RetryWhileDeletePending(ctx, func() error { return s.sendSnapshotOf(ctx, k, send) })
	})
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return rpcerr.FromContext(ctx)
	case errors.Is(err, engine.ErrClosed):
		return errSnapshotEngineClosed
	}
	return rpcerr.ToGRPC(err)
}

// sendSnapshotOf streams a snapshot of k. Once it has started, a deletion of the keyspace does not affect it.
func (s *Keyspace) sendSnapshotOf(ctx context.Context, k *state.Keyspace, send func([]byte, int64) error) error {
	if k.IsFirstLoad() { // checked first, because the load may finish after the view is taken
		return state.ErrFirstLoad
	}
	view, err := k.Snapshot()
	if err != nil {
		return notFoundIfDeleted(k, err)
	}
	defer func() { _ = view.Close() }() // the view is read-only, so a failed Close loses nothing
	if k.IsDeleted() {
		return state.ErrKeyspaceNotFound
	}
	if view.IsLoading {
		return mvcc.ErrRetired
	}
	return s.streamSnapshotWithLimits(ctx, func(ctx context.Context, progress func()) error {
		snapshot, err := etcdsnap.NewStreamer(ctx, view)
		if err != nil {
			return err
		}
		s.member.Logger.Info("sending snapshot to client", "bytes", snapshot.SizeBytes())
		setSnapshotHeader(ctx, snapshot.Metadata())
		return snapshot.Stream(ctx, func(chunk []byte, remaining int64) error {
			if err := ctx.Err(); err != nil {
				return err
			}
			progress()
			return send(chunk, remaining)
		})
	})
}

// streamSnapshotWithLimits calls stream to send a snapshot. It returns early if the client stops reading, or if the
// snapshot keeps too much compacted data from being reclaimed. stream must call progress before each send;
// the first call starts the idle timeout.
//
// A blocked send is interrupted only when the gRPC handler returns. stream therefore runs on its own
// goroutine, which continues after an early return until its send fails.
func (s *Keyspace) streamSnapshotWithLimits(ctx context.Context, stream func(ctx context.Context, progress func()) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	limit := newSnapshotRetainedSpaceLimit(s.member.QuotaBytes, s.member.EngineSize())
	idle := time.NewTimer(snapshotIdleTimeout)
	idle.Stop()
	defer idle.Stop()
	done := make(chan error, 1)
	go func() { done <- stream(ctx, func() { idle.Reset(snapshotIdleTimeout) }) }()
	tick := time.NewTicker(retainedSpaceCheckInterval)
	defer tick.Stop()
	for {
		select {
		case err := <-done:
			return err
		case <-idle.C:
			return status.Errorf(codes.DeadlineExceeded, "snapshot canceled: the client has not read any data for %v", snapshotIdleTimeout)
		case <-tick.C:
			if err := limit.checkRetainedSpace(s.member.EngineSize()); err != nil {
				s.member.Logger.Warn("canceled snapshot stream to client", "error", err)
				return err
			}
		}
	}
}

// headerSnapshotInfo is the gRPC header that describes a snapshot before it is sent: its revision, its
// compaction revision, and the index and term of its last Raft entry. A backup can thus upload the snapshot
// directly. With etcd, it must first save the snapshot to disk to read these values.
const headerSnapshotInfo = "metastore-snapshot"

func setSnapshotHeader(ctx context.Context, c etcdsnap.SnapshotMetadata) {
	// The error is ignored, because SetHeader fails only if the RPC has ended or is not a gRPC call.
	_ = grpc.SetHeader(ctx, metadata.Pairs(headerSnapshotInfo, fmt.Sprint(c.Revision, c.Compaction.ScheduledRev, c.RaftIndex, c.RaftTerm)))
}
