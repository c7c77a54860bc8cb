package backup

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk"
	"metastore.io/metastore/server/tools/check"
)

// UndoRestore reverts the restore with the given ID. It moves the previous data directory back, if there was
// one, and deletes the restored directory. If clients may have written to the restored directory, it is kept
// as DIR.written-ID, and notice reports its size and how to delete it. Files that a user added to the
// restored directory are also kept. UndoRestore is idempotent.
func Undo(dir, restoreID string) (notice string, err error) {
	s, err := newDirSwapForID(dir, restoreID)
	if err != nil {
		return "", err
	}
	if err := s.undo(); err != nil {
		return "", err
	}
	if notice, err = s.describeKeptData(); err != nil || notice != "" {
		return notice, err
	}
	return s.describeForeignFiles(), nil
}

// FinishRestore deletes the data directory that the restore with the given ID replaced, after which
// UndoRestore is no longer possible. After UndoRestore, it instead deletes the restored directory if that was
// kept. Files that a user added to the deleted directory are kept, and notice reports where. FinishRestore is
// idempotent.
func Finish(dir, restoreID string) (notice string, err error) {
	s, err := newDirSwapForID(dir, restoreID)
	if err != nil {
		return "", err
	}
	if err := s.finish(); err != nil {
		return "", err
	}
	return s.describeForeignFiles(), nil
}

func newDirSwapForID(dir, restoreID string) (*dirSwap, error) {
	if restoreID == "" {
		return nil, failure.Errorf(failure.InvalidArgument, "--once is required: specify the ID of the restore")
	}
	return newDirSwap(disk.OS(), dir, restoreID)
}

func (s *dirSwap) undo() error {
	record, err := s.readRecord(s.dir)
	if err != nil {
		return err
	}
	before, err := s.hasPrevious()
	if err != nil {
		return err
	}
	if record != nil && record.Replaced && !before {
		return failure.Errorf(failure.Failed, "cannot undo restore %s: it was finished, and the previous data directory has been deleted", s.restoreID)
	}
	if record != nil {
		if err := s.moveRestoredAside(); err != nil {
			return err
		}
	}
	if err := s.rollBack(); err != nil {
		return err
	}
	if err := s.removeWorkDir(); err != nil {
		return err
	}
	return s.removeIfUnwritten()
}

// moveRestoredAside renames the restored data directory to s.writtenDir.
func (s *dirSwap) moveRestoredAside() error {
	lock, err := s.lock()
	if err != nil {
		return err
	}
	defer func() { _ = lock.Close() }() // the lock is released on process exit at the latest
	return s.rename(s.dir, s.writtenDir)
}

// removeIfUnwritten deletes the restored data directory if no client has written to it. It runs after the
// previous directory is back in place, because reading a corrupt or very large data directory may crash the
// process.
func (s *dirSwap) removeIfUnwritten() error {
	record, err := s.readRecord(s.writtenDir)
	if err != nil {
		return err
	}
	if record != nil && !mayHaveWrites(s.writtenDir, record) {
		if err := s.rename(s.writtenDir, s.undoneDir); err != nil {
			return err
		}
	}
	return s.removeIfRestored(s.undoneDir)
}

// describeKeptData returns a message about the restored data directory that an undo kept, or "" if none was
// kept.
func (s *dirSwap) describeKeptData() (string, error) {
	record, err := s.readRecord(s.writtenDir)
	if err != nil || record == nil {
		return "", err
	}
	var bytes int64
	err = filepath.WalkDir(s.writtenDir, func(_ string, d fs.DirEntry, err error) error {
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
		return "", failure.LocalIO("measure the restored data directory", err)
	}
	old, err := s.exists(s.dir)
	if err != nil {
		return "", err
	}
	advice := "to delete it, run metastore backup finish --data-dir=" + s.dir + " --once=" + s.restoreID
	if !old { // finish refuses to delete the only data
		advice = "there was no data before the restore; delete the directory if it is no longer needed"
	}
	return fmt.Sprintf("the restored data is kept in %s (%s) because clients may have written to it; %s", s.writtenDir, humanize.IBytes(uint64(bytes)), advice), nil
}

// describeForeignFiles returns a message about the user's files that removeIfMarked kept, or "" if there are
// none.
func (s *dirSwap) describeForeignFiles() string {
	for _, dir := range []string{s.discardedDir, s.undoneDir} {
		owned, foreign, err := s.classifyEntries(dir)
		if err == nil && len(foreign) > 0 && (slices.Contains(owned, s.replacedMarker()) || slices.Contains(owned, restoreRecordFile)) {
			return fmt.Sprintf("%s was not deleted because it contains files that do not belong to MetaStore: %s; delete it when you no longer need them", dir, strings.Join(foreign, ", "))
		}
	}
	return ""
}

// finishUndone deletes the restored data directory that an undo kept.
func (s *dirSwap) finishUndone() error {
	exists, err := s.exists(s.dir)
	if err != nil {
		return err
	}
	record, err := s.readRecord(s.writtenDir)
	if err != nil {
		return err
	}
	if exists && record != nil {
		if err := s.rename(s.writtenDir, s.undoneDir); err != nil {
			return err
		}
	}
	deletionStarted, err := s.exists(s.undoneDir)
	if err != nil {
		return err
	}
	if !deletionStarted || !exists {
		return failure.Errorf(failure.Failed, "data directory %s was not created by restore %s; nothing was deleted", s.dir, s.restoreID)
	}
	return s.removeIfRestored(s.undoneDir)
}

func (s *dirSwap) finish() error {
	record, err := s.readRecord(s.dir)
	if err != nil {
		return err
	}
	if record == nil {
		return s.finishUndone()
	}
	before, err := s.hasPrevious()
	if err != nil {
		return err
	}
	if before {
		if err := s.rename(s.previousDir, s.discardedDir); err != nil {
			return err
		}
	}
	_, isDir, err := s.list(s.discardedDir)
	if isDir && record.Replaced && record.Args == nil { // older versions did not mark the directory; see hasPrevious
		err = s.createMarker(s.discardedDir, s.replacedMarker())
	}
	if err == nil {
		err = s.removeIfMarked(s.discardedDir, s.replacedMarker())
	}
	if err != nil {
		return err
	}
	return s.removeWorkDir()
}

// mayHaveWrites reports whether clients may have written to a restored data directory: it has newer
// revisions, modified users or roles, or more leases, or it cannot be read.
func mayHaveWrites(dir string, record *restoreRecord) bool {
	var authRevision uint64
	r, err := check.Run(check.Options{DataDir: dir, Read: func(m *state.Machine) error {
		authRevision = m.Auth().Revision()
		return nil
	}})
	switch {
	case err != nil, r.Revision > record.Result.Revision:
		return true
	case !r.Started:
		return false
	}
	if c := record.Counters; c != nil && (authRevision > max(c.AuthRevision, 1) || r.AuthEnabled != c.AuthEnabled || r.Leases > c.Leases) {
		return true
	}
	for _, k := range r.Keyspaces {
		if k.Revision > max(k.CompactRevision, 1) { // exact if the restore bumped and compacted the revisions; otherwise errs on the side of keeping the data
			return true
		}
	}
	return false
}
