package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/rpc/access"
	"metastore.io/metastore/server/rpc/admin"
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
// stored and verified. If the leader fails after that, the next one needs a new snapshot.
func (s *session) load(ctx context.Context) error {
	return s.withSnapshot(ctx, func(file *etcdsnap.File, need etcdsnap.ResourceRequirements, data etcdsnap.KeyspaceData) error {
		metadata, err := file.ValidateForRestore(state.ForcedPromotionRevisionBump)
		if err != nil {
			return rejectSnapshot("%w", err)
		}
		if err := s.checkSnapshotFits(need); err != nil {
			return err
		}
		began, pacer := time.Now(), pace.NewForProposals(s.opts.DefaultServer.ActivityCounter)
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
			return cmp.Or(s.k.propose(ctx, state.NewReplicaRowsCommand(s.id, rows)), pacer.Pause(ctx))
		})
		if err == nil {
			err = s.k.propose(ctx, state.NewReplicaFinishLoadCommand(s.id))
		}
		if errors.Is(err, state.ErrNoSpace) || errors.Is(err, state.ErrMalformedCommand) {
			return rejectSnapshot("%w", err)
		} else if err != nil {
			return fmt.Errorf("load the source's snapshot: %w", err)
		}
		s.log.Info("loaded a snapshot of the source", "revision", metadata.Revision, "bytes", need.TotalRowBytes, "took", time.Since(began).String())
		return nil
	})
}

func (s *session) checkSnapshotFits(need etcdsnap.ResourceRequirements) error {
	others := max(s.opts.Backend.Keyspace().Size().UsedBytes-s.k.Keyspace().KV().RowBytes(), 0)
	switch quota := s.quotaBytes(); {
	case quota >= 0 && need.TotalRowBytes >= quota:
		return rejectSnapshot("its %d bytes of keys and history exceed the quota of %d bytes; raise the quota, or compact the source", need.TotalRowBytes, quota)
	case s.opts.QuotaBytes >= 0 && others+need.TotalRowBytes >= s.opts.QuotaBytes:
		return rejectSnapshot("its %d bytes of keys and history exceed the members' quota, of which %d of %d bytes are in use", need.TotalRowBytes, others, s.opts.QuotaBytes)
	case need.RowCount > mvcc.MaxKeys:
		return rejectSnapshot("it has more than %d revisions", mvcc.MaxKeys)
	case s.k.tenant != nil && need.Revision > admin.MaxTenantRevision:
		return rejectSnapshot("its revision %d exceeds the maximum of %d", need.Revision, int64(admin.MaxTenantRevision))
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
func (s *session) withSnapshot(ctx context.Context, use func(*etcdsnap.File, etcdsnap.ResourceRequirements, etcdsnap.KeyspaceData) error) error {
	select {
	case s.snapshotSemaphore <- struct{}{}:
		defer func() { <-s.snapshotSemaphore }()
	case <-ctx.Done():
		return ctx.Err()
	}
	f, err := s.opts.CreateSnapshotFile()
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(f.Name()) }() // if this fails, the member removes the file at its next start
	if err := errors.Join(s.download(ctx, f), f.Close()); err != nil {
		return fmt.Errorf("download a snapshot of the source: %w", err)
	}
	pacer := pace.New()
	file, err := etcdsnap.OpenUntrusted(f.Name(), etcdsnap.HashRequired, maxRowBytes, func() error { return pacer.Pause(ctx) })
	if err != nil {
		return rejectSnapshot("%w", errors.Unwrap(err))
	}
	defer func() { _ = file.Close() }() // the file was only read
	need, err := file.MeasureRequirements(maxRevisionBytes)
	if err != nil {
		return rejectSnapshot("%w", err)
	}
	if need.AuthMemoryBytes > maxRevisionBytes || s.k.tenant != nil && need.AuthMemoryBytes > access.MaxAuthStoreBytes {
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

func (s *session) download(ctx context.Context, to io.Writer) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stalled := time.AfterFunc(stallTimeout, cancel)
	defer stalled.Stop()
	stream, err := pb.NewMaintenanceClient(s.src).Snapshot(ctx, &pb.SnapshotRequest{})
	var received int64
	for err == nil {
		var r *pb.SnapshotResponse
		if r, err = stream.Recv(); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			break
		}
		stalled.Reset(stallTimeout)
		remaining := int64(min(r.RemainingBytes, math.MaxInt64/2))
		received += int64(len(r.Blob))
		if quota := s.quotaBytes(); quota >= 0 && (received+remaining-snapshotAllowanceBytes)/maxSnapshotToQuotaRatio > quota {
			return rejectSnapshot("its %d bytes far exceed the quota of %d bytes; raise the quota, or compact and defragment the source", received+remaining, quota)
		}
		if s.opts.CheckFreeSpace != nil && s.opts.CheckFreeSpace(remaining) != nil {
			return rejectSnapshot("the leader's volume has too little free space for its %d bytes", received+remaining)
		}
		_, err = to.Write(r.Blob)
	}
	return err
}
