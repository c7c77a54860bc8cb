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

// Undo reverses the restore with the name once. It puts back the data dir that was there before,
// if any, and removes the restored one. If clients may have written to the restored data dir, it
// stays beside the other as DIR.written-ONCE. kept then says so, with its size and how to delete
// it. Files that a user has put into the restored data dir stay, too. Undo may be repeated.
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

// Finish deletes the data dir that the restore with the name once has replaced. Undo is
// not possible any more. After an undo, it deletes the restored data dir if that was kept. It may
// be repeated. Files that a user has put into the deleted data dir stay, and kept says where.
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
		return nil, failure.Errorf(failure.InvalidArgument, "--once is needed: the word of the restore")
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
		return failure.Errorf(failure.Failed, "the restore %s is finished: the data dir before it is deleted", s.once)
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

// takeAway takes the restored data dir out of the way.
func (s *swap) takeAway() error {
	lock, err := s.lock()
	if err != nil {
		return err
	}
	defer func() { _ = lock.Close() }() // the lock ends with the process at the latest
	return s.rename(s.dir, s.written)
}

// removeUnwritten deletes the restored data dir if nobody has written to it. The old one is back
// by then, since reading a damaged or very large data dir may end the process.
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

// describeKept tells of the restored data dir that an undo has kept; empty if it has not.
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
		return "", failure.LocalIO("look at the restored data", err)
	}
	old, err := s.exists(s.dir)
	if err != nil {
		return "", err
	}
	to := "to delete them, run metastore backup finish --data-dir=" + s.dir + " --once=" + s.once
	if !old { // finish would leave no data at all, and refuses
		to = "there were no data before the restore; if nobody needs these, delete the folder"
	}
	return fmt.Sprintf("the restored data stay in %s (%s), since clients may have written to them; %s", s.written, humanize.IBytes(uint64(bytes)), to), nil
}

// describeForeign reports the files that removeMarked has left; empty if there are none.
func (s *swap) describeForeign() string {
	for _, dir := range []string{s.old, s.undone} {
		owned, foreign, err := s.owned(dir)
		if err == nil && len(foreign) > 0 && (slices.Contains(owned, s.replacedMarker()) || slices.Contains(owned, sealFile)) {
			return fmt.Sprintf("%s is not deleted, because it holds files that are not MetaStore's: %s; delete it when you no longer need them", dir, strings.Join(foreign, ", "))
		}
	}
	return ""
}

// finishUndone deletes the restored data dir that an undo has kept.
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
		return failure.Errorf(failure.Failed, "the data dir %s is not of the restore %s: nothing is deleted", s.dir, s.once)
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
	if isDir && made.Replaced && made.Request == nil { // an earlier version did not mark the directory, see hasBefore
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

// writtenSince says that clients may have written to a restored data dir: it has newer
// revisions, changed users or roles, or more leases, or it cannot be read now.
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
		if k.Revision > max(k.CompactRevision, 1) { // a restore that raises revisions compacts them; otherwise the data dir may be kept in vain
			return true
		}
	}
	return false
}
