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
	Name  string
	From  destination.Location
	Codec Codec
	// IsEtcdSnapshot means that BackupName is a raw snapshot file from etcd or MetaStore, without a manifest.
	EtcdSnapshot bool
	// ExpectedClusterID, if not empty, is the hexadecimal ID of the cluster that the backup must belong to.
	ClusterID string
	// RecoveryTarget, if set, means that BackupName is a change archive, and selects the recovery point.
	// TargetRevisionKeyspace is the keyspace that RecoveryTarget.Revision refers to; empty means the default
	// keyspace.
	Until    pitr.Target
	Keyspace string
	// Member is the configuration of the restored member, including its initial cluster, storage engine and
	// data directory.
	Member config.Config
	// BumpRevision, if not 0, is added to the current revision, and all earlier revisions are marked as
	// compacted.
	BumpRevision uint64
	// MaxLevel caps the feature level of the restored cluster; see storage.RestoreOptions.
	MaxLevel state.Level
	// RestoreID is a caller-chosen ID (--once) that makes the restore idempotent and lets it replace an
	// existing data directory. Repeating a completed restore with the same ID does nothing, and fails if the
	// arguments differ or the source was replaced.
	Once   string
	Logger *slog.Logger
}

// Result is the outcome of a restore, a load, or the verification of a change archive.
type Result struct {
	// Manifest is nil for a raw snapshot file.
	Manifest *Manifest `json:"manifest,omitempty"`
	// Revision is the current revision after the restore.
	Revision int64 `json:"revision"`
	// Point is the recovery point if the source is a change archive, and nil for a backup.
	Point *pitr.Point `json:"until,omitempty"`
	// Windows lists the recovery windows. It is set only when a whole change archive was verified.
	Windows []pitr.Window `json:"-"`
}

// Restore creates a member's data directory from a backup, a snapshot file or a change archive. It builds the
// new directory next to the old one, which is not modified until the new one is complete.
func Restore(ctx context.Context, o RestoreOptions) (*Result, error) {
	r, err := newRestorer(o)
	if err != nil {
		return nil, err
	}
	return r.restore(ctx)
}

// restorer holds the state of one call of Restore.
type restorer struct {
	opts RestoreOptions
	from destination.Store
	swap *dirSwap
	args restoreArgs
	// fingerprint identifies a raw snapshot file. It is set when the file is opened.
	fingerprint string
	// keyspaces lists the non-default keyspaces, whose snapshots are in the work directory.
	keyspaces []keyspaceEntry
}

func newRestorer(o RestoreOptions) (*restorer, error) {
	if err := errors.Join(checkClusterID(o.ClusterID), checkSourceName(o.Name), checkTarget(o.Until, o.EtcdSnapshot), checkTargetKeyspace(o.Until, o.Keyspace)); err != nil {
		return nil, err
	}
	if o.EtcdSnapshot && o.ClusterID != "" {
		return nil, failure.Errorf(failure.InvalidArgument, "--cluster-id cannot be used with --etcd-snapshot: a snapshot file contains no cluster ID")
	}
	r := &restorer{opts: o}
	var err error
	if r.from, err = o.From.Open(); err != nil {
		return nil, err
	}
	if r.swap, err = newDirSwap(disk.OS(), o.Member.DataDir, o.Once); err != nil {
		return nil, err
	}
	r.args, r.opts.Member.DataDir = newRestoreArgs(o, r.from), r.swap.newDir
	if err := r.opts.Member.Validate(); err != nil {
		return nil, failure.WithReason(failure.InvalidArgument, err)
	}
	return r, nil
}

func (r *restorer) restore(ctx context.Context) (*Result, error) {
	record, err := r.swap.completedRestore()
	if err != nil {
		return nil, err
	}
	if record != nil {
		return r.handleRepeat(ctx, record)
	}
	if err := r.from.Check(ctx, false); err != nil {
		return nil, err
	}
	lock, err := r.swap.prepare()
	if err != nil {
		return nil, err
	}
	done, err := r.buildAndReplace(ctx)
	if err := errors.Join(err, lock.Close(), r.swap.removeWorkDir()); err != nil {
		return nil, err
	}
	return done, nil
}

func (r *restorer) buildAndReplace(ctx context.Context) (*Result, error) {
	source, _ := r.from.LocalPath(r.opts.Name)
	if err := r.swap.checkReplaceable(source); err != nil {
		return nil, err
	}
	file, done, check, err := r.prepareSnapshot(ctx)
	if err != nil {
		return nil, err
	}
	if err := r.buildFrom(ctx, file, check, done); err != nil {
		return nil, replaceTempPath(err, file, r.from, r.opts.Name)
	}
	return done, r.swap.replace()
}

func (r *restorer) buildFrom(ctx context.Context, file string, check etcdsnap.HashCheck, done *Result) error {
	f, err := etcdsnap.Open(file, check)
	if err != nil {
		return failure.SnapshotFile(err)
	}
	var counters etcdsnap.Counters
	c, err := f.Inspect(0)
	if err == nil {
		counters, err = f.Counters()
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return failure.SnapshotFile(err)
	}
	done.Revision = max(c.Revision, 1) + int64(r.opts.BumpRevision)
	err = storage.Restore(ctx, r.opts.Member, storage.RestoreOptions{
		File: file, Check: etcdsnap.HashVerified, BumpRevision: r.opts.BumpRevision, Keyspaces: toRestoredKeyspaces(r.keyspaces), MaxLevel: r.opts.MaxLevel,
	})
	if err != nil {
		return r.wrapError(err)
	}
	return r.swap.writeRecord(restoreRecord{Result: *done, Args: r.args, Fingerprint: r.fingerprint, Counters: &counters})
}

func (r *restorer) wrapError(err error) error {
	var coded *exit.Error
	switch {
	case disk.IsFull(err):
		return failure.Errorf(failure.NoSpace, "restore: %w", err)
	case errors.As(err, &coded) && coded.Code == exit.Usage, strings.Contains(err.Error(), "--bump-revision="):
		return failure.Errorf(failure.InvalidArgument, "restore: %w", err)
	case errors.As(err, &coded) && coded.Code == exit.Corrupt:
		return failure.Errorf(failure.Corrupt, "restore: %w", err)
	}
	return failure.WithReason(failure.Failed, fmt.Errorf("restore: %w", err))
}

// prepareSnapshot verifies the whole backup against its manifest and returns the local path of the default
// keyspace's snapshot.
func (r *restorer) prepareSnapshot(ctx context.Context) (string, *Result, etcdsnap.HashCheck, error) {
	if r.opts.EtcdSnapshot {
		file, err := r.fetchRawSnapshot(ctx)
		if err == nil {
			file, err = decompress(ctx, file, func() (string, error) { return r.swap.workDir, nil })
		}
		return file, &Result{}, etcdsnap.HashIfPresent, err
	}
	keys, err := r.opts.Codec.identities()
	if err != nil {
		return "", nil, 0, err
	}
	if r.opts.Until.IsSet() {
		var done *Result
		done, r.keyspaces, err = extractPoint(ctx, pitr.Archive{Store: r.from, Name: r.opts.Name, Identities: keys}, pitr.NewQuery(r.opts.Until, r.opts.Keyspace, false), r.opts.ClusterID, r.swap.snapshotPath, r.swap.keyspacesDir, r.opts.Logger)
		return r.swap.snapshotPath, done, etcdsnap.HashVerified, err
	}
	m, err := findManifest(ctx, r.from, r.opts.Name, r.opts.ClusterID)
	if err != nil {
		return "", nil, 0, explainIfArchive(ctx, r.from, r.opts.Name, err)
	}
	err = checkIdentities(m, keys)
	if err == nil {
		err = checkFreeSpace(r.swap.parent(), m.restoreSpaceBytes())
	}
	if err == nil {
		err = extractSnapshot(ctx, r.from, m, keys, r.swap.snapshotPath)
	}
	if err == nil {
		err = checkContents(m, r.swap.snapshotPath)
	}
	if err == nil {
		r.keyspaces, err = extractKeyspaces(ctx, r.from, m, keys, r.swap.keyspacesDir)
	}
	return r.swap.snapshotPath, &Result{Manifest: m}, etcdsnap.HashVerified, err
}

// fetchRawSnapshot returns the local path of a raw snapshot file. It downloads the file unless the
// destination is a local directory.
func (r *restorer) fetchRawSnapshot(ctx context.Context) (string, error) {
	source, size, err := r.from.Open(ctx, r.opts.Name)
	if err != nil {
		return "", err
	}
	defer func() { _ = source.Close() }() // read-only
	r.fingerprint = snapshotFingerprint(source, size)
	if err := checkFreeSpace(r.swap.parent(), restoreSpaceBytes(size)); err != nil {
		return "", err
	}
	if p, ok := r.from.LocalPath(r.opts.Name); ok {
		return p, nil
	}
	return r.swap.snapshotPath, downloadToFile(ctx, source, r.swap.snapshotPath)
}

func downloadToFile(ctx context.Context, source io.Reader, file string) error {
	f, err := os.OpenFile(file, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return failure.LocalIO("create file", err)
	}
	return errors.Join(copyRaw(ctx, source, f), f.Close())
}
