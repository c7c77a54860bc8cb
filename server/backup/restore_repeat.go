package backup

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"strings"
	"time"

	"metastore.io/metastore/server/backup/failure"
)

// restoreSourceCheckTimeout limits the check, made when a completed restore is run again, of whether the
// backup has changed since.
const restoreSourceCheckTimeout = 15 * time.Second

// handleRepeatedRestore handles a restore whose ID matches one that has already completed, by returning the
// earlier result. It fails if the arguments or the backup differ from the earlier restore. It succeeds even
// if the backup can no longer be read.
func (r *restorer) handleRepeatedRestore(ctx context.Context, first *restoreRecord) (*RestoreResult, error) {
	if all := first.describeChangedArgs(r.opts, r.args); len(all) > 0 {
		return nil, failure.Errorf(failure.AlreadyExists, "--once=%s has already restored %s with different arguments: %s; repeat "+
			"the original arguments, undo that restore, or use a different --once ID",
			r.opts.RestoreID, r.dirSwap.DataDir, strings.Join(all, ", "))
	}
	switch replaced, err := r.wasSourceReplaced(ctx, first); {
	case err != nil:
		r.opts.Logger.Warn("cannot check whether the source has changed since the restore", "error", err)
	case replaced:
		return nil, failure.Errorf(failure.AlreadyExists, "--once=%s has already restored %s to revision %d, and %q in %s has been "+
			"replaced since; undo that restore, or use a different --once ID",
			r.opts.RestoreID, r.dirSwap.DataDir, first.Result.Revision, r.opts.BackupName, r.sourceStore)
	}
	r.opts.Logger.Info("nothing to do: this restore has already completed", "once", r.opts.RestoreID, "data-dir",
		r.dirSwap.DataDir, "source", r.opts.BackupName, "revision", first.Result.Revision)
	return &first.Result, r.dirSwap.RemoveWorkDir()
}

// wasSourceReplaced reports whether the backup or raw snapshot file differs from the one that was restored.
// Change archives are not compared, because they keep growing.
func (r *restorer) wasSourceReplaced(ctx context.Context, first *restoreRecord) (bool, error) {
	if r.opts.RecoveryTarget.IsSet() {
		return false, nil
	}
	if first.Result.Manifest == nil && first.SnapshotFingerprint == "" {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, restoreSourceCheckTimeout)
	defer cancel()
	if err := r.sourceStore.CheckAccess(ctx, false); err != nil {
		return false, err
	}
	if restored := first.Result.Manifest; restored != nil {
		m, err := findManifest(ctx, r.sourceStore, r.opts.BackupName, r.opts.ExpectedClusterID)
		return err == nil && m.ManifestSHA256 != restored.ManifestSHA256, err
	}
	source, size, err := r.sourceStore.Open(ctx, r.opts.BackupName)
	if err != nil {
		return false, err
	}
	defer func() { _ = source.Close() }() // a close error is harmless after only reading
	return snapshotFingerprint(source, size) != first.SnapshotFingerprint, nil
}

// snapshotFingerprint identifies a snapshot file by its size and, if source supports random access, its last
// bytes. Both plain and compressed snapshots end with a checksum.
func snapshotFingerprint(source io.Reader, size int64) string {
	tail := make([]byte, sha256.Size)
	n := 0
	if at, ok := source.(io.ReaderAt); ok {
		// A read error is ignored here, because the restore reports it later when it reads the whole file.
		n, _ = at.ReadAt(tail, max(size-sha256.Size, 0))
	}
	return fmt.Sprintf("%d:%x", size, tail[:n])
}
