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
	uploadPause = time.Minute
	// After uploadGracePeriod, an upload must average minUploadBytesPerSecond, because it occupies space that
	// other uploads may need.
	uploadGrace          = 10 * time.Minute
	uploadBytesPerSecond = 256 << 10
	// An upload may be maxUploadQuotaFactor times the keyspace's quota plus uploadSlackBytes, because an etcd
	// database file also contains free pages.
	fileShare = 2
	fileSlack = 64 << 20
	// busyTimeout is how long a restore waits, retrying every busyRetryInterval, while its keyspace is being
	// moved or restored through another member. If that member has stopped, the cluster abandons its restore
	// after five minutes, so a client's retry succeeds within the timeout.
	busyPatience, busyPause = 6 * time.Minute, time.Second
	// maxSnapshotRevision is the highest revision to which a restore may raise a keyspace. Reaching it takes
	// nine years at a million writes per second. It is far below the largest int64 because it affects other
	// tenants: after a cluster restore, new keyspaces start above the revisions of all existing ones.
	maxFileRevision = 1 << 48
)

var errNoRoomNow = status.Error(codes.Unavailable, metastorepb.NoRoomNow)

// tenantRestore is the state of one Import RPC that a tenant sent to its own endpoint.
type ownRestore struct {
	of Tenant
	o  Options
	// uploadedBytes is the size of this upload so far. totalUploadedBytes is the size of all tenant uploads
	// on this member.
	uploadedBytes    int64
	allUploadedBytes *atomic.Int64
}

// acquire waits until no other restore of the keyspace is running on this member. end releases the lock and
// the upload's share of totalUploadedBytes.
func (r *ownRestore) begin(ctx context.Context) (end func(), err error) {
	select {
	case r.of.RestoreLock() <- struct{}{}:
	case <-ctx.Done():
		return nil, rpcerr.FromContext(ctx)
	}
	return func() {
		r.allUploadedBytes.Add(-r.uploadedBytes)
		<-r.of.RestoreLock()
	}, nil
}

// resolveName sets the tenant's keyspace name in the first message. The client may omit the name, but may not
// name another keyspace or request a plain import.
func (r *ownRestore) complete(first *metastorepb.KeyspaceImportRequest) error {
	name := r.of.Backend().Info().Name
	if !first.Restore {
		return status.Error(codes.PermissionDenied, "only cluster administrators may import keyspaces; this endpoint can only restore its own keyspace")
	}
	if first.Name != "" && first.Name != name {
		return status.Errorf(codes.PermissionDenied, "this endpoint serves keyspace %q and cannot restore keyspace %q", name, first.Name)
	}
	first.Name = name
	return nil
}

// freeBytes returns how much data tenant restores may still add, which can be negative. The last 10% of the
// quota is reserved for regular writes, so that restores do not trigger the NOSPACE alarm.
func (r *ownRestore) freeBytes() int64 {
	if r.o.QuotaBytes < 0 {
		return math.MaxInt64
	}
	return r.o.QuotaBytes/10*9 - r.o.Backend.Keyspace().Size().CountedBytes()
}

// addUploadedBytes accounts for a received chunk and enforces the upload limits.
func (r *ownRestore) take(part int) error {
	r.uploadedBytes += int64(part)
	all := r.allUploadedBytes.Add(int64(part))
	if quota := r.of.QuotaBytes(); quota >= 0 && r.uploadedBytes > fileShare*quota+fileSlack {
		return status.Errorf(codes.ResourceExhausted, "the snapshot is too large for a keyspace with a quota of %d bytes", quota)
	}
	isFilling := func(k *state.Keyspace) bool { return k.Info().Filling } // a running restore may soon free the old contents
	switch free := r.freeBytes(); {
	case all <= free:
		return nil
	case r.uploadedBytes <= free, slices.ContainsFunc(r.o.Catalog.Keyspaces(), isFilling):
		return errNoRoomNow
	}
	return status.Error(codes.ResourceExhausted, "the members do not have enough free quota for the snapshot")
}

// checkLimits rejects a snapshot that holds more than the tenant could store through regular requests. Every
// member loads the contents, so an oversized snapshot could crash all of them.
func (r *ownRestore) check(ctx context.Context, file *etcdsnap.File) error {
	d, err := file.Demand(access.MaxAuthStoreBytes)
	if errors.Is(err, engine.ErrCorrupt) {
		return status.Errorf(codes.InvalidArgument, "cannot import the snapshot: %v", errors.Unwrap(err))
	}
	if err != nil {
		return rpcerr.ToGRPC(fmt.Errorf("import: %w", err))
	}
	quota := r.of.QuotaBytes()
	switch {
	case d.RightsBytes > access.MaxAuthStoreBytes:
		return status.Errorf(codes.ResourceExhausted, "the users and roles in the snapshot exceed the limit of %d bytes per keyspace", access.MaxAuthStoreBytes)
	case d.Rows > mvcc.MaxKeys:
		return errManyRevisions
	case quota >= 0 && d.RowBytes > quota:
		return errBeyondQuota(quota)
	case quota >= 0 && int64(d.Leases+d.Leaseless)*access.LeaseMemoryBytes > quota:
		return status.Errorf(codes.ResourceExhausted, "the snapshot has %d leases and %d revisions whose lease is missing, which is "+
			"too many for a keyspace with a quota of %d bytes",
			d.Leases, d.Leaseless, quota)
	}
	return r.checkRevision(ctx, d.Revision)
}

// checkRevision rejects a snapshot that would raise the keyspace's revision above maxSnapshotRevision. A
// keyspace that is already above that limit can still restore its own backups.
func (r *ownRestore) checkRevision(ctx context.Context, rev int64) error {
	if rev <= maxFileRevision {
		return nil
	}
	b := r.of.Backend()
	if err := b.ReadBarrier(ctx); err != nil { // the backup may come from a member that is ahead of this one
		return rpcerr.ToGRPC(err)
	}
	if most := max(maxFileRevision, b.Keyspace().KV().Rev()); rev > most {
		return status.Errorf(codes.InvalidArgument, "the snapshot's revision %d exceeds the maximum of %d", rev, most)
	}
	return nil
}

// isKeyspaceBusy reports whether err says that the keyspace is being moved or restored.
func isMoving(err error) bool {
	return err != nil && status.Convert(err).Message() == state.ErrKeyspaceMoving.Error()
}

// isStagingKeyspace reports whether k will replace the tenant's own keyspace. The name alone is no proof,
// because it may belong to another keyspace by now.
func (r *ownRestore) isOf(k *state.Keyspace) bool {
	all := r.o.Catalog
	return all.Origin(k.Info().From) == all.Origin(r.of.Backend().Keyspace().ID())
}

// authorizeImport checks that the caller may import keyspaces or, for a tenant, restore its own.
func (s *KeyspacesServer) allowImport(ctx context.Context) error {
	if s.own != nil {
		return s.own.of.RequireAdmin(ctx)
	}
	return s.o.Host.RequireAdmin(ctx)
}

// importIdentity returns the user of the default keyspace under which the next import step is proposed. A
// tenant has no identity there, so it is authorized here and the step runs as root. While authentication is
// enabled, the root user always exists and has the root role.
func (s *KeyspacesServer) importer(ctx context.Context) (auth.Identity, error) {
	if s.own != nil {
		return auth.Identity{User: "root"}, s.own.of.RequireAdmin(ctx)
	}
	return s.o.Host.Identify(ctx)
}

type upload = grpc.ClientStreamingServer[metastorepb.KeyspaceImportRequest, metastorepb.KeyspaceImportResponse]

// timedUpload fails an upload whose client stalls or sends too slowly.
type promptUpload struct {
	upload
	startedAt time.Time
	bytes     int
}

// deadline returns the time by which the bytes received so far were due at the minimum upload rate.
func (u *promptUpload) slowestEnd() time.Time {
	return u.startedAt.Add(uploadGrace + time.Duration(u.bytes/uploadBytesPerSecond)*time.Second)
}

// Recv implements importStream.
func (u *promptUpload) Recv() (*metastorepb.KeyspaceImportRequest, error) {
	type received struct {
		request *metastorepb.KeyspaceImportRequest
		err     error
	}
	next := make(chan received, 1)
	go func() { // exits when the RPC ends, at the latest
		r, err := u.upload.Recv()
		next <- received{r, err}
	}()
	patience := time.NewTimer(uploadPause)
	defer patience.Stop()
	select {
	case r := <-next:
		u.bytes += len(r.request.GetBlob())
		if r.err == nil && time.Now().After(u.slowestEnd()) {
			return nil, status.Errorf(codes.DeadlineExceeded, "the snapshot upload is too slow: received %d bytes in %v", u.bytes, time.Since(u.startedAt).Round(time.Second))
		}
		return r.request, r.err
	case <-patience.C:
		return nil, status.Errorf(codes.DeadlineExceeded, "the snapshot upload stalled: received no data for %v", uploadPause)
	}
}
