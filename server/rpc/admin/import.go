package admin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"metastore.io/metastore/server/rpc/access"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/etcdsnap"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/pace"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// importShare is how much of one core an import takes while others are served.
const importShare = 0.1

// catalogInterval is how often an import asks whether this member still hears from the leader that
// deletes abandoned imports. If not, the import ends before that leader takes it for abandoned.
const catalogInterval = time.Minute

// cleanTimeout is how long the removal of an import that failed may take.
const cleanTimeout = 10 * time.Second

// Import stores the file on this member first, and checks all of it. Then it goes through the
// log in small parts, so that the writes of others need not wait long.
func (s *KeyspacesServer) Import(stream grpc.ClientStreamingServer[metastorepb.KeyspaceImportRequest, metastorepb.KeyspaceImportResponse]) (err error) {
	ctx := s.o.Host.WithCallerCache(stream.Context()) // the upload may take longer than a token lives
	if err := s.allowImport(ctx); err != nil {
		return err
	}
	if s.own != nil {
		end, err := s.own.begin(ctx)
		if err != nil {
			return err
		}
		defer end()
		stream = &promptUpload{upload: stream, startedAt: time.Now()}
	}
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	if s.own != nil {
		if err := s.own.complete(first); err != nil {
			return err
		}
	} else if first.Restore && first.Name == "" {
		return status.Error(codes.InvalidArgument, "this is the address of the default keyspace, which cannot be restored in place: use the address of another keyspace, or name it")
	}
	if err := state.CheckKeyspaceName(first.Name); err != nil {
		return rpcerr.ToGRPC(err)
	}
	path, err := s.spool(stream, first)
	defer func() {
		if path != "" {
			_ = os.Remove(path) // the next start removes what is left
		}
	}()
	if err != nil {
		return err
	}
	leaseless, err := s.importFile(ctx, path, first)
	if err != nil {
		return err
	}
	k, err := s.find(first.Name)
	if err != nil {
		return err
	}
	return stream.SendAndClose(&metastorepb.KeyspaceImportResponse{Keyspace: s.describe(k), Leaseless: int64(leaseless)})
}

// importFile checks a file, and brings its contents into the keyspace. It returns how many keys lack their
// lease.
func (s *KeyspacesServer) importFile(ctx context.Context, path string, r *metastorepb.KeyspaceImportRequest) (leaseless int, err error) {
	check := etcdsnap.HashRequired
	if r.SkipHashCheck {
		check = etcdsnap.HashSkipped
	}
	pacer := pace.New(importShare, s.o.Host.Activity)
	rowBytes := 0
	if s.own != nil {
		rowBytes = s.o.MaxMessageBytes
	}
	file, err := etcdsnap.OpenForeign(path, check, rowBytes, func() error { return pacer.Pause(ctx) })
	if err != nil && ctx.Err() != nil {
		return 0, rpcerr.ToGRPC(ctx.Err())
	}
	if err != nil {
		return 0, status.Errorf(codes.InvalidArgument, "the snapshot cannot be imported: %v", errors.Unwrap(err))
	}
	defer func() { _ = file.Close() }() // only read from
	if s.own != nil {
		if err := s.own.check(ctx, file); err != nil {
			return 0, err
		}
	}
	if err := s.checkUsers(file); err != nil {
		return 0, err
	}
	k, end, err := s.claim(ctx, r)
	defer end()
	if err == nil {
		err = s.Fill(ctx, k, file)
	}
	if err == nil || k == nil {
		return file.Leaseless(), err
	}
	abandonErr := s.abandon(ctx, k, r.Restore)
	if status.Code(err) == codes.NotFound && (!r.Restore || s.o.Catalog.Find(r.Name) != nil) { // only the copy is gone
		return 0, errCopyAborted
	}
	if abandonErr != nil {
		return 0, status.Errorf(status.Code(err), "%s; %s", status.Convert(err).Message(), mayHaveEnded(r.Restore))
	}
	return 0, err
}

var errCopyAborted = status.Error(codes.Aborted,
	"the cluster aborted the copy of the keyspace, usually because a member has not enough space for it; the members' logs say why")

// mayHaveEnded says what may have become of an import whose end is not known.
func mayHaveEnded(restore bool) string {
	if restore {
		return "the keyspace may be restored all the same, or stays as it was: look at it before you restore it again"
	}
	return "the keyspace may be complete all the same, or is deleted soon: look at it before you import it again"
}

// claim makes the keyspace that is to be filled. Until end is called, the cluster knows that this member
// fills it.
func (s *KeyspacesServer) claim(ctx context.Context, r *metastorepb.KeyspaceImportRequest) (k *state.Keyspace, end func(), err error) {
	for since := time.Now(); ; {
		end = s.o.Catalog.BeginImport(r.Name)
		// If the client gives up now, this member still learns which keyspace to delete.
		k, err = s.begin(context.WithoutCancel(ctx), r)
		if s.own == nil || k != nil || !isMoving(err) || time.Since(since) > busyPatience {
			return k, end, err
		}
		end() // while a member imports the name, the cluster gives up no restore of it
		select {
		case <-time.After(busyPause):
		case <-ctx.Done():
			return nil, func() {}, rpcerr.FromContext(ctx)
		}
	}
}

// begin makes the keyspace that is to be filled.
func (s *KeyspacesServer) begin(ctx context.Context, r *metastorepb.KeyspaceImportRequest) (*state.Keyspace, error) {
	if !r.Restore {
		return s.create(ctx, r.Name, r.Settings, true)
	}
	if r.Settings != nil {
		return nil, status.Error(codes.InvalidArgument, "settings are given: a restored keyspace keeps its own")
	}
	if s.o.Backend.Keyspace().Level() < state.HostingLevel {
		return nil, errNotUpgraded("a restore in place")
	}
	by, err := s.importer(ctx)
	if err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	k, err := s.o.Catalog.BeginRestore(ctx, by, r.Name)
	if err == nil && s.own != nil && !s.own.isOf(k) {
		err = state.ErrKeyspaceNotFound
	}
	if err != nil {
		return k, named(rpcerr.ToGRPC(err), r.Name)
	}
	return k, nil
}

// errNotUpgraded refuses what the cluster's level does not have.
func errNotUpgraded(what string) error {
	return status.Errorf(codes.FailedPrecondition, "%s needs all members to run this version, and then: metastore upgrade finish", what)
}

// spool writes the client's snapshot to a file. The volume has to keep room for the data, too.
func (s *KeyspacesServer) spool(stream grpc.ClientStreamingServer[metastorepb.KeyspaceImportRequest, metastorepb.KeyspaceImportResponse], r *metastorepb.KeyspaceImportRequest) (path string, err error) {
	if s.o.SnapshotDir != "" {
		if err := os.MkdirAll(s.o.SnapshotDir, 0o700); err != nil {
			return "", rpcerr.ToGRPC(err)
		}
	}
	f, err := os.CreateTemp(s.o.SnapshotDir, "import-*.db")
	if err != nil {
		return "", rpcerr.ToGRPC(err)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	size := int64(0)
	own := uint64(0) // the part of served that the import itself causes
	pacer := pace.New(importShare, func() uint64 { return s.o.Host.Activity() - own })
	for {
		size += int64(len(r.Blob))
		if s.own != nil {
			if err := s.own.take(len(r.Blob)); err != nil {
				return f.Name(), err
			}
		} else if used := s.o.Backend.Keyspace().Size().CountedBytes(); s.o.QuotaBytes >= 0 && used+size > s.o.QuotaBytes {
			return f.Name(), status.Errorf(codes.ResourceExhausted, "the members' quota has no room for the snapshot: %d of %d bytes are in use%s", used, s.o.QuotaBytes, s.heldByDeleted())
		}
		if _, err := f.Write(r.Blob); err != nil {
			return f.Name(), rpcerr.ToGRPC(err)
		}
		if err := pacer.Pause(stream.Context()); err != nil {
			return f.Name(), rpcerr.ToGRPC(err)
		}
		if r, err = stream.Recv(); errors.Is(err, io.EOF) {
			return f.Name(), nil
		} else if err != nil {
			return f.Name(), err
		}
		own += uint64(proto.Size(r))
	}
}

// checkUsers refuses a file with a password hash that a client may not set either.
func (s *KeyspacesServer) checkUsers(file *etcdsnap.File) error {
	users, err := file.Users()
	if err != nil {
		return rpcerr.ToGRPC(fmt.Errorf("import: %w", err))
	}
	for _, u := range users {
		if err := s.o.Host.CheckPasswordHash(string(u.Name), u.Password); err != nil {
			return err
		}
	}
	return nil
}

// Fill brings the contents of a file into a keyspace, and opens it.
func (s *KeyspacesServer) Fill(ctx context.Context, k *state.Keyspace, file *etcdsnap.File) error {
	own := uint64(0) // entries of the import itself in the first group
	pacer := pace.New(importShare, func() uint64 { return s.o.Host.Activity() - own })
	heard := time.Now()
	settings := s.o.Catalog.InfoOf(k).Settings // only the first group has them
	quota, size, count := access.Quota(settings, s.o.QuotaBytes), int64(0), 0
	err := file.Fill(state.KeyspacePrefix(k.ID()), func(revisions []mvcc.Row, others *engine.Batch) error {
		for _, r := range revisions {
			size += int64(len(r.Key) + len(r.Value))
		}
		if count += len(revisions); count > mvcc.MaxKeys {
			return errManyRevisions
		}
		if quota >= 0 && size > quota {
			return errBeyondQuota(quota)
		}
		if err := s.checkRoom(ctx); err != nil {
			return err
		}
		f := state.Filling{Revisions: revisions}
		var err error
		if f.Others, err = state.FillBatch(others); err != nil {
			return err
		}
		before := s.o.Backend.Status().Applied
		if err := s.applyTo(ctx, k, state.FillKeyspace(k.ID(), f)); err != nil {
			return err
		}
		if s.o.Backend.Status().Applied > before { // else the keyspace is in another group
			own++
		}
		if time.Since(heard) > catalogInterval {
			if err := s.o.Catalog.Await(ctx, k.Info().Name); err != nil {
				return err
			}
			heard = time.Now()
		}
		return pacer.Pause(ctx)
	})
	if err != nil {
		return rpcerr.ToGRPC(fmt.Errorf("import: %w", err))
	}
	if k.Info().From == 0 {
		return s.applyTo(ctx, k, state.OpenKeyspace(k.ID()))
	}
	by, err := s.importer(ctx)
	if err == nil {
		err = s.o.Catalog.FinishRestore(ctx, by, k)
	}
	if err != nil {
		return rpcerr.ToGRPC(err)
	}
	return nil
}

// checkRoom refuses the next part of an import if the members are full. The parts are applied whatever alarms there
// are, and other members may import files at the same time.
func (s *KeyspacesServer) checkRoom(ctx context.Context) error {
	if err := s.o.Host.CheckNoSpaceAlarm(ctx, &pb.PutRequest{}); err != nil { // a part adds data as a put does
		return err
	}
	if s.own != nil && s.own.freeBytes() < 0 {
		return errNoRoomNow
	}
	return nil
}

var errManyRevisions = status.Errorf(codes.ResourceExhausted, "the snapshot holds more than %d revisions", mvcc.MaxKeys)

func errBeyondQuota(quota int64) error {
	return status.Errorf(codes.ResourceExhausted, "the snapshot holds more than the %d bytes of the keyspace's quota", quota)
}

// applyTo applies a command that fills or opens a keyspace.
func (s *KeyspacesServer) applyTo(ctx context.Context, k *state.Keyspace, c state.Command) error {
	by, err := s.importer(ctx)
	if err == nil {
		err = s.o.Catalog.ProposeFor(ctx, by, k, c)
	}
	if err != nil {
		return rpcerr.ToGRPC(err)
	}
	return nil
}

// abandon deletes a keyspace whose import failed, so that the client can try again at once. If that
// fails, an incomplete keyspace is deleted after the import, see BeginImport.
func (s *KeyspacesServer) abandon(ctx context.Context, k *state.Keyspace, restore bool) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanTimeout)
	defer cancel()
	if restore { // the restore may have ended all the same: nothing else may be deleted
		return s.o.Catalog.AbandonRestore(ctx, k)
	}
	by, err := s.o.Host.Identify(ctx)
	if err == nil {
		err = s.o.Catalog.Delete(ctx, by, k.ID())
	}
	return err
}
