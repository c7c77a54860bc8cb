package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/rpc/access"
	"metastore.io/metastore/server/rpc/intake"
	"metastore.io/metastore/server/store/copyspace"
	"metastore.io/metastore/server/store/etcdsnap"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/pace"
)

const (
	// A snapshot may be as large as maxSnapshotToQuotaRatio times the quota plus snapshotAllowanceBytes, because
	// etcd's file also contains free pages.
	maxSnapshotToQuotaRatio = 4
	snapshotAllowanceBytes  = 64 << 20
	// maxRowBytes limits a key with its value. It exceeds the largest request size that etcd recommends.
	maxRowBytes = 16 << 20
)

// errSnapshotRejected starts the errors about a snapshot that the replica cannot use.
var errSnapshotRejected = errors.New("cannot use the source's snapshot")

func rejectSnapshot(format string, args ...any) error {
	return refuse("%w: %w", errSnapshotRejected, fmt.Errorf(format, args...))
}

// load replaces the replica's data with a snapshot of the source. Nothing changes before the whole snapshot is
// stored and verified, also by check unless that is nil. If the leader fails after that, the next one needs a new
// snapshot.
func (s *session) load(ctx context.Context, check snapshotCheck) error {
	return s.withSnapshot(ctx, func(file *intake.Snapshot, need etcdsnap.ResourceRequirements, data etcdsnap.KeyspaceData) error {
		metadata, err := file.ValidateForRestore(state.ForcedPromotionRevisionBump)
		if err != nil {
			return rejectSnapshot("%w", err)
		}
		if check != nil {
			if err := check(ctx, file.File); err != nil {
				return err
			}
		}
		if err := s.checkSnapshotFits(need); err != nil {
			return err
		}
		if err := file.Admit(ctx, s.k.Keyspace().KV().RowBytes(), need.TotalRowBytes); err != nil {
			return cmp.Or(ctx.Err(), rejectSnapshot("%w", err))
		}
		began := time.Now()
		pacer := pace.NewForProposals(s.opts.DefaultServer.ActivityCounter)
		for from, to := int64(0), int64(0); to != math.MaxInt64; from = to {
			if to, err = s.k.Keyspace().KV().NextDiscardRev(from); err != nil {
				return err
			}
			if err := s.k.propose(ctx, state.NewReplicaDiscardCommand(s.id, from, to, metadata.Compaction.ScheduledRev)); err != nil {
				return fmt.Errorf("discard the replica's data: %w", err)
			}
		}
		if err := cmp.Or(s.proposeAuth(ctx, data), s.proposeLeases(ctx, data.Leases)); err != nil {
			return err
		}
		err = file.ExportRevisions(commandBytes, func(rows []mvcc.Row) error {
			if s.k.Keyspace().IsOutOfSpace() {
				return state.ErrNoSpace
			}
			var rowBytes int64
			for _, r := range rows {
				rowBytes += int64(len(r.Key) + len(r.Value))
			}
			propose := func() error { return s.k.propose(ctx, state.NewReplicaRowsCommand(s.id, rows)) }
			return cmp.Or(file.LoadRows(rowBytes, propose), pacer.Pause(ctx))
		})
		if err == nil {
			err = s.k.propose(ctx, state.NewReplicaFinishLoadCommand(s.id))
		}
		if errors.Is(err, state.ErrNoSpace) || errors.Is(err, state.ErrNoSpaceForKeyspaceCopy) ||
			errors.Is(err, state.ErrMalformedCommand) {
			return rejectSnapshot("%w", err)
		} else if err != nil {
			return fmt.Errorf("load the source's snapshot: %w", err)
		}
		s.log.Info("loaded a snapshot of the source", "revision", metadata.Revision, "bytes", need.TotalRowBytes,
			"took", time.Since(began).String())
		return nil
	})
}

func (s *session) checkSnapshotFits(need etcdsnap.ResourceRequirements) error {
	switch quota := s.quotaBytes(); {
	case quota >= 0 && need.TotalRowBytes >= quota:
		return rejectSnapshot("its %d bytes of keys and history exceed the quota of %d bytes; raise the quota, or compact the source",
			need.TotalRowBytes, quota)
	case need.RowCount > mvcc.MaxKeys:
		return rejectSnapshot("it has more than %d revisions", mvcc.MaxKeys)
	case s.k.tenant != nil && need.Revision > intake.MaxTenantRevision:
		return rejectSnapshot("its revision %d exceeds the maximum of %d", need.Revision, int64(intake.MaxTenantRevision))
	}
	return s.checkLeaseCount(need.LeaseCount)
}

func (s *session) checkLeaseCount(n int) error {
	if quota := s.quotaBytes(); quota >= 0 && int64(n)*access.MemoryBytesPerLease > quota {
		return refuse("the source's %d leases exceed the quota of %d bytes", n, quota)
	}
	return nil
}

// withSnapshot downloads and validates a snapshot of the source, and passes it to use.
func (s *session) withSnapshot(
	ctx context.Context, use func(*intake.Snapshot, etcdsnap.ResourceRequirements, etcdsnap.KeyspaceData) error,
) error {
	select {
	case s.snapshotSemaphore <- struct{}{}:
		defer func() { <-s.snapshotSemaphore }()
	case <-ctx.Done():
		return ctx.Err()
	}
	file, err := s.download(ctx)
	switch {
	case errors.As(err, new(intake.InvalidError)), errors.Is(err, intake.ErrBusy),
		errors.Is(err, state.ErrNoSpaceForKeyspaceCopy):
		return rejectSnapshot("%w", err)
	case err != nil:
		return fmt.Errorf("download a snapshot of the source: %w", err)
	}
	defer file.Close()
	need, err := file.MeasureRequirements(maxRevisionBytes)
	if err != nil {
		return rejectSnapshot("%w", err)
	}
	exceedsTenantLimit := s.k.tenant != nil && need.AuthMemoryBytes > access.MaxAuthStoreBytes
	if need.AuthMemoryBytes > maxRevisionBytes || exceedsTenantLimit {
		return rejectSnapshot("its users and roles need %d bytes or more, which exceeds the limit", need.AuthMemoryBytes)
	}
	data, err := file.ReadLeasesAndAuth()
	for _, u := range data.Users {
		err = cmp.Or(err, s.opts.DefaultServer.CheckPasswordHash(string(u.Name), u.Password))
	}
	if err != nil {
		return rejectSnapshot("%w", err)
	}
	return use(file, need, data)
}

func (s *session) download(ctx context.Context) (*intake.Snapshot, error) {
	streamCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	var stream pb.Maintenance_SnapshotClient
	next := func() (c intake.Chunk, err error) {
		if stream == nil { // opened here, so that the intake's idle timeout applies
			if stream, err = pb.NewMaintenanceClient(s.src).Snapshot(streamCtx, &pb.SnapshotRequest{}); err != nil {
				return c, err
			}
		}
		r, err := stream.Recv()
		return intake.Chunk{Data: r.GetBlob(), RemainingBytes: int64(min(r.GetRemainingBytes(), math.MaxInt64/2))}, err
	}
	return s.opts.Intake.Receive(ctx, intake.Request{
		Operation: loadOperation(s.k.replication()), Next: next, CheckSize: s.checkFileSize,
		HashCheck: etcdsnap.HashRequired, MaxRowBytes: maxRowBytes,
	})
}

func (s *session) checkFileSize(sizeBytes int64) error {
	if quota := s.quotaBytes(); quota >= 0 && (sizeBytes-snapshotAllowanceBytes)/maxSnapshotToQuotaRatio > quota {
		return rejectSnapshot("its %d bytes far exceed the quota of %d bytes; "+
			"raise the quota, or compact and defragment the source", sizeBytes, quota)
	}
	return nil
}

// loadOperation selects the space limits for a replica's next load.
func loadOperation(r *state.Replication) copyspace.Operation {
	switch {
	case r.Phase == state.PhaseFollowing || r.SyncedAtUnixMillis != 0:
		return copyspace.ReplicaResync
	case r.InheritsSource() || r.IsStandby():
		return copyspace.StandbyStart
	}
	return copyspace.ReplicaStart
}
