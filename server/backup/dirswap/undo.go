package dirswap

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/node/datadir"
	"metastore.io/metastore/server/sys/shell"
)

// Undo puts the previous data directory back. The notice describes any data that remains.
// It requires a restore ID.
func (s *Swap[R]) Undo() (notice string, err error) {
	if err := s.undoRestore(); err != nil {
		return "", err
	}
	if notice, err = s.describeRetainedRestoredDir(); err != nil || notice != "" {
		return notice, err
	}
	return s.describeRetainedUserFiles(), nil
}

// Finish deletes the directory that the restore or its undo has kept. The notice describes any data that remains.
// It requires a restore ID.
func (s *Swap[R]) Finish() (notice string, err error) {
	if err := s.finishRestore(); err != nil {
		return "", err
	}
	return s.describeRetainedUserFiles(), nil
}

func (s *Swap[R]) undoRestore() error {
	record, err := s.ReadRecord(s.DataDir)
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
	if err := s.RemoveWorkDir(); err != nil {
		return err
	}
	return s.removeRestoredDirIfUnused()
}

// moveRestoredDirAside renames the restored data directory to s.retainedAfterUndoDir, so that the previous
// one can be moved back.
func (s *Swap[R]) moveRestoredDirAside() error {
	lock, err := s.lockDataDir()
	if err != nil {
		return err
	}
	defer func() { _ = lock.Close() }() // if Close fails, the lock is released when the process exits
	return s.renameDir(s.DataDir, s.retainedAfterUndoDir)
}

// removeRestoredDirIfUnused deletes the restored data directory during an undo, unless a member has started on it.
func (s *Swap[R]) removeRestoredDirIfUnused() error {
	record, err := s.ReadRecord(s.retainedAfterUndoDir)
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
func (s *Swap[R]) describeRetainedRestoredDir() (string, error) {
	record, err := s.ReadRecord(s.retainedAfterUndoDir)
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
	old, err := s.dirExists(s.DataDir)
	if err != nil {
		return "", err
	}
	advice := "to delete it, run metastore backup finish --data-dir=" + shell.Quote(s.DataDir) + " --once=" + s.restoreID
	if !old { // without a previous data directory, "backup finish" refuses to delete this one, so do not suggest it
		advice = "there was no data before the restore; delete the directory if it is no longer needed"
	}
	return fmt.Sprintf("the restored data is kept in %s (%s) because clients may have written to it; %s",
		s.retainedAfterUndoDir, humanize.IBytes(uint64(bytes)), advice), nil
}

// describeRetainedUserFiles returns a message that lists the user's files that prevented an old data
// directory from being deleted, or "" if there are none.
func (s *Swap[R]) describeRetainedUserFiles() string {
	for _, dir := range []string{s.discardedDataDir, s.discardedAfterUndoDir} {
		owned, foreign, err := s.splitEntriesByOwner(dir)
		if err != nil || len(foreign) == 0 {
			continue
		}
		if slices.Contains(owned, s.replacedDirMarkerName()) || slices.Contains(owned, restoreRecordFile) {
			return fmt.Sprintf("%s was not deleted because it contains files that do not belong to MetaStore: %s; "+
				"delete it when you no longer need them", dir, strings.Join(foreign, ", "))
		}
	}
	return ""
}

// removeDirRetainedByUndo deletes the restored data directory that "backup undo" retained because clients may
// have written to it.
func (s *Swap[R]) removeDirRetainedByUndo() error {
	exists, err := s.dirExists(s.DataDir)
	if err != nil {
		return err
	}
	record, err := s.ReadRecord(s.retainedAfterUndoDir)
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
			s.DataDir, s.restoreID)
	}
	return s.removeDirIfCreatedByRestore(s.discardedAfterUndoDir)
}

func (s *Swap[R]) finishRestore() error {
	record, err := s.ReadRecord(s.DataDir)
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
	return s.RemoveWorkDir()
}

// memberMayHaveStarted reports whether a member has started on a restored data directory, or the directory's
// MARKER file cannot be read. The data itself cannot show that no client wrote to it: a compaction, a revoked
// lease or a deleted keyspace leaves no trace to compare.
func (s *Swap[R]) memberMayHaveStarted(dir string) bool {
	m, err := datadir.ReadMetadata(s.fs, dir)
	return err != nil || m.StartCount > 0
}

// DescribeKeptDirs returns a message that lists the data directories that earlier restores keep next to this one,
// or "" if there are none.
func (s *Swap[R]) DescribeKeptDirs() (string, error) {
	names, _, err := s.listDir(s.ParentDir())
	base := filepath.Base(s.DataDir)
	names = slices.DeleteFunc(names, func(name string) bool {
		return !strings.HasPrefix(name, base+".written-") && !strings.HasPrefix(name, base+".before-")
	})
	if err != nil || len(names) == 0 {
		return "", err
	}
	return fmt.Sprintf("earlier restores keep %s in %s; to delete one, run metastore backup finish --data-dir=%s "+
		"--once=ID with the ID at the end of its name", strings.Join(names, ", "), s.ParentDir(), shell.Quote(s.DataDir)), nil
}
