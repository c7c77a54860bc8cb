package backup

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"regexp"
	"syscall"

	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/node/datadir"
	"metastore.io/metastore/server/sys/disk"
	"metastore.io/metastore/server/sys/shell"
)

// dataDirSwap replaces a data directory with a restored one, and can undo the replacement. The new directory is
// built in a work directory, DIR.metastore-restore-ID, where ID is the value of --once. Each step is a single
// rename, so the directories themselves show the progress:
//
//	DIR    .before-ID
//	old    -            not started, or the new directory is being built
//	-      old          the old directory has been moved aside
//	new    old          restored; awaiting finish or undo
//	new    -            restored without an old directory, or finished
//
// If --data-dir is a symbolic link, DIR is its target, and the link is left alone.
//
// An attempt that finds one of the first two states rolls back to the first and builds its own data
// directory. It never installs the directory of an earlier attempt, whose arguments or source may have
// differed.
//
// Undo renames DIR to .written-ID, and .before-ID back to DIR. If no member has started on .written-ID, it is
// renamed to .undone-ID and deleted; otherwise it is kept until finish deletes it. Finish renames .before-ID
// to .old-ID before deleting it, so that an undo never brings back a partially deleted directory.
type dataDirSwap struct {
	fs                 disk.FS
	dataDir, restoreID string
	// workDir is the restore's temporary directory, and the other three paths are inside it. newDataDir is
	// the data directory being built. snapshotPath is the decoded snapshot of the default keyspace.
	// keyspacesDir holds the snapshots of the other keyspaces.
	workDir, newDataDir, snapshotPath, keyspacesDir                                string
	previousDataDir, discardedDataDir, retainedAfterUndoDir, discardedAfterUndoDir string
	// legacyNewDataDir is where older versions built the new data directory.
	legacyNewDataDir string
}

// dataDirLockFile is the file that package datadir locks while a member runs.
const dataDirLockFile = "LOCK"

var restoreIDPattern = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9._-]{0,62}[A-Za-z0-9])?$`)

func newDataDirSwap(f disk.FS, dir, restoreID string) (*dataDirSwap, error) {
	if dir == "" {
		return nil, failure.Errorf(failure.InvalidArgument, "--data-dir is required")
	}
	if restoreID != "" && !restoreIDPattern.MatchString(restoreID) {
		return nil, failure.Errorf(failure.InvalidArgument,
			"--once=%s is not valid: expected at most 64 letters, digits, '.', '_' and '-'", restoreID)
	}
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, failure.Errorf(failure.InvalidArgument, "--data-dir: %w", err)
	}
	suffix := ""
	if restoreID != "" {
		suffix = "-" + restoreID
	}
	if dir, err = resolveDataDir(dir, suffix); err != nil {
		return nil, failure.Errorf(failure.InvalidArgument, "--data-dir: %w", err)
	}
	s := &dataDirSwap{fs: f, dataDir: dir, restoreID: restoreID}
	s.workDir, s.legacyNewDataDir = dir+".metastore-restore"+suffix, dir+".new"+suffix
	s.newDataDir, s.snapshotPath, s.keyspacesDir =
		filepath.Join(s.workDir, "data"), filepath.Join(s.workDir, snapshotFile), filepath.Join(s.workDir, "keyspaces")
	s.previousDataDir, s.discardedDataDir, s.discardedAfterUndoDir = dir+".before"+suffix, dir+".old"+suffix, dir+".undone"+suffix
	s.retainedAfterUndoDir = dir + ".written" + suffix
	return s, nil
}

func (s *dataDirSwap) parentDir() string { return filepath.Dir(s.dataDir) }

func (s *dataDirSwap) dirExists(dir string) (bool, error) {
	_, err := s.fs.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, failure.WrapLocalIOError("check for "+dir, err)
	}
	return true, nil
}

func (s *dataDirSwap) requireDirsAbsent(dirs ...string) error {
	for _, dir := range dirs {
		exists, err := s.dirExists(dir)
		if err != nil {
			return err
		}
		if exists {
			return unexpectedDirError(dir)
		}
	}
	return nil
}

func (s *dataDirSwap) dataDirExistsError() error {
	return failure.Errorf(failure.AlreadyExists, "data directory %s already exists; specify --once to replace it", s.dataDir)
}

// findCompletedRestore checks whether a restore with the same ID (--once) has already created the data
// directory. It returns that restore's record, or nil. If no ID was specified, it fails if the data directory
// exists.
func (s *dataDirSwap) findCompletedRestore() (*restoreRecord, error) {
	exists, err := s.dirExists(s.dataDir)
	if err != nil {
		return nil, err
	}
	if s.restoreID == "" {
		if exists {
			return nil, s.dataDirExistsError()
		}
		return nil, nil
	}
	if record, err := s.readRestoreRecord(s.dataDir); err != nil || record != nil {
		return record, err
	}
	if undone, err := s.readRestoreRecord(s.retainedAfterUndoDir); err != nil || undone == nil {
		return nil, err
	}
	// A restore with this ID was undone, but its data directory was retained. Reject a new restore with the
	// same ID, because "backup undo" and "backup finish" could not tell the two directories apart.
	next := "finish"
	if !exists {
		before, err := s.dirExists(s.previousDataDir)
		if err != nil {
			return nil, err
		}
		if !before {
			return nil, failure.Errorf(failure.AlreadyExists,
				"restore %s was undone, and its data is kept in %s; use a different --once ID", s.restoreID, s.retainedAfterUndoDir)
		}
		next = "undo" // the undo was interrupted, so tell the user to run it again
	}
	return nil, failure.Errorf(failure.AlreadyExists, "restore %s was undone, and its data is kept in %s; run metastore backup "+
		"%s --data-dir=%s --once=%s first, or use a different --once ID",
		s.restoreID, s.retainedAfterUndoDir, next, shell.Quote(s.dataDir), s.restoreID)
}

// prepareWorkDir rolls back an interrupted attempt, creates an empty work directory, and returns the lock on that
// directory.
func (s *dataDirSwap) prepareWorkDir() (io.Closer, error) {
	if err := s.removeWorkDir(); err != nil {
		return nil, err
	}
	if s.restoreID != "" {
		if err := s.rollBack(); err != nil {
			return nil, err
		}
		// These paths must be free, because "backup undo" and "backup finish" rename directories to them.
		if err := s.requireDirsAbsent(s.discardedDataDir, s.retainedAfterUndoDir, s.discardedAfterUndoDir); err != nil {
			return nil, err
		}
	}
	return s.createWorkDir()
}

// rollBack reverts a restore by moving the previous data directory back, if there is one. It then deletes the
// leftover directories of this restore that no client has written to.
func (s *dataDirSwap) rollBack() error {
	before, err := s.hasPreviousDataDir()
	if err == nil && before {
		err = s.renameDir(s.previousDataDir, s.dataDir)
	}
	if err != nil {
		return err
	}
	if err := s.removeReplacedDirMarker(); err != nil {
		return err
	}
	if record, err := s.readRestoreRecord(s.legacyNewDataDir); err != nil {
		return err
	} else if record != nil {
		if err := s.removeDirIfHasMarkerFile(s.legacyNewDataDir, restoreRecordFile); err != nil {
			return err
		}
	}
	return s.removeDirIfCreatedByRestore(s.discardedAfterUndoDir)
}

// checkReplaceable returns an error unless the existing directory is empty or a MetaStore data directory. It
// also rejects a directory that contains the backup being restored. The source argument is the backup's local
// path, or "" if the backup is not local.
func (s *dataDirSwap) checkReplaceable(source string) error {
	if isSymlink(s.dataDir) { // rollBack has just moved back a link that an older version had moved aside
		return failure.Errorf(failure.Failed, "an interrupted restore of %s was rolled back; run the command again", s.dataDir)
	}
	if exists, err := s.dirExists(s.dataDir); err != nil || !exists {
		return err
	}
	owned, foreign, err := s.splitEntriesByOwner(s.dataDir)
	if err != nil {
		return failure.WrapLocalIOError("list "+s.dataDir, err)
	}
	if !datadir.IsEmptyOrDataDir(owned, foreign) {
		return failure.Errorf(failure.InvalidArgument, "--data-dir=%s is not a MetaStore data directory: it contains %q; --once "+
			"replaces only a data directory or an empty directory",
			s.dataDir, append(foreign, owned...)[0])
	}
	dir, dirErr := filepath.EvalSymlinks(s.dataDir)
	resolved, err := filepath.EvalSymlinks(source)
	if rel, _ := filepath.Rel(dir, resolved); source != "" && dirErr == nil && err == nil && filepath.IsLocal(rel) {
		return failure.Errorf(failure.InvalidArgument,
			"the source %s is inside --data-dir=%s, which the restore replaces; move the source elsewhere", source, s.dataDir)
	}
	return nil
}

// installNewDataDir moves the completed new data directory into place.
func (s *dataDirSwap) installNewDataDir() error {
	// Delete the extracted snapshots first, so that a later crash does not leak them.
	for _, unpacked := range []string{s.snapshotPath, s.keyspacesDir} {
		if err := s.fs.RemoveAll(unpacked); err != nil {
			return failure.WrapLocalIOError("remove "+unpacked, err)
		}
	}
	exists, err := s.dirExists(s.dataDir)
	if err != nil {
		return err
	}
	if exists {
		if s.restoreID == "" {
			return s.dataDirExistsError()
		}
		lock, err := s.lockDataDir()
		if err != nil {
			return err
		}
		defer func() { _ = lock.Close() }() // if Close fails, the lock is released when the process exits
		if err := s.createMarkerFile(s.dataDir, s.replacedDirMarkerName()); err != nil {
			return err
		}
		if err := s.renameDir(s.dataDir, s.previousDataDir); err != nil {
			return errors.Join(err, s.removeReplacedDirMarker())
		}
	}
	return s.renameDir(s.newDataDir, s.dataDir)
}

// lockDataDir locks the data directory. It fails if a member is running on it.
func (s *dataDirSwap) lockDataDir() (io.Closer, error) {
	lock, err := s.fs.Lock(filepath.Join(s.dataDir, dataDirLockFile))
	if errors.Is(err, disk.ErrLocked) {
		return nil, failure.Errorf(failure.Failed, "data directory %s is in use by another process", s.dataDir)
	}
	if err != nil {
		return nil, failure.WrapLocalIOError("lock the data directory", err)
	}
	return lock, nil
}

// renameDir durably renames a directory. It fails if the target exists.
func (s *dataDirSwap) renameDir(from, to string) error {
	if err := s.requireDirsAbsent(to); err != nil {
		return err
	}
	err := s.fs.Rename(from, to)
	if err == nil {
		err = s.fs.SyncDir(s.parentDir())
	}
	if errors.Is(err, syscall.EBUSY) || errors.Is(err, syscall.EXDEV) {
		return failure.Errorf(failure.InvalidArgument,
			"--data-dir=%s is a mount point; use a subdirectory of the volume: %w", s.dataDir, err)
	}
	if err != nil {
		return failure.WrapLocalIOError(fmt.Sprintf("rename %s to %s", from, to), err)
	}
	return nil
}
