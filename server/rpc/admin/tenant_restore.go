package admin

import (
	"context"
	"errors"
	"fmt"
	"time"

	"metastore.io/metastore/server/rpc/access"
	"metastore.io/metastore/server/rpc/intake"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/etcdsnap"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// A tenant can restore its keyspace by calling Import on its own endpoint. This requires full permissions in
// the keyspace, but none in the cluster.
//
// A member accepts one upload per keyspace at a time, which may not be much larger than the keyspace's quota. Package
// intake limits all uploads together.

const (
	// An uploaded snapshot may be as large as maxUploadToQuotaRatio * (the keyspace's quota) +
	// uploadSizeAllowanceBytes. The limit exceeds the quota because an etcd database file also contains free
	// pages.
	maxUploadToQuotaRatio    = 2
	uploadSizeAllowanceBytes = 64 << 20
	// A restore has to wait while its keyspace is being moved, or restored through another member. It retries
	// every keyspaceBusyRetryInterval for up to keyspaceBusyTimeout. The timeout exceeds the five minutes
	// after which the cluster aborts the restore of a member that has stopped.
	keyspaceBusyTimeout, keyspaceBusyRetryInterval = 6 * time.Minute, time.Second
)

// tenantRestore is the state of one Import RPC that a tenant sent to its own endpoint.
type tenantRestore struct {
	tenant TenantServer
	opts   Options
}

// acquireRestoreLock waits until no other restore of the keyspace is running on this member.
func (r *tenantRestore) acquireRestoreLock(ctx context.Context) (end func(), err error) {
	select {
	case r.tenant.RestoreLock() <- struct{}{}:
	case <-ctx.Done():
		return nil, rpcerr.FromContext(ctx)
	}
	return func() { <-r.tenant.RestoreLock() }, nil
}

// resolveKeyspaceName fills in the tenant's keyspace name in the first message of an upload. It returns an
// error if the message specifies a different keyspace, or requests an import instead of a restore.
func (r *tenantRestore) resolveKeyspaceName(first *metastorepb.KeyspaceImportRequest) error {
	name := r.tenant.Backend().Info().Name
	if !first.Restore {
		return status.Error(codes.PermissionDenied,
			"only cluster administrators may import keyspaces; this endpoint can only restore its own keyspace")
	}
	if first.Name != "" && first.Name != name {
		return status.Errorf(codes.PermissionDenied, "this endpoint serves keyspace %q and cannot restore keyspace %q", name, first.Name)
	}
	first.Name = name
	return nil
}

func (r *tenantRestore) checkUploadSize(sizeBytes int64) error {
	if quota := r.tenant.QuotaBytes(); quota >= 0 && sizeBytes > maxUploadToQuotaRatio*quota+uploadSizeAllowanceBytes {
		return status.Errorf(codes.ResourceExhausted, "the snapshot is too large for a keyspace with a quota of %d bytes", quota)
	}
	return nil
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
		return status.Errorf(codes.ResourceExhausted,
			"the users and roles in the snapshot exceed the limit of %d bytes per keyspace", access.MaxAuthStoreBytes)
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

// checkSnapshotRevision rejects a snapshot that would raise the keyspace's revision above intake.MaxTenantRevision.
// A keyspace that is already above that limit can still restore its own backups.
func (r *tenantRestore) checkSnapshotRevision(ctx context.Context, rev int64) error {
	if rev <= intake.MaxTenantRevision {
		return nil
	}
	b := r.tenant.Backend()
	// Catch up with the leader before reading the current revision, because the snapshot may have been taken
	// on a member that is ahead of this one.
	if err := b.ReadBarrier(ctx); err != nil {
		return rpcerr.ToGRPC(err)
	}
	if limit := max(intake.MaxTenantRevision, b.Keyspace().KV().Rev()); rev > limit {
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
