// Package dirswap replaces a data directory with a restored one, and undoes or finishes the replacement. Every step
// can be repeated after a crash. The tests of package backup exercise it through real restores.
package dirswap

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"regexp"
	"syscall"

	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/node/datadir"
	"metastore.io/metastore/server/sys/disk"
	"metastore.io/metastore/server/sys/shell"
)

// Swap replaces a data directory with a restored one, and can undo the replacement. The new directory is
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
//
// R is the result of a restore, which the Record stores as JSON.
type Swap[R any] struct {
	fs        disk.FS
	restoreID string
	// DataDir is the absolute path of the directory to replace. The exported paths are read-only.
	DataDir string
	// WorkDir is the restore's temporary directory, and the other three paths are inside it. NewDataDir is
	// the data directory being built. SnapshotPath is the decoded snapshot of the default keyspace.
	// KeyspacesDir holds the snapshots of the other keyspaces.
	WorkDir, NewDataDir, SnapshotPath, KeyspacesDir                                string
	previousDataDir, discardedDataDir, retainedAfterUndoDir, discardedAfterUndoDir string
	// legacyNewDataDir is where older versions built the new data directory.
	legacyNewDataDir string
}

// dataDirLockFile is the file that package datadir locks while a member runs.
const dataDirLockFile = "LOCK"

var restoreIDPattern = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9._-]{0,62}[A-Za-z0-9])?$`)

// New returns the Swap for dir, without modifying anything. Without a restoreID, it cannot replace an existing directory.
func New[R any](f disk.FS, dir, restoreID string) (*Swap[R], error) {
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
	s := &Swap[R]{fs: f, DataDir: dir, restoreID: restoreID}
	s.WorkDir = dir + ".metastore-restore" + suffix
	s.legacyNewDataDir = dir + ".new" + suffix
	s.NewDataDir = filepath.Join(s.WorkDir, "data")
	s.SnapshotPath = filepath.Join(s.WorkDir, destination.SnapshotFile)
	s.KeyspacesDir = filepath.Join(s.WorkDir, "keyspaces")
	s.previousDataDir = dir + ".before" + suffix
	s.discardedDataDir = dir + ".old" + suffix
	s.discardedAfterUndoDir = dir + ".undone" + suffix
	s.retainedAfterUndoDir = dir + ".written" + suffix
	return s, nil
}

// ParentDir returns the directory that contains the data directory and the work directory.
func (s *Swap[R]) ParentDir() string { return filepath.Dir(s.DataDir) }

func (s *Swap[R]) dirExists(dir string) (bool, error) {
	_, err := s.fs.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, failure.WrapLocalIOError("check for "+dir, err)
	}
	return true, nil
}

func (s *Swap[R]) requireDirsAbsent(dirs ...string) error {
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

func (s *Swap[R]) dataDirExistsError() error {
	return failure.Errorf(failure.AlreadyExists, "data directory %s already exists; specify --once to replace it", s.DataDir)
}

// FindCompletedRestore checks whether a restore with the same ID (--once) has already created the data
// directory. It returns that restore's record, or nil. If no ID was specified, it fails if the data directory
// exists.
func (s *Swap[R]) FindCompletedRestore() (*Record[R], error) {
	exists, err := s.dirExists(s.DataDir)
	if err != nil {
		return nil, err
	}
	if s.restoreID == "" {
		if exists {
			return nil, s.dataDirExistsError()
		}
		return nil, nil
	}
	if record, err := s.ReadRecord(s.DataDir); err != nil || record != nil {
		return record, err
	}
	if undone, err := s.ReadRecord(s.retainedAfterUndoDir); err != nil || undone == nil {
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
		s.restoreID, s.retainedAfterUndoDir, next, shell.Quote(s.DataDir), s.restoreID)
}

// PrepareWorkDir rolls back an interrupted attempt, creates an empty work directory, and returns the lock on that
// directory.
func (s *Swap[R]) PrepareWorkDir() (io.Closer, error) {
	if err := s.RemoveWorkDir(); err != nil {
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
func (s *Swap[R]) rollBack() error {
	before, err := s.hasPreviousDataDir()
	if err == nil && before {
		err = s.renameDir(s.previousDataDir, s.DataDir)
	}
	if err != nil {
		return err
	}
	if err := s.removeReplacedDirMarker(); err != nil {
		return err
	}
	if record, err := s.ReadRecord(s.legacyNewDataDir); err != nil {
		return err
	} else if record != nil {
		if err := s.removeDirIfHasMarkerFile(s.legacyNewDataDir, restoreRecordFile); err != nil {
			return err
		}
	}
	return s.removeDirIfCreatedByRestore(s.discardedAfterUndoDir)
}

// CheckReplaceable returns an error unless the existing directory is empty or a MetaStore data directory. It
// also rejects a directory that contains the backup being restored. The source argument is the backup's local
// path, or "" if the backup is not local.
func (s *Swap[R]) CheckReplaceable(source string) error {
	if isSymlink(s.DataDir) { // rollBack has just moved back a link that an older version had moved aside
		return failure.Errorf(failure.Failed, "an interrupted restore of %s was rolled back; run the command again", s.DataDir)
	}
	if exists, err := s.dirExists(s.DataDir); err != nil || !exists {
		return err
	}
	owned, foreign, err := s.splitEntriesByOwner(s.DataDir)
	if err != nil {
		return failure.WrapLocalIOError("list "+s.DataDir, err)
	}
	if !datadir.IsEmptyOrDataDir(owned, foreign) {
		return failure.Errorf(failure.InvalidArgument, "--data-dir=%s is not a MetaStore data directory: it contains %q; --once "+
			"replaces only a data directory or an empty directory",
			s.DataDir, append(foreign, owned...)[0])
	}
	dir, dirErr := filepath.EvalSymlinks(s.DataDir)
	resolved, err := filepath.EvalSymlinks(source)
	if rel, _ := filepath.Rel(dir, resolved); source != "" && dirErr == nil && err == nil && filepath.IsLocal(rel) {
		return failure.Errorf(failure.InvalidArgument,
			"the source %s is inside --data-dir=%s, which the restore replaces; move the source elsewhere", source, s.DataDir)
	}
	return nil
}

// Install moves the completed new data directory into place.
func (s *Swap[R]) Install() error {
	// Delete the extracted snapshots first, so that a later crash does not leak them.
	for _, unpacked := range []string{s.SnapshotPath, s.KeyspacesDir} {
		if err := s.fs.RemoveAll(unpacked); err != nil {
			return failure.WrapLocalIOError("remove "+unpacked, err)
		}
	}
	exists, err := s.dirExists(s.DataDir)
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
		if err := s.createMarkerFile(s.DataDir, s.replacedDirMarkerName()); err != nil {
			return err
		}
		if err := s.renameDir(s.DataDir, s.previousDataDir); err != nil {
			return errors.Join(err, s.removeReplacedDirMarker())
		}
	}
	return s.renameDir(s.NewDataDir, s.DataDir)
}

// lockDataDir locks the data directory. It fails if a member is running on it.
func (s *Swap[R]) lockDataDir() (io.Closer, error) {
	lock, err := s.fs.Lock(filepath.Join(s.DataDir, dataDirLockFile))
	if errors.Is(err, disk.ErrLocked) {
		return nil, failure.Errorf(failure.Failed, "data directory %s is in use by another process", s.DataDir)
	}
	if err != nil {
		return nil, failure.WrapLocalIOError("lock the data directory", err)
	}
	return lock, nil
}

// renameDir durably renames a directory. It fails if the target exists.
func (s *Swap[R]) renameDir(from, to string) error {
	if err := s.requireDirsAbsent(to); err != nil {
		return err
	}
	err := s.fs.Rename(from, to)
	if err == nil {
		err = s.fs.SyncDir(s.ParentDir())
	}
	if errors.Is(err, syscall.EBUSY) || errors.Is(err, syscall.EXDEV) {
		return failure.Errorf(failure.InvalidArgument,
			"--data-dir=%s is a mount point; use a subdirectory of the volume: %w", s.DataDir, err)
	}
	if err != nil {
		return failure.WrapLocalIOError(fmt.Sprintf("rename %s to %s", from, to), err)
	}
	return nil
}
