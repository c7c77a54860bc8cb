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
// These limits keep concurrent restores from filling the members' disks:
//   - A member accepts one upload per keyspace at a time.
//   - An upload may not be much larger than the keyspace's quota.
//   - All uploads to a member must together fit into 90% of the member's quota.
//   - A restore also fails if the stored data exceeds 90% of that quota while the snapshot is being loaded,
//     which uploads to other members can cause.

const (
	// uploadIdleTimeout is how long a client may pause its upload. Other restores may be queued behind it.
	uploadIdleTimeout = time.Minute
	// Once an upload has run for uploadRateGracePeriod, it fails if its average rate is below
	// minUploadBytesPerSecond. A slow upload would occupy disk space that other uploads need.
	uploadRateGracePeriod   = 10 * time.Minute
	minUploadBytesPerSecond = 256 << 10
	// An uploaded snapshot may be as large as maxUploadToQuotaRatio * (the keyspace's quota) +
	// uploadSizeAllowanceBytes. The limit exceeds the quota because an etcd database file also contains free
	// pages.
	maxUploadToQuotaRatio    = 2
	uploadSizeAllowanceBytes = 64 << 20
	// A restore has to wait while its keyspace is being moved, or restored through another member. It retries
	// every keyspaceBusyRetryInterval for up to keyspaceBusyTimeout. The timeout exceeds the five minutes
	// after which the cluster aborts the restore of a member that has stopped.
	keyspaceBusyTimeout, keyspaceBusyRetryInterval = 6 * time.Minute, time.Second
	// MaxTenantRevision is the highest revision that a snapshot may have when a tenant restores it. Normal
	// use would take nine years at a million writes per second to reach it. The limit is far below the
	// largest int64 because one tenant's revision affects the others: after a cluster restore, new keyspaces
	// start above the revisions of all existing ones.
	MaxTenantRevision = 1 << 48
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

// resolveKeyspaceName fills in the tenant's keyspace name in the first message of an upload. It returns an
// error if the message specifies a different keyspace, or requests an import instead of a restore.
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

// freeQuotaBytes returns how many more bytes tenants may add by restoring snapshots; the result can be
// negative. Restores may fill only 90% of the member's quota, so that they do not trigger the NOSPACE alarm
// and block regular writes.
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
	if quota := r.tenant.QuotaBytes(); quota >= 0 && r.uploadedBytes > maxUploadToQuotaRatio*quota+uploadSizeAllowanceBytes {
		return status.Errorf(codes.ResourceExhausted, "the snapshot is too large for a keyspace with a quota of %d bytes", quota)
	}
	// If another restore is running, it will soon free the space of the data that it replaces. In that case,
	// return an error that tells the client to retry.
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
	case d.AuthMemoryBytes > access.MaxAuthStoreBytes:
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

// checkSnapshotRevision rejects a snapshot that would raise the keyspace's revision above MaxTenantRevision. A
// keyspace that is already above that limit can still restore its own backups.
func (r *tenantRestore) checkSnapshotRevision(ctx context.Context, rev int64) error {
	if rev <= MaxTenantRevision {
		return nil
	}
	b := r.tenant.Backend()
	// Catch up with the leader before reading the current revision, because the snapshot may have been taken
	// on a member that is ahead of this one.
	if err := b.ReadBarrier(ctx); err != nil {
		return rpcerr.ToGRPC(err)
	}
	if limit := max(MaxTenantRevision, b.Keyspace().KV().Rev()); rev > limit {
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

// importIdentity returns the identity under which the import's Raft commands are proposed. It must be a user
// of the default keyspace. A tenant is not such a user, so for a tenant's restore, importIdentity checks the
// tenant's own admin permission and returns root. The root user always exists and has the root role while
// authentication is enabled.
func (s *KeyspacesServer) importIdentity(ctx context.Context) (auth.Identity, error) {
	if s.tenantRestore != nil {
		return auth.Identity{User: "root"}, s.tenantRestore.tenant.RequireAdmin(ctx)
	}
	return s.opts.DefaultServer.IdentifyCaller(ctx)
}

type importStream = grpc.ClientStreamingServer[metastorepb.KeyspaceImportRequest, metastorepb.KeyspaceImportResponse]

// importStreamWithTimeout fails an upload whose client stalls or sends too slowly.
type importStreamWithTimeout struct {
	importStream
	startedAt     time.Time
	receivedBytes int
}

// minRateDeadline returns the time at which the upload falls below the minimum average rate if no more data
// arrives.
func (u *importStreamWithTimeout) minRateDeadline() time.Time {
	return u.startedAt.Add(uploadRateGracePeriod + time.Duration(u.receivedBytes/minUploadBytesPerSecond)*time.Second)
}

// Recv implements importStream.
func (u *importStreamWithTimeout) Recv() (*metastorepb.KeyspaceImportRequest, error) {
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
