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

// The clients of a keyspace can replace its contents at its own address. Whoever may do everything in
// the keyspace may do this, and needs no right in the cluster.
//
// All tenants may restore at the same time, and none of them may fill the members' volumes. So a
// member takes one file for each keyspace at a time, a file must not be much larger than the
// keyspace's quota, and all these files together have to fit into nine tenths of the members' quota.
// Other members take files, too. So a restore also ends if the data grow beyond that while it is applied.

const (
	// uploadPause is for how long a client may send nothing of its file. Others wait for their turn.
	uploadPause = time.Minute
	// An upload ends if it is slower than uploadBytesPerSecond after uploadGrace. While it goes on, others may
	// find no room for their files.
	uploadGrace          = 10 * time.Minute
	uploadBytesPerSecond = 256 << 10
	// A file may have fileShare times the quota of its keyspace, and fileSlack more. A file of etcd
	// also has pages that are not in use.
	fileShare = 2
	fileSlack = 64 << 20
	// busyPatience is for how long a restore waits while its keyspace moves, or is restored through
	// another member. If a client tries again because that member has stopped, the cluster gives up the
	// first try after five minutes.
	busyPatience, busyPause = 6 * time.Minute, time.Second
	// maxFileRevision is the highest revision to which a file may raise its keyspace. A million writes a second
	// take nine years to get there. It is far below the largest integer because it also affects other tenants:
	// after a restore of the cluster, new keyspaces begin above the revisions of all others.
	maxFileRevision = 1 << 48
)

var errNoRoomNow = status.Error(codes.Unavailable, metastorepb.NoRoomNow)

// ownRestore is a call that restores the keyspace at whose address it was made.
type ownRestore struct {
	of Tenant
	o  Options
	// uploadedBytes is the part of the file that has arrived, and allUploadedBytes what this member
	// holds for such calls together.
	uploadedBytes    int64
	allUploadedBytes *atomic.Int64
}

// begin waits until no other file of the keyspace is restored through this member.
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

// complete gives the first request the name of the keyspace. A request may have no name, but it must
// not name another keyspace.
func (r *ownRestore) complete(first *metastorepb.KeyspaceImportRequest) error {
	name := r.of.Backend().Info().Name
	if !first.Restore {
		return status.Error(codes.PermissionDenied, "only administrators of the cluster import keyspaces: at this address, the contents of a keyspace can only be replaced")
	}
	if first.Name != "" && first.Name != name {
		return status.Errorf(codes.PermissionDenied, "this is the address of the keyspace %q: %q cannot be restored here", name, first.Name)
	}
	first.Name = name
	return nil
}

// freeBytes is how much tenants may still add to the members' data by restores. It may be negative. The last
// tenth of the quota stays free for puts, so that restores do not raise the NOSPACE alarm.
func (r *ownRestore) freeBytes() int64 {
	if r.o.QuotaBytes < 0 {
		return math.MaxInt64
	}
	return r.o.QuotaBytes/10*9 - r.o.Backend.Keyspace().Size().CountedBytes()
}

// take counts a part of the file that has arrived.
func (r *ownRestore) take(part int) error {
	r.uploadedBytes += int64(part)
	all := r.allUploadedBytes.Add(int64(part))
	if quota := r.of.QuotaBytes(); quota >= 0 && r.uploadedBytes > fileShare*quota+fileSlack {
		return status.Errorf(codes.ResourceExhausted, "the snapshot is too large for a keyspace with a quota of %d bytes", quota)
	}
	isFilling := func(k *state.Keyspace) bool { return k.Info().Filling } // its old contents may go soon
	switch free := r.freeBytes(); {
	case all <= free:
		return nil
	case r.uploadedBytes <= free, slices.ContainsFunc(r.o.Catalog.Keyspaces(), isFilling):
		return errNoRoomNow
	}
	return status.Error(codes.ResourceExhausted, "the members have no room for the snapshot")
}

// check refuses a file with more than the keyspace could get by other calls. All members hold what a file
// has, so it could end all of them.
func (r *ownRestore) check(ctx context.Context, file *etcdsnap.File) error {
	d, err := file.Demand(access.MaxAuthStoreBytes)
	if errors.Is(err, engine.ErrCorrupt) {
		return status.Errorf(codes.InvalidArgument, "the snapshot cannot be imported: %v", errors.Unwrap(err))
	}
	if err != nil {
		return rpcerr.ToGRPC(fmt.Errorf("import: %w", err))
	}
	quota := r.of.QuotaBytes()
	switch {
	case d.RightsBytes > access.MaxAuthStoreBytes:
		return status.Errorf(codes.ResourceExhausted, "the users and roles of a keyspace may take %d bytes, and those of the snapshot take more", access.MaxAuthStoreBytes)
	case d.Rows > mvcc.MaxKeys:
		return errManyRevisions
	case quota >= 0 && d.RowBytes > quota:
		return errBeyondQuota(quota)
	case quota >= 0 && int64(d.Leases+d.Leaseless)*access.LeaseMemoryBytes > quota:
		return status.Errorf(codes.ResourceExhausted, "the snapshot has %d leases, and %d revisions whose lease is missing, which is too much for a keyspace with a quota of %d bytes",
			d.Leases, d.Leaseless, quota)
	}
	return r.checkRevision(ctx, d.Revision)
}

// checkRevision refuses a file that would raise the keyspace's revision above maxFileRevision. A keyspace that is
// above it already can still get its own backups.
func (r *ownRestore) checkRevision(ctx context.Context, rev int64) error {
	if rev <= maxFileRevision {
		return nil
	}
	b := r.of.Backend()
	if err := b.ReadBarrier(ctx); err != nil { // the backup may be from a member that is ahead of this one
		return rpcerr.ToGRPC(err)
	}
	if most := max(maxFileRevision, b.Keyspace().KV().Rev()); rev > most {
		return status.Errorf(codes.InvalidArgument, "the snapshot is at revision %d, and at most %d is allowed", rev, most)
	}
	return nil
}

// isMoving tells whether an error says that a keyspace moves, or is being restored.
func isMoving(err error) bool {
	return err != nil && status.Convert(err).Message() == state.ErrKeyspaceMoving.Error()
}

// isOf tells whether k is about to replace this very keyspace. Its name may belong to another one by
// now.
func (r *ownRestore) isOf(k *state.Keyspace) bool {
	all := r.o.Catalog
	return all.Origin(k.Info().From) == all.Origin(r.of.Backend().Keyspace().ID())
}

// allowImport checks whether the client may import files, or restore this keyspace.
func (s *KeyspacesServer) allowImport(ctx context.Context) error {
	if s.own != nil {
		return s.own.of.RequireAdmin(ctx)
	}
	return s.o.Host.RequireAdmin(ctx)
}

// importer returns the user of the default keyspace as whom the members carry out the next step of an
// import. The client of another keyspace is nobody there, and is checked here. While the default
// keyspace has users, there is always a user root with the role root.
func (s *KeyspacesServer) importer(ctx context.Context) (auth.Identity, error) {
	if s.own != nil {
		return auth.Identity{User: "root"}, s.own.of.RequireAdmin(ctx)
	}
	return s.o.Host.Identify(ctx)
}

type upload = grpc.ClientStreamingServer[metastorepb.KeyspaceImportRequest, metastorepb.KeyspaceImportResponse]

// promptUpload fails if its client pauses for too long, or is too slow.
type promptUpload struct {
	upload
	startedAt time.Time
	bytes     int
}

// slowestEnd is when the parts that have arrived should have arrived at the latest.
func (u *promptUpload) slowestEnd() time.Time {
	return u.startedAt.Add(uploadGrace + time.Duration(u.bytes/uploadBytesPerSecond)*time.Second)
}

// Recv implements upload.
func (u *promptUpload) Recv() (*metastorepb.KeyspaceImportRequest, error) {
	type received struct {
		request *metastorepb.KeyspaceImportRequest
		err     error
	}
	next := make(chan received, 1)
	go func() { // the end of the call ends it, too
		r, err := u.upload.Recv()
		next <- received{r, err}
	}()
	patience := time.NewTimer(uploadPause)
	defer patience.Stop()
	select {
	case r := <-next:
		u.bytes += len(r.request.GetBlob())
		if r.err == nil && time.Now().After(u.slowestEnd()) {
			return nil, status.Errorf(codes.DeadlineExceeded, "the client sends the snapshot too slowly: %d bytes in %v", u.bytes, time.Since(u.startedAt).Round(time.Second))
		}
		return r.request, r.err
	case <-patience.C:
		return nil, status.Errorf(codes.DeadlineExceeded, "the client has sent nothing of the snapshot for %v", uploadPause)
	}
}
