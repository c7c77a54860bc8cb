package backup

import (
	"context"
	"fmt"
	"path"
	"slices"
	"time"

	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
)

// commitMarkerFile is the base name of the commit marker, a file that a backup process writes just before it
// uploads the manifest. From then on, the manifest may reach the destination at any time, so a later attempt
// at the same backup must not delete that process's objects.
const commitMarkerFile = "completing"

// failedBackupCleanupTimeout limits how long the cleanup after a failed backup may take.
const failedBackupCleanupTimeout = 15 * time.Second

func (m *Manifest) commitMarkerName() string {
	return path.Join(m.Name, m.withAttemptSuffix(commitMarkerFile))
}

// deleteFilesOfEarlierAttempts deletes the files left by earlier processes that tried to take this backup.
// The before argument lists the files that existed before this process locked the backup's name, and own
// identifies those that MetaStore wrote.
//
// Each process writes a commit marker file just before it uploads its manifest. If an earlier process has
// such a marker, its objects are kept, because its manifest may still arrive. If it has none yet, it will see
// this process's lock and abort.
//
// The commit markers are read by name, because some object stores return stale listings. The manifest is read
// last, because a process writes its manifest before it deletes its commit marker.
func (t *backupWriter) deleteFilesOfEarlierAttempts(ctx context.Context, before []string, own backupFileInventory) error {
	if len(before) == 0 || !own.hasManifestOrMarker {
		return nil
	}
	if err := own.verifyOwnershipOfReservedFiles(ctx, t.dest, t.opts.BackupName, before); err != nil {
		return err
	}
	keepAttempt := map[string]bool{t.manifest.AttemptID: true}
	for _, file := range before {
		attempt, ok := own.attemptIDForFile(file)
		if _, known := keepAttempt[attempt]; !ok || known {
			continue
		}
		m := Manifest{Name: t.opts.BackupName, AttemptID: attempt}
		r, _, err := t.dest.Open(ctx, m.commitMarkerName())
		if err == nil {
			_ = r.Close() // the object was only opened, so a close error is harmless
		} else if failure.ReasonOf(err) != failure.NotFound {
			return err
		}
		keepAttempt[attempt] = err == nil
	}
	if _, err := t.checkBackupAbsent(ctx); err != nil {
		return err
	}
	return deleteMatchingObjects(ctx, t.dest, t.opts.BackupName, before, func(file string) bool {
		attempt, ok := own.attemptIDForFile(file)
		return ok && !keepAttempt[attempt]
	})
}

// deleteIncompleteBackup cleans up this process's files after a failed backup. It deletes nothing in these
// cases:
//
//   - Another process of the same Job has completed the backup.
//   - Another process has taken over the name lock (the file that reserves the backup's name).
//   - The manifest upload may have succeeded, or may still arrive.
//
// The name lock is deleted last, because another cluster may use the name from then on. If delayed requests
// could still modify objects, the lock is kept. The next process then finds a non-empty directory and chooses
// different object names, which those requests cannot affect.
func (t *backupWriter) deleteIncompleteBackup(ctx context.Context) error {
	if t.nameLockPath == "" || t.manifestMayExist {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), failedBackupCleanupTimeout)
	defer cancel()
	content, err := t.readNameLock(ctx)
	if err != nil {
		return err
	}
	if lostLock := content != "" && !t.isOwnNameLockContent(content); lostLock {
		return nil
	}
	if t.uploadStarted {
		_, err := readManifest(ctx, t.dest, t.opts.BackupName, "")
		if failure.ReasonOf(err) == failure.NotFound {
			err = t.deleteOwnObjects(ctx)
		}
		if err != nil {
			return fmt.Errorf("clean up the incomplete backup: %w", err)
		}
	}
	if t.requestsMayBeInFlight {
		return nil
	}
	return t.releaseNameLock(ctx)
}

func (t *backupWriter) deleteOwnObjects(ctx context.Context) error {
	files, err := t.dest.ListBackupFiles(ctx, t.opts.BackupName)
	if err != nil {
		return err
	}
	own := backupFileInventory{verifiedOwnedFiles: t.publishedObjectNames}
	own.addNamesFromMarkerFile(t.nameLockContent)
	return deleteMatchingObjects(ctx, t.dest, t.opts.BackupName, files, func(file string) bool {
		attempt, ok := own.attemptIDForFile(file)
		return ok && attempt == t.manifest.AttemptID
	})
}

// deleteMatchingObjects deletes the files of a backup for which match returns true, and aborts their
// interrupted uploads. The files must be sorted. They are deleted in reverse order, so that the commit
// marker, which identifies the objects as MetaStore's, is deleted after those objects.
func deleteMatchingObjects(ctx context.Context, s destination.Store, name string, files []string, match func(file string) bool) error {
	for _, file := range slices.Backward(files) {
		if match(file) {
			if err := s.Delete(ctx, path.Join(name, file)); err != nil {
				return err
			}
		}
	}
	// Append a temporary file suffix, so that match treats an interrupted upload like a temporary file.
	return s.AbortUploads(ctx, name, func(file string) bool { return match(file + destination.TempFileInfix + "00000") })
}
