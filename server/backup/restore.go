package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"

	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/dirswap"
	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/backup/pitr"
	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/node/storage"
	"metastore.io/metastore/server/store/etcdsnap"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk"
)

// RestoreOptions specifies the backup to restore and the member to restore it for.
type RestoreOptions struct {
	BackupName string
	Source     destination.Location
	Codec      CodecOptions
	// IsEtcdSnapshot means that BackupName is a raw snapshot file from etcd or MetaStore, without a manifest.
	IsEtcdSnapshot bool
	// ExpectedClusterID, if not empty, is the hexadecimal ID of the cluster that the backup must belong to.
	ExpectedClusterID string
	// RecoveryTarget, if set, means that BackupName is a change archive, and selects the recovery point.
	RecoveryTarget pitr.RecoveryTarget
	// TargetRevisionKeyspace is the keyspace that RecoveryTarget.Revision refers to; empty means the default
	// keyspace.
	TargetRevisionKeyspace string
	// MemberConfig is the configuration of the restored member, including its initial cluster, storage engine and
	// data directory.
	MemberConfig config.Config
	// RevisionBump, if not 0, is added to the current revision, and all earlier revisions are marked as
	// compacted.
	RevisionBump uint64
	// MaxFeatureLevel caps the feature level of the restored cluster; see storage.RestoreOptions.
	MaxFeatureLevel state.FeatureLevel
	// RestoreID is a caller-chosen ID (--once) that makes the restore idempotent and lets it replace an
	// existing data directory. Repeating a completed restore with the same ID does nothing, and fails if the
	// arguments differ or the source was replaced.
	RestoreID string
	Logger    *slog.Logger
}

// RestoreResult is the outcome of a restore, a load, or the verification of a change archive.
type RestoreResult struct {
	// Manifest is nil for a raw snapshot file.
	Manifest *Manifest `json:"manifest,omitempty"`
	// Revision is the current revision after the restore.
	Revision int64 `json:"revision"`
	// RecoveryPoint is the recovery point if the source is a change archive, and nil for a backup.
	RecoveryPoint *pitr.RecoveryPoint `json:"until,omitempty"`
	// RecoveryWindows lists the recovery windows. It is set only when a whole change archive was verified.
	RecoveryWindows []pitr.RecoveryWindow `json:"-"`
}

// Restore creates a member's data directory from a backup, a snapshot file or a change archive. It builds the
// new directory next to the old one, which is not modified until the new one is complete.
func Restore(ctx context.Context, o RestoreOptions) (*RestoreResult, error) {
	r, err := newRestorer(o)
	if err != nil {
		return nil, err
	}
	return r.restore(ctx)
}

// restorer holds the state of one call of Restore.
type restorer struct {
	opts        RestoreOptions
	sourceStore destination.Store
	dirSwap     *dirswap.Swap[RestoreResult]
	args        restoreArgs
	// snapshotFingerprint identifies the raw snapshot file being restored, so that a repeated restore can
	// detect that the file was replaced. It is set when the file is opened.
	snapshotFingerprint string
	// extractedKeyspaces lists the non-default keyspaces, whose snapshots are in the work directory.
	extractedKeyspaces []keyspaceTarEntry
}

func newRestorer(o RestoreOptions) (*restorer, error) {
	if err := errors.Join(validateClusterID(o.ExpectedClusterID), validateSourceName(o.BackupName),
		validateRecoveryTarget(o.RecoveryTarget, o.IsEtcdSnapshot),
		validateTargetKeyspace(o.RecoveryTarget, o.TargetRevisionKeyspace)); err != nil {
		return nil, err
	}
	if o.IsEtcdSnapshot && o.ExpectedClusterID != "" {
		return nil, failure.Errorf(failure.InvalidArgument,
			"--cluster-id cannot be used with --etcd-snapshot: a snapshot file contains no cluster ID")
	}
	r := &restorer{opts: o}
	var err error
	if r.sourceStore, err = o.Source.Open(); err != nil {
		return nil, err
	}
	if r.dirSwap, err = dirswap.New[RestoreResult](disk.OS(), o.MemberConfig.DataDir, o.RestoreID); err != nil {
		return nil, err
	}
	r.args = newRestoreArgs(o, r.sourceStore)
	r.opts.MemberConfig.DataDir = r.dirSwap.NewDataDir
	if err := r.opts.MemberConfig.Validate(); err != nil {
		return nil, failure.WithReason(failure.InvalidArgument, err)
	}
	return r, nil
}

func (r *restorer) restore(ctx context.Context) (*RestoreResult, error) {
	record, err := r.dirSwap.FindCompletedRestore()
	if err != nil {
		return nil, err
	}
	if record != nil {
		return r.handleRepeatedRestore(ctx, (*restoreRecord)(record))
	}
	if err := r.sourceStore.CheckAccess(ctx, false); err != nil {
		return nil, err
	}
	lock, err := r.dirSwap.PrepareWorkDir()
	if err != nil {
		return nil, err
	}
	done, err := r.buildAndReplaceDataDir(ctx)
	if failure.ReasonOf(err) == failure.NoSpace {
		if kept, _ := r.dirSwap.DescribeKeptDirs(); kept != "" { // the lack of space is the error to report
			err = fmt.Errorf("%w; %s", err, kept)
		}
	}
	if err := errors.Join(err, lock.Close(), r.dirSwap.RemoveWorkDir()); err != nil {
		return nil, err
	}
	return done, nil
}

func (r *restorer) buildAndReplaceDataDir(ctx context.Context) (*RestoreResult, error) {
	source, _ := r.sourceStore.LocalPath(r.opts.BackupName)
	if err := r.dirSwap.CheckReplaceable(source); err != nil {
		return nil, err
	}
	file, done, check, err := r.prepareSnapshot(ctx)
	if err != nil {
		return nil, err
	}
	if err := r.buildDataDir(ctx, file, check, done); err != nil {
		return nil, replaceTempPathInError(err, file, r.sourceStore, r.opts.BackupName)
	}
	return done, r.dirSwap.Install()
}

func (r *restorer) buildDataDir(ctx context.Context, file string, check etcdsnap.HashCheck, done *RestoreResult) error {
	f, err := etcdsnap.Open(file, check)
	if err != nil {
		return failure.WrapSnapshotFileError(err)
	}
	c, err := f.ValidateForRestore(0)
	if err := errors.Join(err, f.Close()); err != nil {
		return failure.WrapSnapshotFileError(err)
	}
	done.Revision = max(c.Revision, 1) + int64(r.opts.RevisionBump)
	err = storage.Restore(ctx, r.opts.MemberConfig, storage.RestoreOptions{
		SnapshotPath: file, HashCheck: etcdsnap.HashVerifiedByCaller, RevisionBumpAmount: r.opts.RevisionBump,
		AdditionalKeyspaces: toRestoredKeyspaces(r.extractedKeyspaces), MaxFeatureLevel: r.opts.MaxFeatureLevel,
	})
	if err != nil {
		return r.withFailureReason(err)
	}
	return r.dirSwap.WriteRecord(dirswap.Record[RestoreResult]{
		Result: *done, Args: r.args, SnapshotFingerprint: r.snapshotFingerprint,
	})
}

func (r *restorer) withFailureReason(err error) error {
	var coded *exit.Error
	switch {
	case disk.IsDiskFullError(err):
		return failure.Errorf(failure.NoSpace, "restore: %w", err)
	case errors.As(err, &coded) && coded.Code == exit.InvalidUsage, strings.Contains(err.Error(), "--bump-revision="):
		return failure.Errorf(failure.InvalidArgument, "restore: %w", err)
	case errors.As(err, &coded) && coded.Code == exit.DataCorrupt:
		return failure.Errorf(failure.Corrupt, "restore: %w", err)
	}
	return failure.WithReason(failure.Failed, fmt.Errorf("restore: %w", err))
}

// prepareSnapshot verifies the whole backup against its manifest and returns the local path of the default
// keyspace's snapshot.
func (r *restorer) prepareSnapshot(ctx context.Context) (string, *RestoreResult, etcdsnap.HashCheck, error) {
	if r.opts.IsEtcdSnapshot {
		file, err := r.fetchRawSnapshot(ctx)
		if err == nil {
			file, err = decompressSnapshotFile(ctx, file, func() (string, error) { return r.dirSwap.WorkDir, nil })
		}
		return file, &RestoreResult{}, etcdsnap.HashIfPresent, err
	}
	keys, err := r.opts.Codec.loadAgeIdentities()
	if err != nil {
		return "", nil, 0, err
	}
	if r.opts.RecoveryTarget.IsSet() {
		var done *RestoreResult
		done, r.extractedKeyspaces, err = extractRecoveryPoint(ctx, pitr.Archive{
			Store: r.sourceStore, Name: r.opts.BackupName, AgeIdentities: keys,
		}, pitr.NewRecoveryQuery(r.opts.RecoveryTarget, r.opts.TargetRevisionKeyspace, false),
			r.opts.ExpectedClusterID, r.dirSwap.SnapshotPath, r.dirSwap.KeyspacesDir, r.opts.Logger)
		return r.dirSwap.SnapshotPath, done, etcdsnap.HashVerifiedByCaller, err
	}
	m, err := findManifest(ctx, r.sourceStore, r.opts.BackupName, r.opts.ExpectedClusterID)
	if err != nil {
		return "", nil, 0, addChangeArchiveHint(ctx, r.sourceStore, r.opts.BackupName, err)
	}
	err = requireAgeIdentity(m, keys)
	requiredBytes := m.requiredRestoreSpaceBytes()
	if r.opts.MemberConfig.StorageEngine == config.EngineRocksDB {
		requiredBytes = m.requiredRocksDBRestoreSpaceBytes()
	}
	if err == nil {
		err = checkFreeSpace(r.dirSwap.ParentDir(), requiredBytes)
	}
	if err == nil {
		err = extractSnapshot(ctx, r.sourceStore, m, keys, r.dirSwap.SnapshotPath)
	}
	if err == nil {
		err = checkSnapshotMatchesManifest(m, r.dirSwap.SnapshotPath)
	}
	if err == nil {
		r.extractedKeyspaces, err = extractKeyspaces(ctx, r.sourceStore, m, keys, r.dirSwap.KeyspacesDir)
	}
	return r.dirSwap.SnapshotPath, &RestoreResult{Manifest: m}, etcdsnap.HashVerifiedByCaller, err
}

// fetchRawSnapshot returns the local path of a raw snapshot file. It downloads the file unless the
// destination is a local directory.
func (r *restorer) fetchRawSnapshot(ctx context.Context) (string, error) {
	source, size, err := r.sourceStore.Open(ctx, r.opts.BackupName)
	if err != nil {
		return "", err
	}
	defer func() { _ = source.Close() }() // a close error is harmless after only reading
	r.snapshotFingerprint = snapshotFingerprint(source, size)
	if err := checkFreeSpace(r.dirSwap.ParentDir(), requiredRestoreSpaceBytes(size)); err != nil {
		return "", err
	}
	if p, ok := r.sourceStore.LocalPath(r.opts.BackupName); ok {
		return p, nil
	}
	return r.dirSwap.SnapshotPath, downloadToFile(ctx, source, r.dirSwap.SnapshotPath)
}

func downloadToFile(ctx context.Context, source io.Reader, file string) error {
	f, err := os.OpenFile(file, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return failure.WrapLocalIOError("create file", err)
	}
	return errors.Join(copyRawSnapshot(ctx, source, f), f.Close())
}
