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

// Undo reverts the restore with the given ID. It moves the previous data directory back, if there was one,
// and deletes the restored directory. If clients may have written to the restored directory, it is kept as
// DIR.written-ID, and notice reports its size and how to delete it. Files that a user added to the restored
// directory are also kept. Undo is idempotent.
func Undo(dir, once string) (kept string, err error) {
	s, err := newOnce(dir, once)
	if err != nil {
		return "", err
	}
	if err := s.undo(); err != nil {
		return "", err
	}
	if kept, err = s.describeKept(); err != nil || kept != "" {
		return kept, err
	}
	return s.describeForeign(), nil
}

// Finish deletes the data directory that the restore with the given ID replaced, after which Undo is no
// longer possible. After an Undo, Finish instead deletes the restored directory if it was kept. Files that a
// user added to the deleted directory are kept, and notice reports where. Finish is idempotent.
func Finish(dir, once string) (kept string, err error) {
	s, err := newOnce(dir, once)
	if err != nil {
		return "", err
	}
	if err := s.finish(); err != nil {
		return "", err
	}
	return s.describeForeign(), nil
}

func newOnce(dir, once string) (*swap, error) {
	if once == "" {
		return nil, failure.Errorf(failure.InvalidArgument, "--once is required: specify the ID of the restore")
	}
	return newSwap(disk.OS(), dir, once)
}

func (s *swap) undo() error {
	made, err := s.readSeal(s.dir)
	if err != nil {
		return err
	}
	before, err := s.hasBefore()
	if err != nil {
		return err
	}
	if made != nil && made.Replaced && !before {
		return failure.Errorf(failure.Failed, "cannot undo restore %s: it was finished, and the previous data directory has been deleted", s.once)
	}
	if made != nil {
		if err := s.takeAway(); err != nil {
			return err
		}
	}
	if err := s.rollBack(); err != nil {
		return err
	}
	if err := s.removeWork(); err != nil {
		return err
	}
	return s.removeUnwritten()
}

// moveRestoredAside renames the restored data directory to s.writtenDir.
func (s *swap) takeAway() error {
	lock, err := s.lock()
	if err != nil {
		return err
	}
	defer func() { _ = lock.Close() }() // the lock is released on process exit at the latest
	return s.rename(s.dir, s.written)
}

// removeIfUnwritten deletes the restored data directory if no client has written to it. It runs after the
// previous directory is back in place, because reading a corrupt or very large data directory may crash the
// process.
func (s *swap) removeUnwritten() error {
	made, err := s.readSeal(s.written)
	if err != nil {
		return err
	}
	if made != nil && !writtenSince(s.written, made) {
		if err := s.rename(s.written, s.undone); err != nil {
			return err
		}
	}
	return s.removeSealed(s.undone)
}

// describeKeptData returns a message about the restored data directory that an undo kept, or "" if none was
// kept.
func (s *swap) describeKept() (string, error) {
	kept, err := s.readSeal(s.written)
	if err != nil || kept == nil {
		return "", err
	}
	var bytes int64
	err = filepath.WalkDir(s.written, func(_ string, d fs.DirEntry, err error) error {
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
	to := "to delete it, run metastore backup finish --data-dir=" + s.dir + " --once=" + s.once
	if !old { // finish refuses to delete the only data
		to = "there was no data before the restore; delete the directory if it is no longer needed"
	}
	return fmt.Sprintf("the restored data is kept in %s (%s) because clients may have written to it; %s", s.written, humanize.IBytes(uint64(bytes)), to), nil
}

// describeForeignFiles returns a message about the user's files that removeIfMarked kept, or "" if there are
// none.
func (s *swap) describeForeign() string {
	for _, dir := range []string{s.old, s.undone} {
		owned, foreign, err := s.owned(dir)
		if err == nil && len(foreign) > 0 && (slices.Contains(owned, s.replacedMarker()) || slices.Contains(owned, sealFile)) {
			return fmt.Sprintf("%s was not deleted because it contains files that do not belong to MetaStore: %s; delete it when you no longer need them", dir, strings.Join(foreign, ", "))
		}
	}
	return ""
}

// finishUndone deletes the restored data directory that an undo kept.
func (s *swap) finishUndone() error {
	there, err := s.exists(s.dir)
	if err != nil {
		return err
	}
	kept, err := s.readSeal(s.written)
	if err != nil {
		return err
	}
	if there && kept != nil {
		if err := s.rename(s.written, s.undone); err != nil {
			return err
		}
	}
	begun, err := s.exists(s.undone)
	if err != nil {
		return err
	}
	if !begun || !there {
		return failure.Errorf(failure.Failed, "data directory %s was not created by restore %s; nothing was deleted", s.dir, s.once)
	}
	return s.removeSealed(s.undone)
}

func (s *swap) finish() error {
	made, err := s.readSeal(s.dir)
	if err != nil {
		return err
	}
	if made == nil {
		return s.finishUndone()
	}
	before, err := s.hasBefore()
	if err != nil {
		return err
	}
	if before {
		if err := s.rename(s.before, s.old); err != nil {
			return err
		}
	}
	_, isDir, err := s.list(s.old)
	if isDir && made.Replaced && made.Request == nil { // older versions did not mark the directory; see hasPrevious
		err = s.mark(s.old, s.replacedMarker())
	}
	if err == nil {
		err = s.removeMarked(s.old, s.replacedMarker())
	}
	if err != nil {
		return err
	}
	return s.removeWork()
}

// mayHaveWrites reports whether clients may have written to a restored data directory: it has newer
// revisions, modified users or roles, or more leases, or it cannot be read.
func writtenSince(dir string, made *seal) bool {
	var authRevision uint64
	r, err := check.Run(check.Options{DataDir: dir, Read: func(m *state.Machine) error {
		authRevision = m.Auth().Revision()
		return nil
	}})
	switch {
	case err != nil, r.Revision > made.Restored.Revision:
		return true
	case !r.Started:
		return false
	}
	if c := made.Counters; c != nil && (authRevision > max(c.AuthRevision, 1) || r.AuthEnabled != c.AuthEnabled || r.Leases > c.Leases) {
		return true
	}
	for _, k := range r.Keyspaces {
		if k.Revision > max(k.CompactRevision, 1) { // exact if the restore bumped and compacted the revisions; otherwise errs on the side of keeping the data
			return true
		}
	}
	return false
}
