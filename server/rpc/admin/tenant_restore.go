package admin

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"metastore.io/metastore/server/rpc/access"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/etcdsnap"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// A tenant can restore its keyspace by calling Import on its own endpoint. This requires full permissions in
// the keyspace, but none in the cluster.
//
// All tenants may restore at once, and none of them may fill up the members' volumes. A member therefore
// accepts one upload per keyspace at a time, an upload may not be much larger than the keyspace's quota, and
// all uploads together must fit into 90% of the member's quota. Other members accept uploads too, so a
// restore also fails if the data grows past that mark while the restore is applied.

const (
	// uploadIdleTimeout is how long a client may pause its upload. Other restores may be queued behind it.
	uploadIdleTimeout = time.Minute
	// After uploadRateGracePeriod, an upload must average minUploadBytesPerSecond, because it occupies space that
	// other uploads may need.
	uploadRateGracePeriod   = 10 * time.Minute
	minUploadBytesPerSecond = 256 << 10
	// An upload may be maxUploadQuotaFactor times the keyspace's quota plus uploadSizeAllowanceBytes, because an etcd
	// database file also contains free pages.
	maxUploadQuotaFactor     = 2
	uploadSizeAllowanceBytes = 64 << 20
	// keyspaceBusyTimeout is how long a restore waits, retrying every keyspaceBusyRetryInterval, while its keyspace
	// is being moved or restored through another member. If that member has stopped, the cluster abandons its
	// restore after five minutes, so a client's retry succeeds within the timeout.
	keyspaceBusyTimeout, keyspaceBusyRetryInterval = 6 * time.Minute, time.Second
	// maxSnapshotRevision is the highest revision to which a tenant's restore may raise its keyspace.
	// Reaching it by writing takes nine years at a million writes per second. The limit is far below the
	// largest int64 because a high revision affects other tenants: after a cluster restore, new keyspaces
	// start above the revisions of all existing ones.
	maxSnapshotRevision = 1 << 48
)

var errTemporarilyNoSpace = status.Error(codes.Unavailable, metastorepb.NoRoomNow)

// tenantRestore is the state of one Import RPC that a tenant sent to its own endpoint.
type tenantRestore struct {
	tenant TenantServer
	opts   Options
	// uploadedBytes is the size of this upload so far.
	uploadedBytes int64
	// totalUploadedBytes is the total size of all tenant uploads on this member.
	totalUploadedBytes *atomic.Int64
}

// acquireRestoreLock waits until no other restore of the keyspace is running on this member. end releases the lock and
// the upload's share of totalUploadedBytes.
func (r *tenantRestore) acquireRestoreLock(ctx context.Context) (end func(), err error) {
	select {
	case r.tenant.RestoreLock() <- struct{}{}:
	case <-ctx.Done():
		return nil, rpcerr.FromContext(ctx)
	}
	return func() {
		r.totalUploadedBytes.Add(-r.uploadedBytes)
		<-r.tenant.RestoreLock()
	}, nil
}

// resolveKeyspaceName sets the name in the first message of an upload to that of the tenant's keyspace. The
// client may omit the name, but may not name another keyspace, or request an import instead of a restore.
func (r *tenantRestore) resolveKeyspaceName(first *metastorepb.KeyspaceImportRequest) error {
	name := r.tenant.Backend().Info().Name
	if !first.Restore {
		return status.Error(codes.PermissionDenied, "only cluster administrators may import keyspaces; this endpoint can only restore its own keyspace")
	}
	if first.Name != "" && first.Name != name {
		return status.Errorf(codes.PermissionDenied, "this endpoint serves keyspace %q and cannot restore keyspace %q", name, first.Name)
	}
	first.Name = name
	return nil
}

// freeQuotaBytes returns how much data tenant restores may still add, which can be negative. The last 10% of the
// quota is reserved for regular writes, so that restores do not trigger the NOSPACE alarm.
func (r *tenantRestore) freeQuotaBytes() int64 {
	if r.opts.QuotaBytes < 0 {
		return math.MaxInt64
	}
	return r.opts.QuotaBytes/10*9 - r.opts.Backend.Keyspace().Size().QuotaUsageBytes()
}

// addUploadedBytes accounts for a received chunk and enforces the upload limits.
func (r *tenantRestore) addUploadedBytes(chunkBytes int) error {
	r.uploadedBytes += int64(chunkBytes)
	total := r.totalUploadedBytes.Add(int64(chunkBytes))
	if quota := r.tenant.QuotaBytes(); quota >= 0 && r.uploadedBytes > maxUploadQuotaFactor*quota+uploadSizeAllowanceBytes {
		return status.Errorf(codes.ResourceExhausted, "the snapshot is too large for a keyspace with a quota of %d bytes", quota)
	}
	// A restore that is still running may soon free the space of the data it replaces, so a retry can succeed.
	isImporting := func(k *state.Keyspace) bool { return k.Info().Importing }
	switch free := r.freeQuotaBytes(); {
	case total <= free:
		return nil
	case r.uploadedBytes <= free, slices.ContainsFunc(r.opts.Catalog.Keyspaces(), isImporting):
		return errTemporarilyNoSpace
	}
	return status.Error(codes.ResourceExhausted, "the members do not have enough free quota for the snapshot")
}

// checkSnapshotLimits rejects a snapshot that holds more than the tenant could store through regular requests. Every
// member loads the contents, so an oversized snapshot could crash all of them.
func (r *tenantRestore) checkSnapshotLimits(ctx context.Context, file *etcdsnap.File) error {
	d, err := file.MeasureRequirements(access.MaxAuthStoreBytes)
	if errors.Is(err, engine.ErrCorrupt) {
		return status.Errorf(codes.InvalidArgument, "cannot import the snapshot: %v", errors.Unwrap(err))
	}
	if err != nil {
		return rpcerr.ToGRPC(fmt.Errorf("import: %w", err))
	}
	quota := r.tenant.QuotaBytes()
	switch {
	case d.AuthBytes > access.MaxAuthStoreBytes:
		return status.Errorf(codes.ResourceExhausted, "the users and roles in the snapshot exceed the limit of %d bytes per keyspace", access.MaxAuthStoreBytes)
	case d.RowCount > mvcc.MaxKeys:
		return errTooManyRevisions
	case quota >= 0 && d.TotalRowBytes > quota:
		return errQuotaExceeded(quota)
	case quota >= 0 && int64(d.LeaseCount+d.MissingLeaseRowCount)*access.MemoryBytesPerLease > quota:
		return status.Errorf(codes.ResourceExhausted, "the snapshot has %d leases and %d revisions whose lease is missing, which is "+
			"too many for a keyspace with a quota of %d bytes",
			d.LeaseCount, d.MissingLeaseRowCount, quota)
	}
	return r.checkSnapshotRevision(ctx, d.Revision)
}

// checkSnapshotRevision rejects a snapshot that would raise the keyspace's revision above maxSnapshotRevision. A
// keyspace that is already above that limit can still restore its own backups.
func (r *tenantRestore) checkSnapshotRevision(ctx context.Context, rev int64) error {
	if rev <= maxSnapshotRevision {
		return nil
	}
	b := r.tenant.Backend()
	// Catch up first, because the snapshot may come from a member with a higher revision.
	if err := b.ReadBarrier(ctx); err != nil {
		return rpcerr.ToGRPC(err)
	}
	if limit := max(maxSnapshotRevision, b.Keyspace().KV().Rev()); rev > limit {
		return status.Errorf(codes.InvalidArgument, "the snapshot's revision %d exceeds the maximum of %d", rev, limit)
	}
	return nil
}

// isKeyspaceBusy reports whether err says that the keyspace is being moved or restored.
func isKeyspaceBusy(err error) bool {
	return err != nil && status.Convert(err).Message() == state.ErrKeyspaceMoving.Error()
}

// isStagingKeyspace reports whether k was created to replace the calling tenant's keyspace in a restore. It
// compares IDs, because the tenant's keyspace may have been deleted and its name reused.
func (r *tenantRestore) isStagingKeyspace(k *state.Keyspace) bool {
	catalog := r.opts.Catalog
	return catalog.OriginalKeyspaceID(k.Info().ReplacesID) == catalog.OriginalKeyspaceID(r.tenant.Backend().Keyspace().ID())
}

// authorizeImport checks that the caller may import keyspaces or, for a tenant, restore its own.
func (s *KeyspacesServer) authorizeImport(ctx context.Context) error {
	if s.tenantRestore != nil {
		return s.tenantRestore.tenant.RequireAdmin(ctx)
	}
	return s.opts.DefaultServer.RequireAdmin(ctx)
}

// importIdentity returns the user of the default keyspace under which the next import step is proposed. A
// tenant has no such user, so importIdentity checks the tenant's permission in its own keyspace and returns
// root. While authentication is enabled, the root user always exists and has the root role.
func (s *KeyspacesServer) importIdentity(ctx context.Context) (auth.Identity, error) {
	if s.tenantRestore != nil {
		return auth.Identity{User: "root"}, s.tenantRestore.tenant.RequireAdmin(ctx)
	}
	return s.opts.DefaultServer.IdentifyCaller(ctx)
}

type importStream = grpc.ClientStreamingServer[metastorepb.KeyspaceImportRequest, metastorepb.KeyspaceImportResponse]

// deadlineImportStream fails an upload whose client stalls or sends too slowly.
type deadlineImportStream struct {
	importStream
	startedAt     time.Time
	receivedBytes int
}

// minRateDeadline returns the time at which the upload falls below the minimum average rate if no more data
// arrives.
func (u *deadlineImportStream) minRateDeadline() time.Time {
	return u.startedAt.Add(uploadRateGracePeriod + time.Duration(u.receivedBytes/minUploadBytesPerSecond)*time.Second)
}

// Recv implements importStream.
func (u *deadlineImportStream) Recv() (*metastorepb.KeyspaceImportRequest, error) {
	type received struct {
		request *metastorepb.KeyspaceImportRequest
		err     error
	}
	next := make(chan received, 1)
	go func() { // this goroutine exits when the next message arrives or the RPC ends
		r, err := u.importStream.Recv()
		next <- received{r, err}
	}()
	idle := time.NewTimer(uploadIdleTimeout)
	defer idle.Stop()
	select {
	case r := <-next:
		u.receivedBytes += len(r.request.GetBlob())
		if r.err == nil && time.Now().After(u.minRateDeadline()) {
			return nil, status.Errorf(codes.DeadlineExceeded, "the snapshot upload is too slow: received %d bytes in %v", u.receivedBytes, time.Since(u.startedAt).Round(time.Second))
		}
		return r.request, r.err
	case <-idle.C:
		return nil, status.Errorf(codes.DeadlineExceeded, "the snapshot upload stalled: received no data for %v", uploadIdleTimeout)
	}
}
