package backup

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/node/datadir"
	"metastore.io/metastore/server/sys/disk"
	"metastore.io/metastore/server/sys/shell"
)

// UndoRestore reverts the restore with the given ID. It moves the previous data directory back, if there was
// one, and deletes the restored directory. If a member has started on the restored directory, it is kept
// as DIR.written-ID, and notice reports its size and how to delete it. Files that a user added to the
// restored directory are also kept. UndoRestore is idempotent.
func UndoRestore(dir, restoreID string) (notice string, err error) {
	s, err := newDataDirSwapForID(dir, restoreID)
	if err != nil {
		return "", err
	}
	if err := s.undoRestore(); err != nil {
		return "", err
	}
	if notice, err = s.describeRetainedRestoredDir(); err != nil || notice != "" {
		return notice, err
	}
	return s.describeRetainedUserFiles(), nil
}

// FinishRestore deletes the data directory that the restore with the given ID replaced, after which
// UndoRestore is no longer possible. After UndoRestore, it instead deletes the restored directory if that was
// kept. Files that a user added to the deleted directory are kept, and notice reports where. FinishRestore is
// idempotent.
func FinishRestore(dir, restoreID string) (notice string, err error) {
	s, err := newDataDirSwapForID(dir, restoreID)
	if err != nil {
		return "", err
	}
	if err := s.finishRestore(); err != nil {
		return "", err
	}
	return s.describeRetainedUserFiles(), nil
}

func newDataDirSwapForID(dir, restoreID string) (*dataDirSwap, error) {
	if restoreID == "" {
		return nil, failure.Errorf(failure.InvalidArgument, "--once is required: specify the ID of the restore")
	}
	return newDataDirSwap(disk.OS(), dir, restoreID)
}

func (s *dataDirSwap) undoRestore() error {
	record, err := s.readRestoreRecord(s.dataDir)
	if err != nil {
		return err
	}
	before, err := s.hasPreviousDataDir()
	if err != nil {
		return err
	}
	if record != nil && record.ReplacedDataDir && !before {
		return failure.Errorf(failure.Failed,
			"cannot undo restore %s: it was finished, and the previous data directory has been deleted", s.restoreID)
	}
	if record != nil {
		if err := s.moveRestoredDirAside(); err != nil {
			return err
		}
	}
	if err := s.rollBack(); err != nil {
		return err
	}
	if err := s.removeWorkDir(); err != nil {
		return err
	}
	return s.removeRestoredDirIfUnused()
}

// moveRestoredDirAside renames the restored data directory to s.retainedAfterUndoDir, so that the previous
// one can be moved back.
func (s *dataDirSwap) moveRestoredDirAside() error {
	lock, err := s.lockDataDir()
	if err != nil {
		return err
	}
	defer func() { _ = lock.Close() }() // if Close fails, the lock is released when the process exits
	return s.renameDir(s.dataDir, s.retainedAfterUndoDir)
}

// removeRestoredDirIfUnused deletes the restored data directory during an undo, unless a member has started on it.
func (s *dataDirSwap) removeRestoredDirIfUnused() error {
	record, err := s.readRestoreRecord(s.retainedAfterUndoDir)
	if err != nil {
		return err
	}
	if record != nil && !s.memberMayHaveStarted(s.retainedAfterUndoDir) {
		if err := s.renameDir(s.retainedAfterUndoDir, s.discardedAfterUndoDir); err != nil {
			return err
		}
	}
	return s.removeDirIfCreatedByRestore(s.discardedAfterUndoDir)
}

// describeRetainedRestoredDir returns a message that tells the user where "backup undo" retained the restored
// data directory and how to delete it. It returns "" if no directory was retained.
func (s *dataDirSwap) describeRetainedRestoredDir() (string, error) {
	record, err := s.readRestoreRecord(s.retainedAfterUndoDir)
	if err != nil || record == nil {
		return "", err
	}
	var bytes int64
	err = filepath.WalkDir(s.retainedAfterUndoDir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		info, err := d.Info()
		if err == nil {
			bytes += info.Size()
		}
		return err
	})
	if err != nil {
		return "", failure.WrapLocalIOError("measure the restored data directory", err)
	}
	old, err := s.dirExists(s.dataDir)
	if err != nil {
		return "", err
	}
	advice := "to delete it, run metastore backup finish --data-dir=" + shell.Quote(s.dataDir) + " --once=" + s.restoreID
	if !old { // without a previous data directory, "backup finish" refuses to delete this one, so do not suggest it
		advice = "there was no data before the restore; delete the directory if it is no longer needed"
	}
	return fmt.Sprintf("the restored data is kept in %s (%s) because clients may have written to it; %s",
		s.retainedAfterUndoDir, humanize.IBytes(uint64(bytes)), advice), nil
}

// describeRetainedUserFiles returns a message that lists the user's files that prevented an old data
// directory from being deleted, or "" if there are none.
func (s *dataDirSwap) describeRetainedUserFiles() string {
	for _, dir := range []string{s.discardedDataDir, s.discardedAfterUndoDir} {
		owned, foreign, err := s.splitEntriesByOwner(dir)
		if err == nil && len(foreign) > 0 &&
			(slices.Contains(owned, s.replacedDirMarkerName()) || slices.Contains(owned, restoreRecordFile)) {
			return fmt.Sprintf("%s was not deleted because it contains files that do not belong to MetaStore: %s; "+
				"delete it when you no longer need them", dir, strings.Join(foreign, ", "))
		}
	}
	return ""
}

// removeDirRetainedByUndo deletes the restored data directory that "backup undo" retained because clients may
// have written to it.
func (s *dataDirSwap) removeDirRetainedByUndo() error {
	exists, err := s.dirExists(s.dataDir)
	if err != nil {
		return err
	}
	record, err := s.readRestoreRecord(s.retainedAfterUndoDir)
	if err != nil {
		return err
	}
	if exists && record != nil {
		if err := s.renameDir(s.retainedAfterUndoDir, s.discardedAfterUndoDir); err != nil {
			return err
		}
	}
	deletionStarted, err := s.dirExists(s.discardedAfterUndoDir)
	if err != nil {
		return err
	}
	if !deletionStarted || !exists {
		return failure.Errorf(failure.Failed, "data directory %s was not created by restore %s; nothing was deleted",
			s.dataDir, s.restoreID)
	}
	return s.removeDirIfCreatedByRestore(s.discardedAfterUndoDir)
}

func (s *dataDirSwap) finishRestore() error {
	record, err := s.readRestoreRecord(s.dataDir)
	if err != nil {
		return err
	}
	if record == nil {
		return s.removeDirRetainedByUndo()
	}
	before, err := s.hasPreviousDataDir()
	if err != nil {
		return err
	}
	if before {
		if err := s.renameDir(s.previousDataDir, s.discardedDataDir); err != nil {
			return err
		}
	}
	_, isDir, err := s.listDir(s.discardedDataDir)
	// Older versions did not mark the replaced directory, so add the marker file that the deletion requires.
	if isDir && record.ReplacedDataDir && record.Args == nil {
		err = s.createMarkerFile(s.discardedDataDir, s.replacedDirMarkerName())
	}
	if err == nil {
		err = s.removeDirIfHasMarkerFile(s.discardedDataDir, s.replacedDirMarkerName())
	}
	if err != nil {
		return err
	}
	return s.removeWorkDir()
}

// memberMayHaveStarted reports whether a member has started on a restored data directory, or the directory's
// MARKER file cannot be read. The data itself cannot show that no client wrote to it: a compaction, a revoked
// lease or a deleted keyspace leaves no trace to compare.
func (s *dataDirSwap) memberMayHaveStarted(dir string) bool {
	m, err := datadir.ReadMetadata(s.fs, dir)
	return err != nil || m.StartCount > 0
}

// describeKeptDirs returns a message that lists the data directories that earlier restores keep next to this one,
// or "" if there are none.
func (s *dataDirSwap) describeKeptDirs() (string, error) {
	names, _, err := s.listDir(s.parentDir())
	base := filepath.Base(s.dataDir)
	names = slices.DeleteFunc(names, func(name string) bool {
		return !strings.HasPrefix(name, base+".written-") && !strings.HasPrefix(name, base+".before-")
	})
	if err != nil || len(names) == 0 {
		return "", err
	}
	return fmt.Sprintf("earlier restores keep %s in %s; to delete one, run metastore backup finish --data-dir=%s "+
		"--once=ID with the ID at the end of its name", strings.Join(names, ", "), s.parentDir(), shell.Quote(s.dataDir)), nil
}
