package admin

import (
	"context"
	"fmt"
	"time"

	"metastore.io/metastore/server/rpc/access"
	"metastore.io/metastore/server/rpc/intake"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/copyspace"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/etcdsnap"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/pace"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// leaderCheckInterval is how often a running import verifies that this member can still reach the Raft
// leader. If it cannot, the import fails early, before the leader concludes that the import was abandoned and
// deletes the keyspace.
const leaderCheckInterval = time.Minute

// importCleanupTimeout limits the time spent removing a failed import.
const importCleanupTimeout = 10 * time.Second

// Import first spools the snapshot to this member's disk and validates all of it. It then proposes the
// contents in small batches, so that other writes are not delayed for long.
func (s *KeyspacesServer) Import(
	stream grpc.ClientStreamingServer[metastorepb.KeyspaceImportRequest, metastorepb.KeyspaceImportResponse],
) (err error) {
	// The upload can take longer than the caller's token is valid.
	ctx := s.opts.DefaultServer.WithIdentityCache(stream.Context())
	if err := s.authorizeImport(ctx); err != nil {
		return err
	}
	if s.tenantRestore != nil {
		end, err := s.tenantRestore.acquireRestoreLock(ctx)
		if err != nil {
			return err
		}
		defer end()
	}
	first, err := intake.WithIdleTimeout(stream.Recv)
	if err != nil {
		return err
	}
	if s.tenantRestore != nil {
		if err := s.tenantRestore.resolveKeyspaceName(first); err != nil {
			return err
		}
	} else if first.Restore && first.Name == "" {
		return status.Error(codes.InvalidArgument, "this endpoint serves the default keyspace, which cannot be restored in place; "+
			"use the endpoint of another keyspace, or specify a keyspace name")
	}
	if err := state.CheckKeyspaceName(first.Name); err != nil {
		return rpcerr.ToGRPC(err)
	}
	snapshot, err := s.receiveUpload(ctx, stream, first)
	if err != nil {
		return err
	}
	defer snapshot.Close()
	leaseless, err := s.importSnapshotFile(ctx, snapshot.File, first)
	if err != nil {
		return err
	}
	k, err := s.findKeyspace(first.Name)
	if err != nil {
		return err
	}
	return stream.SendAndClose(&metastorepb.KeyspaceImportResponse{Keyspace: s.keyspaceToProto(k), Leaseless: int64(leaseless)})
}

// importSnapshotFile checks the contents of a snapshot and loads them into the keyspace. It returns the number of keys
// whose lease is missing from the snapshot.
func (s *KeyspacesServer) importSnapshotFile(
	ctx context.Context, file *etcdsnap.File, r *metastorepb.KeyspaceImportRequest,
) (leaseless int, err error) {
	if s.tenantRestore != nil {
		if err := s.tenantRestore.checkSnapshotLimits(ctx, file); err != nil {
			return 0, err
		}
	}
	if err := s.checkPasswordHashes(file); err != nil {
		return 0, err
	}
	k, end, err := s.beginImport(ctx, r)
	defer end()
	if err == nil {
		err = s.LoadSnapshot(ctx, k, file)
	}
	if err == nil || k == nil {
		return file.MissingLeaseKeyCount(), err
	}
	abandonErr := s.cleanUpFailedImport(ctx, k, r.Restore)
	// NotFound usually means that the cluster aborted the import and deleted the incomplete keyspace. The
	// exception is a restore whose original keyspace was deleted too.
	if status.Code(err) == codes.NotFound {
		originalDeleted := r.Restore && s.opts.Catalog.FindKeyspace(r.Name) == nil
		if !originalDeleted {
			return 0, errImportAborted
		}
	}
	if abandonErr != nil {
		return 0, status.Errorf(status.Code(err), "%s; %s", status.Convert(err).Message(), unknownImportOutcomeHint(r.Restore))
	}
	return 0, err
}

var errImportAborted = status.Error(codes.Aborted,
	"the cluster aborted the copy of the keyspace, usually because a member is out of space; see the members' logs for the cause")

// unknownImportOutcomeHint returns the advice to add to an error if it is unknown whether an import or
// restore completed.
func unknownImportOutcomeHint(restore bool) string {
	if restore {
		return "the keyspace may have been restored anyway; check its data before you retry the restore"
	}
	return "the import may have completed anyway; if it did not, the incomplete keyspace will be deleted soon; check " +
		"whether the keyspace exists before you retry the import"
}

// beginImport creates the keyspace into which the snapshot is loaded. The cluster deletes incomplete
// keyspaces that no member is importing, so beginImport also marks the import as running until end is called.
// For a tenant's restore, it retries while the keyspace is being moved or restored.
func (s *KeyspacesServer) beginImport(
	ctx context.Context, r *metastorepb.KeyspaceImportRequest,
) (k *state.Keyspace, end func(), err error) {
	for since := time.Now(); ; {
		end = s.opts.Catalog.BeginImport(r.Name)
		// Create the keyspace even if the client cancels. Otherwise it could be created without this member
		// knowing, and the member could not clean it up.
		k, err = s.createImportTarget(context.WithoutCancel(ctx), r)
		if s.tenantRestore == nil || k != nil || !isKeyspaceBusy(err) || time.Since(since) > keyspaceBusyTimeout {
			return k, end, err
		}
		// Do not mark the import as running while waiting. The mark would keep the cluster from cleaning up a
		// stalled earlier restore of this keyspace.
		end()
		select {
		case <-time.After(keyspaceBusyRetryInterval):
		case <-ctx.Done():
			return nil, func() {}, rpcerr.FromContext(ctx)
		}
	}
}

// createImportTarget creates the keyspace to load: a new keyspace for an import, or a staging keyspace for a
// restore.
func (s *KeyspacesServer) createImportTarget(ctx context.Context, r *metastorepb.KeyspaceImportRequest) (*state.Keyspace, error) {
	if !r.Restore {
		return s.createKeyspace(ctx, r.Name, r.Settings, true)
	}
	if r.Settings != nil {
		return nil, status.Error(codes.InvalidArgument,
			"settings cannot be specified for a restore, because the keyspace keeps its current settings")
	}
	if k := s.opts.Catalog.FindKeyspace(r.Name); k != nil && !k.Replication().IsWritable() {
		return nil, status.Errorf(codes.FailedPrecondition, "keyspace %q cannot be restored, because it is a replica or is fenced", r.Name)
	}
	identity, err := s.importIdentity(ctx)
	if err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	k, err := s.opts.Catalog.BeginRestore(ctx, identity, r.Name)
	if err == nil && s.tenantRestore != nil && !s.tenantRestore.isStagingKeyspace(k) {
		err = state.ErrKeyspaceNotFound
	}
	if err != nil {
		return k, addKeyspaceNameToError(rpcerr.ToGRPC(err), r.Name)
	}
	return k, nil
}

// checkPasswordHashes rejects a snapshot with a password hash that a client would not be allowed to set.
func (s *KeyspacesServer) checkPasswordHashes(file *etcdsnap.File) error {
	users, err := file.Users()
	if err != nil {
		return rpcerr.ToGRPC(fmt.Errorf("import: %w", err))
	}
	for _, u := range users {
		if err := s.opts.DefaultServer.CheckPasswordHash(string(u.Name), u.Password); err != nil {
			return err
		}
	}
	return nil
}

// LoadSnapshot proposes the contents of a snapshot file to the keyspace k in batches, and then opens k to clients. It
// is the last step of Import.
func (s *KeyspacesServer) LoadSnapshot(ctx context.Context, k *state.Keyspace, file *etcdsnap.File) error {
	pacer := pace.NewForProposals(s.opts.DefaultServer.ActivityCounter)
	lastLeaderCheck := time.Now()
	// Read the settings from the cluster-wide keyspace catalog, because the Raft group that holds the
	// keyspace's data may not store them.
	settings := s.opts.Catalog.CatalogEntry(k).Settings
	quota := access.EffectiveQuotaBytes(settings, s.opts.QuotaBytes)
	size := int64(0)
	count := 0
	file.SetFeatureLevel(s.opts.Backend.Keyspace().FeatureLevel())
	err := file.ExportRows(state.KeyspacePrefix(k.ID()), func(revisions []mvcc.Row, others *engine.Batch) error {
		for _, r := range revisions {
			size += int64(len(r.Key) + len(r.Value))
		}
		if count += len(revisions); count > mvcc.MaxKeys {
			return errTooManyRevisions
		}
		if quota >= 0 && size > quota {
			return errQuotaExceeded(quota)
		}
		if err := s.checkImportSpace(ctx); err != nil {
			return err
		}
		f := state.ImportChunk{RevisionRows: revisions}
		var err error
		if f.MetadataRows, err = state.MetadataRowsFromBatch(others); err != nil {
			return err
		}
		if err := s.proposeImportStep(ctx, k, state.NewImportRowsCommand(k.ID(), f)); err != nil {
			return err
		}
		if time.Since(lastLeaderCheck) > leaderCheckInterval {
			if err := s.opts.Catalog.AwaitKeyspace(ctx, k.Info().Name); err != nil {
				return err
			}
			lastLeaderCheck = time.Now()
		}
		return pacer.Pause(ctx)
	})
	if err != nil {
		return rpcerr.ToGRPC(fmt.Errorf("import: %w", err))
	}
	if !k.Stage().IsDuplicate() {
		return s.proposeImportStep(ctx, k, state.NewFinishImportCommand(k.ID()))
	}
	identity, err := s.importIdentity(ctx)
	if err == nil {
		err = s.opts.Catalog.FinishRestore(ctx, identity, k)
	}
	if err != nil {
		return rpcerr.ToGRPC(err)
	}
	return nil
}

// checkImportSpace returns an error if the members have no space for the next batch of an import. Each batch
// needs this check, because batches are applied even during a NOSPACE alarm, and other members may be
// importing concurrently.
func (s *KeyspacesServer) checkImportSpace(ctx context.Context) error {
	// Check with an empty PutRequest, because the NOSPACE alarm should block an import whenever it blocks
	// puts.
	if err := s.opts.DefaultServer.CheckNoSpaceAlarm(ctx, &pb.PutRequest{}); err != nil {
		return err
	}
	if s.tenantRestore != nil && !s.opts.Intake.HasQuotaFor(copyspace.TenantRestore) {
		return errTemporarilyNoSpace
	}
	return nil
}

var errTooManyRevisions = status.Errorf(codes.ResourceExhausted, "the snapshot contains more than %d revisions", mvcc.MaxKeys)

func errQuotaExceeded(quota int64) error {
	return status.Errorf(codes.ResourceExhausted, "the snapshot exceeds the keyspace's quota of %d bytes", quota)
}

// proposeImportStep proposes a command that adds rows to an imported keyspace or finishes the import, and
// waits until it is applied.
func (s *KeyspacesServer) proposeImportStep(ctx context.Context, k *state.Keyspace, c state.Command) error {
	identity, err := s.importIdentity(ctx)
	if err == nil {
		err = s.opts.Catalog.ProposeImport(ctx, identity, k, c)
	}
	if err != nil {
		return rpcerr.ToGRPC(err)
	}
	return nil
}

// cleanUpFailedImport deletes the keyspace of a failed import so that the client can retry immediately. If that fails,
// the cluster deletes the incomplete keyspace later (see KeyspaceCatalog.BeginImport).
func (s *KeyspacesServer) cleanUpFailedImport(ctx context.Context, k *state.Keyspace, restore bool) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), importCleanupTimeout)
	defer cancel()
	if restore { // do not call DeleteKeyspace: if the restore completed despite the error, k is now the live keyspace
		return s.opts.Catalog.AbortRestore(ctx, k)
	}
	identity, err := s.opts.DefaultServer.IdentifyCaller(ctx)
	if err == nil {
		err = s.opts.Catalog.DeleteKeyspace(ctx, identity, k.ID())
	}
	return err
}
