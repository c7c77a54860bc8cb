package dirswap

import (
	"errors"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/node/datadir"
	"metastore.io/metastore/server/sys/disk"
)

// These marker files identify the directories that a restore created or renamed. The name alone is not
// enough, because a user could have created a directory such as DIR.old-1. A restore moves or deletes a
// directory only if it contains a marker file, or a restore record with the same restore ID.
const (
	// workDirMarkerFile marks the work directory. A running restore holds a lock on this file.
	workDirMarkerFile = "RESTORING"
	// replacedDirMarkerPrefix, followed by the restore ID, is the name of the marker file that a restore
	// writes into the old data directory before replacing it.
	replacedDirMarkerPrefix = "REPLACED-"
)

func (s *Swap[R]) replacedDirMarkerName() string { return replacedDirMarkerPrefix + s.restoreID }

func unexpectedDirError(dir string) error {
	return failure.Errorf(failure.AlreadyExists, "%s already exists and does not belong to this restore; move it elsewhere", dir)
}

// listDir returns the entries of dir. isDir is false if dir is missing or is a file.
func (s *Swap[R]) listDir(dir string) (names []string, isDir bool, err error) {
	names, err = s.fs.List(dir)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return nil, false, nil
	}
	if err != nil {
		return nil, false, failure.WrapLocalIOError("list "+dir, err)
	}
	return names, true, nil
}

func (s *Swap[R]) hasMarkerFile(dir, marker string) (bool, error) {
	names, _, err := s.listDir(dir)
	return slices.Contains(names, marker), err
}

// createMarkerFile durably creates an empty marker file.
func (s *Swap[R]) createMarkerFile(dir, marker string) error {
	f, err := s.fs.Create(filepath.Join(dir, marker))
	if err == nil {
		err = errors.Join(f.Close(), s.fs.SyncDir(dir))
	}
	if err != nil {
		return failure.WrapLocalIOError("create a marker file in "+dir, err)
	}
	return nil
}

// removeReplacedDirMarker removes the REPLACED-ID marker file from a data directory whose replacement was
// abandoned or undone.
func (s *Swap[R]) removeReplacedDirMarker() error {
	marked, err := s.hasMarkerFile(s.DataDir, s.replacedDirMarkerName())
	if err != nil || !marked {
		return err
	}
	if err := s.fs.Remove(filepath.Join(s.DataDir, s.replacedDirMarkerName())); err != nil {
		return failure.WrapLocalIOError("remove the marker file from "+s.DataDir, err)
	}
	return nil
}

// hasPreviousDataDir reports whether s.previousDataDir holds the data directory that this restore replaced.
// It returns an error if the path holds an unrelated directory. The directory is identified by its marker
// file or, for restores by older versions that wrote no marker, by the restore record.
func (s *Swap[R]) hasPreviousDataDir() (bool, error) {
	if exists, err := s.dirExists(s.previousDataDir); err != nil || !exists {
		return false, err
	}
	if marked, err := s.hasMarkerFile(s.previousDataDir, s.replacedDirMarkerName()); err != nil || marked {
		return marked, err
	}
	for _, dir := range []string{s.DataDir, s.legacyNewDataDir, s.retainedAfterUndoDir, s.discardedAfterUndoDir} {
		record, err := s.ReadRecord(dir)
		if err != nil {
			return false, err
		}
		if record != nil && record.ReplacedDataDir && record.Args == nil {
			return true, nil
		}
	}
	return false, unexpectedDirError(s.previousDataDir)
}

// createWorkDir creates and locks the work directory.
func (s *Swap[R]) createWorkDir() (io.Closer, error) {
	if err := s.requireDirsAbsent(s.WorkDir); err != nil {
		return nil, err
	}
	if err := s.fs.MkdirAll(s.WorkDir); err != nil {
		return nil, failure.WrapLocalIOError("create "+s.WorkDir, err)
	}
	if err := s.createMarkerFile(s.WorkDir, workDirMarkerFile); err != nil {
		return nil, errors.Join(err, s.RemoveWorkDir())
	}
	return s.lockWorkDir()
}

func (s *Swap[R]) lockWorkDir() (io.Closer, error) {
	lock, err := s.fs.Lock(filepath.Join(s.WorkDir, workDirMarkerFile))
	if errors.Is(err, disk.ErrLocked) {
		return nil, failure.Errorf(failure.Failed, "another restore is running in %s", s.WorkDir)
	}
	if err != nil {
		return nil, failure.WrapLocalIOError("lock "+s.WorkDir, err)
	}
	return lock, nil
}

// RemoveWorkDir deletes the work directory. It fails if a running restore is using the directory.
func (s *Swap[R]) RemoveWorkDir() error {
	marked, err := s.hasMarkerFile(s.WorkDir, workDirMarkerFile)
	if err != nil {
		return err
	}
	if marked {
		lock, err := s.lockWorkDir()
		if err != nil {
			return err
		}
		// Close the lock file first: NFS cannot delete an open file.
		if err := errors.Join(s.removeAllExceptMarker(s.WorkDir, workDirMarkerFile), lock.Close()); err != nil {
			return failure.WrapLocalIOError("remove "+s.WorkDir, err)
		}
	}
	return s.removeDirIfHasMarkerFile(s.WorkDir, workDirMarkerFile)
}

// removeDirIfCreatedByRestore deletes dir if this restore created it.
func (s *Swap[R]) removeDirIfCreatedByRestore(dir string) error {
	record, err := s.ReadRecord(dir)
	if err != nil {
		return err
	}
	if record == nil {
		return s.removeDirIfHasMarkerFile(dir, "")
	}
	return s.removeDirIfHasMarkerFile(dir, restoreRecordFile)
}

// removeDirIfHasMarkerFile deletes dir if it contains the given marker file or is empty, and otherwise does nothing.
// The marker file is deleted last, so that an interrupted deletion can be retried. If dir contains files that
// neither a member nor a restore created, those files and the marker file are kept.
func (s *Swap[R]) removeDirIfHasMarkerFile(dir, marker string) error {
	names, isDir, err := s.listDir(dir)
	if err != nil || !isDir {
		return err
	}
	if len(names) > 0 && !slices.Contains(names, marker) {
		return nil
	}
	// Try Remove first. It deletes an empty directory, and deletes a symbolic link without touching its
	// target.
	if err = s.fs.Remove(dir); err != nil && len(names) > 0 {
		err = s.removeOwnedFiles(dir, marker)
	}
	if err == nil {
		err = s.fs.SyncDir(s.ParentDir())
	}
	if err != nil {
		return failure.WrapLocalIOError("remove "+dir, err)
	}
	return nil
}

func (s *Swap[R]) removeOwnedFiles(dir, marker string) error {
	owned, foreign, err := s.splitEntriesByOwner(dir)
	if err != nil {
		return err
	}
	for _, name := range owned {
		if name == marker {
			continue
		}
		if err := s.fs.RemoveAll(filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	if err := s.fs.SyncDir(dir); err != nil || len(foreign) > 0 {
		return err
	}
	return s.fs.RemoveAll(dir)
}

// splitEntriesByOwner splits the entries of dir into those that a member or a restore created (owned) and all
// others (foreign).
func (s *Swap[R]) splitEntriesByOwner(dir string) (owned, foreign []string, err error) {
	owned, others, err := datadir.ClassifyEntries(s.fs, dir)
	for _, name := range others {
		if name == restoreRecordFile || name == restoreRecordFile+".new" || name == workDirMarkerFile ||
			strings.HasPrefix(name, replacedDirMarkerPrefix) {
			owned = append(owned, name)
		} else {
			foreign = append(foreign, name)
		}
	}
	return owned, foreign, err
}

// removeAllExceptMarker durably deletes everything in dir except the given marker file.
func (s *Swap[R]) removeAllExceptMarker(dir, marker string) error {
	names, err := s.fs.List(dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if name == marker {
			continue
		}
		if err := s.fs.RemoveAll(filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	return s.fs.SyncDir(dir)
}
