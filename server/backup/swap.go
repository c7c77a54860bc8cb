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
)

// swap replaces a data directory by a restored one and back. The new one is built in a work directory,
// DIR.metastore-restore-WORD. Each step is one rename, so the directories show how far it came:
//
//	DIR    .before-WORD
//	old    -              nothing was done, or the new one is being built
//	-      old            the old one is out of the way
//	new    old            done; finish or undo follow
//	new    -              done where there was no old one, or finished
//
// An attempt that finds one of the first two states goes back to the first and builds its own data
// directory. It never installs that of an earlier attempt, whose arguments or source may have differed.
//
// An undo renames DIR to .written-WORD, and .before-WORD back to DIR. If nobody has written to
// .written-WORD, it becomes .undone-WORD and is deleted. Otherwise it stays until finish deletes
// it. Before finish deletes .before-WORD, it renames it to .old-WORD, so that an undo never brings
// back half a data dir.
type swap struct {
	fs        disk.FS
	dir, once string
	// work contains fresh, the new data directory; spool, its unpacked snapshot; and keyspaces, a
	// directory with the snapshots of the other keyspaces.
	work, fresh, spool, keyspaces string
	before, old, written, undone  string
	// legacyFresh is where earlier versions built the new data directory.
	legacyFresh string
}

// lockFile is the lock file of package datadir.
const lockFile = "LOCK"

var oncePattern = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9._-]{0,62}[A-Za-z0-9])?$`)

func newSwap(f disk.FS, dir, once string) (*swap, error) {
	if dir == "" {
		return nil, failure.Errorf(failure.InvalidArgument, "--data-dir is needed")
	}
	if once != "" && !oncePattern.MatchString(once) {
		return nil, failure.Errorf(failure.InvalidArgument, "--once=%s is not valid: up to 64 letters, digits, '.', '_' and '-' are allowed", once)
	}
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, failure.Errorf(failure.InvalidArgument, "--data-dir: %w", err)
	}
	s := &swap{fs: f, dir: dir, once: once}
	suffix := ""
	if once != "" {
		suffix = "-" + once
	}
	s.work, s.legacyFresh = dir+".metastore-restore"+suffix, dir+".new"+suffix
	s.fresh, s.spool, s.keyspaces = filepath.Join(s.work, "data"), filepath.Join(s.work, snapshotFile), filepath.Join(s.work, "keyspaces")
	s.before, s.old, s.undone = dir+".before"+suffix, dir+".old"+suffix, dir+".undone"+suffix
	s.written = dir + ".written" + suffix
	return s, nil
}

func (s *swap) parent() string { return filepath.Dir(s.dir) }

func (s *swap) exists(dir string) (bool, error) {
	_, err := s.fs.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, failure.LocalIO("look for "+dir, err)
	}
	return true, nil
}

func (s *swap) requireAbsent(dirs ...string) error {
	for _, dir := range dirs {
		there, err := s.exists(dir)
		if err != nil {
			return err
		}
		if there {
			return foreignError(dir)
		}
	}
	return nil
}

func (s *swap) existsError() error {
	return failure.Errorf(failure.AlreadyExists, "the data dir %s exists; without --once a restore makes a new one", s.dir)
}

// done returns the seal of a restore with this word if it is done. Without a word, it returns an
// error if the data dir exists.
func (s *swap) done() (*seal, error) {
	there, err := s.exists(s.dir)
	if err != nil {
		return nil, err
	}
	if s.once == "" {
		if there {
			return nil, s.existsError()
		}
		return nil, nil
	}
	if found, err := s.readSeal(s.dir); err != nil || found != nil {
		return found, err
	}
	if kept, err := s.readSeal(s.written); err != nil || kept == nil {
		return nil, err
	}
	// Neither undo nor finish could tell the two restores apart.
	next := "finish"
	if !there {
		before, err := s.exists(s.before)
		if err != nil {
			return nil, err
		}
		if !before {
			return nil, failure.Errorf(failure.AlreadyExists, "the restore %s was undone, and its data stay in %s; take another word", s.once, s.written)
		}
		next = "undo" // it was interrupted
	}
	return nil, failure.Errorf(failure.AlreadyExists, "the restore %s was undone, and its data stay in %s; run metastore backup %s --data-dir=%s --once=%s first, or take another word",
		s.once, s.written, next, s.dir, s.once)
}

// prepare rolls an interrupted attempt back, and returns the lock of an empty work directory.
func (s *swap) prepare() (io.Closer, error) {
	if err := s.removeWork(); err != nil {
		return nil, err
	}
	if s.once != "" {
		if err := s.rollBack(); err != nil {
			return nil, err
		}
		if err := s.requireAbsent(s.old, s.written, s.undone); err != nil { // undo and finish need these names
			return nil, err
		}
	}
	return s.createWork()
}

// rollBack puts the replaced data directory back, if there is one. Then it deletes the restored ones that
// no client has written to.
func (s *swap) rollBack() error {
	before, err := s.hasBefore()
	if err == nil && before {
		err = s.rename(s.before, s.dir)
	}
	if err != nil {
		return err
	}
	if err := s.unmarkReplaced(); err != nil {
		return err
	}
	if found, err := s.readSeal(s.legacyFresh); err != nil {
		return err
	} else if found != nil {
		if err := s.removeMarked(s.legacyFresh, sealFile); err != nil {
			return err
		}
	}
	return s.removeSealed(s.undone)
}

// checkReplaceable refuses to replace anything but a data directory or an empty one. It also refuses
// one that contains the source, which is a local path or empty.
func (s *swap) checkReplaceable(source string) error {
	if there, err := s.exists(s.dir); err != nil || !there {
		return err
	}
	owned, foreign, err := s.owned(s.dir)
	if err != nil {
		return failure.LocalIO("list "+s.dir, err)
	}
	if !datadir.Recognize(owned, foreign) {
		return failure.Errorf(failure.InvalidArgument, "--data-dir=%s is not a MetaStore data directory, it holds %q; --once replaces only a data directory or an empty one",
			s.dir, append(foreign, owned...)[0])
	}
	dir, dirErr := filepath.EvalSymlinks(s.dir)
	resolved, err := filepath.EvalSymlinks(source)
	if rel, _ := filepath.Rel(dir, resolved); source != "" && dirErr == nil && err == nil && filepath.IsLocal(rel) {
		return failure.Errorf(failure.InvalidArgument, "the source %s is inside --data-dir=%s, which the restore replaces; move the source elsewhere", source, s.dir)
	}
	return nil
}

// replace puts the new data directory, which is sealed, in its place.
func (s *swap) replace() error {
	for _, unpacked := range []string{s.spool, s.keyspaces} { // a crash after the renames must not leave them
		if err := s.fs.RemoveAll(unpacked); err != nil {
			return failure.LocalIO("remove "+unpacked, err)
		}
	}
	there, err := s.exists(s.dir)
	if err != nil {
		return err
	}
	if there {
		if s.once == "" {
			return s.existsError()
		}
		lock, err := s.lock()
		if err != nil {
			return err
		}
		defer func() { _ = lock.Close() }() // ends with the process at the latest
		if err := s.mark(s.dir, s.replacedMarker()); err != nil {
			return err
		}
		if err := s.rename(s.dir, s.before); err != nil {
			return errors.Join(err, s.unmarkReplaced())
		}
	}
	return s.rename(s.fresh, s.dir)
}

// lock makes sure that no member runs on the data dir.
func (s *swap) lock() (io.Closer, error) {
	lock, err := s.fs.Lock(filepath.Join(s.dir, lockFile))
	if errors.Is(err, disk.ErrLocked) {
		return nil, failure.Errorf(failure.Failed, "the data dir %s is in use by another process", s.dir)
	}
	if err != nil {
		return nil, failure.LocalIO("lock the data dir", err)
	}
	return lock, nil
}

// rename never replaces anything.
func (s *swap) rename(from, to string) error {
	if err := s.requireAbsent(to); err != nil {
		return err
	}
	err := s.fs.Rename(from, to)
	if err == nil {
		err = s.fs.SyncDir(s.parent())
	}
	if errors.Is(err, syscall.EBUSY) || errors.Is(err, syscall.EXDEV) {
		return failure.Errorf(failure.InvalidArgument, "--data-dir=%s is a mount point: it has to be a folder in a volume: %w", s.dir, err)
	}
	if err != nil {
		return failure.LocalIO(fmt.Sprintf("rename %s to %s", from, to), err)
	}
	return nil
}
