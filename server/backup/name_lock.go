package backup

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"path"
	"slices"
	"strings"

	"metastore.io/metastore/server/backup/failure"
)

// nameLockFilePrefix, followed by a cluster ID, is the file name of a name lock. A cluster writes that file
// to reserve a backup's name while it takes the backup.
const nameLockFilePrefix = "taking-"

// acquireNameLock reserves the backup's name, so that two clusters that use the same name concurrently do not
// mix their objects.
//
// Not every object store has locks or conditional writes, so each cluster first writes its own lock file and
// then looks for others. If two clusters use the same name, at least one of them sees the other's lock or
// manifest and aborts; both may do so. The lock of a killed process remains, and blocks other clusters but
// not its own.
//
// Two processes of the same cluster can therefore take the same backup, for example when a Job replaces a pod
// on an unresponsive node. The later process writes its own ID into the lock. The earlier process rereads the
// lock before each object becomes visible, and aborts. One of its requests may still arrive much later, so
// the later process uses different object names. The later process also deletes the earlier one's objects,
// because they could fill the destination. The lock lists which files those are; see backupFileInventory.
//
// If a retention policy prevents overwriting the earlier lock, the later process continues under that lock
// and deletes nothing. Both processes may then finish, and the backup is that of one of them.
func (t *backupWriter) acquireNameLock(ctx context.Context) error {
	id := rand.Text()
	earlier, err := t.dest.ListBackupFiles(ctx, t.opts.BackupName)
	if err != nil {
		return err
	}
	t.nameLockPath = path.Join(t.opts.BackupName, nameLockFilePrefix+t.manifest.ClusterID)
	if t.previousNameLockContent, err = t.readNameLock(ctx); err != nil { // read the lock by name, because the listing may be stale
		return err
	}
	t.requestsMayBeInFlight = t.previousNameLockContent != ""
	var own backupFileInventory
	own.addNamesFromMarkerFile(t.previousNameLockContent)
	next := own // carry over the file names from the old lock file, so that they can still be cleaned up if this process crashes
	if t.requestsMayBeInFlight || len(earlier) > 0 {
		t.manifest.AttemptID = id
	} else {
		next.reserveFileNames(t.manifest.snapshotObject().name, t.manifest.keyspacesObject().name, t.manifest.commitMarkerName())
	}
	t.nameLockContent = next.buildMarkerContent(t.manifest.ClusterID, id)
	lockErr := t.writeNameLock(ctx)
	if failure.ReasonOf(lockErr) == failure.DestinationFull {
		if err := t.freeSpaceForNameLock(ctx, earlier, own); err != nil {
			return err
		}
		lockErr = t.writeNameLock(ctx)
	}
	if lockErr != nil {
		mayKeepPreviousLock := t.previousNameLockContent != "" && failure.ReasonOf(lockErr) != failure.Unreachable
		if !mayKeepPreviousLock {
			return lockErr
		}
	}
	files, err := t.dest.ListBackupFiles(ctx, t.opts.BackupName)
	if err != nil {
		return err
	}
	if err := t.checkNoNameConflict(files); err != nil {
		return err
	}
	if err = lockErr; err == nil {
		err = t.deleteFilesOfEarlierAttempts(ctx, earlier, own)
	}
	if err != nil {
		t.opts.Logger.Warn("could not delete the files of an earlier attempt; they remain until the backup is deleted", "error", err)
	}
	return nil
}

func (t *backupWriter) writeNameLock(ctx context.Context) error {
	return t.dest.Put(ctx, t.nameLockPath, bytes.NewReader([]byte(t.nameLockContent)), maxManifestBytes)
}

// freeSpaceForNameLock deletes the files of earlier attempts at this backup when the destination is too full
// to store even the lock file. It deletes the existing lock file first, so that an earlier process that is
// still running notices and aborts.
func (t *backupWriter) freeSpaceForNameLock(ctx context.Context, earlier []string, own backupFileInventory) error {
	if err := t.checkNoNameConflict(earlier); err != nil {
		return err
	}
	if err := t.dest.Delete(ctx, t.nameLockPath); err != nil {
		return err
	}
	t.previousNameLockContent = ""
	return t.deleteFilesOfEarlierAttempts(ctx, earlier, own)
}

// checkNoNameConflict returns an error if the backup's name is already in use: files contains a manifest or
// another cluster's lock file.
func (t *backupWriter) checkNoNameConflict(files []string) error {
	for _, file := range files {
		if file == manifestFile {
			return failure.Errorf(failure.AlreadyExists,
				"backup %q was created in %s by another process in the meantime", t.opts.BackupName, t.dest)
		}
		if other, ok := strings.CutPrefix(file, nameLockFilePrefix); ok && other != t.manifest.ClusterID &&
			nameLockFilePattern.MatchString(file) {
			return failure.Errorf(failure.AlreadyExists, "cluster %s has already started backup %q in %s: use another name or prefix, "+
				"or delete that backup if it is no longer running",
				other, t.opts.BackupName, t.dest)
		}
	}
	return nil
}

// readNameLock returns the content of the lock file that reserves the backup's name, or "" if the file does
// not exist.
func (t *backupWriter) readNameLock(ctx context.Context) (string, error) {
	return readMarkerFile(ctx, t.dest, t.nameLockPath)
}

// isOwnNameLockContent reports whether the content of the backup's lock file shows that this process still
// holds the lock. It accepts both the content that this process wrote and the previous content, because some
// object stores refuse to overwrite an object or serve the old version for a while.
func (t *backupWriter) isOwnNameLockContent(content string) bool {
	isPrevious := content != "" && content == t.previousNameLockContent
	return content == t.nameLockContent || isPrevious
}

// checkNameLockHeld returns an error if this process no longer holds the lock on the backup's name. That
// happens when another process starts, completes or deletes the same backup.
func (t *backupWriter) checkNameLockHeld(ctx context.Context) error {
	content, err := t.readNameLock(ctx)
	if err != nil || t.isOwnNameLockContent(content) {
		return err
	}
	if _, err := t.checkBackupAbsent(ctx); err != nil {
		return err
	}
	return failure.Errorf(failure.Failed,
		"aborting because another process has started to take or delete backup %q in %s", t.opts.BackupName, t.dest)
}

// checkBeforePublish is called just before an uploaded object becomes visible. It fails if this process has
// lost the lock on the backup's name, or if a complete backup exists, whose objects must not be overwritten.
func (t *backupWriter) checkBeforePublish(ctx context.Context) error {
	if err := t.checkNameLockHeld(ctx); err != nil {
		return err
	}
	if _, err := t.checkBackupAbsent(ctx); err != nil {
		return err
	}
	t.requestsMayBeInFlight = true
	return nil
}

// writeChecksumFile records an object's SHA-256 in a separate file, before the object becomes visible. A
// later cleanup uses that file to tell the object from a user's file of the same name; see backupFileInventory. An
// object whose name contains a random attempt ID needs no such proof, and is skipped.
func (t *backupWriter) writeChecksumFile(ctx context.Context, object, sha256 string) error {
	receipt := path.Join(t.opts.BackupName, checksumFilePrefix+sha256)
	if t.manifest.AttemptID != "" || slices.Contains(t.checksumFileNames, receipt) {
		return nil
	}
	t.checksumFileNames = append(t.checksumFileNames, receipt)
	t.publishedObjectNames = append(t.publishedObjectNames, path.Base(object))
	return t.dest.Put(ctx, receipt, strings.NewReader(t.nameLockContent), maxManifestBytes)
}

// eofHookReader wraps r and calls onEOF when r reaches EOF. If onEOF fails, Read returns that error instead
// of io.EOF, which makes the destination discard the upload.
type eofHookReader struct {
	r     io.Reader
	onEOF func() error
}

func (g *eofHookReader) Read(b []byte) (int, error) {
	n, err := g.r.Read(b)
	if errors.Is(err, io.EOF) {
		if err := g.onEOF(); err != nil {
			return n, err
		}
	}
	return n, err
}

// releaseNameLock deletes the lock file that reserves the backup's name. If files from an earlier attempt
// remain, it keeps the lock file, because a later cleanup needs the file names listed in it.
func (t *backupWriter) releaseNameLock(ctx context.Context) error {
	if t.nameLockPath == "" {
		return nil
	}
	if own := new(backupFileInventory); own.addNamesFromMarkerFile(t.previousNameLockContent) {
		files, err := t.dest.ListBackupFiles(ctx, t.opts.BackupName)
		if err == nil {
			err = own.verifyOwnershipOfReservedFiles(ctx, t.dest, t.opts.BackupName, files)
		}
		if err != nil || slices.ContainsFunc(files, func(file string) bool {
			attempt, ok := own.attemptIDForFile(file)
			return ok && attempt == ""
		}) {
			return err
		}
	}
	return t.dest.Delete(ctx, t.nameLockPath)
}

// checkNameLockOwner returns an error unless an incomplete backup belongs to the given cluster: it must have
// a lock file of that cluster, and none of another cluster.
func checkNameLockOwner(locks []string, clusterID string) error {
	if len(locks) == 0 {
		return failure.Errorf(failure.WrongCluster,
			"cannot determine which cluster wrote these files: there is neither a manifest nor a lock file")
	}
	for _, file := range locks {
		if err := failure.CheckClusterID(strings.TrimPrefix(file, nameLockFilePrefix), clusterID); err != nil {
			return err
		}
	}
	return nil
}
