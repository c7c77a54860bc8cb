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

// dirSwap replaces a data directory with a restored one, and can undo the replacement. The new directory is
// built in a work directory, DIR.metastore-restore-ID, where ID is the value of --once. Each step is a single
// rename, so the directories themselves show the progress:
//
//	DIR    .before-ID
//	old    -            not started, or the new directory is being built
//	-      old          the old directory has been moved aside
//	new    old          restored; awaiting finish or undo
//	new    -            restored without an old directory, or finished
//
// An attempt that finds one of the first two states rolls back to the first and builds its own data
// directory. It never installs the directory of an earlier attempt, whose arguments or source may have
// differed.
//
// Undo renames DIR to .written-ID, and .before-ID back to DIR. If no client has written to .written-ID, it is
// renamed to .undone-ID and deleted; otherwise it is kept until finish deletes it. Finish renames .before-ID
// to .old-ID before deleting it, so that an undo never brings back a partially deleted directory.
type swap struct {
	fs        disk.FS
	dir, once string
	// workDir contains newDir, the new data directory; snapshotPath, the decoded snapshot; and keyspacesDir,
	// which holds the snapshots of the non-default keyspaces.
	work, fresh, spool, keyspaces string
	before, old, written, undone  string
	// legacyNewDir is where older versions built the new data directory.
	legacyFresh string
}

// lockFile is the file that package datadir locks while a member runs.
const lockFile = "LOCK"

var oncePattern = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9._-]{0,62}[A-Za-z0-9])?$`)

func newSwap(f disk.FS, dir, once string) (*swap, error) {
	if dir == "" {
		return nil, failure.Errorf(failure.InvalidArgument, "--data-dir is required")
	}
	if once != "" && !oncePattern.MatchString(once) {
		return nil, failure.Errorf(failure.InvalidArgument, "--once=%s is not valid: expected at most 64 letters, digits, '.', '_' and '-'", once)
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
		return false, failure.LocalIO("check for "+dir, err)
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
	return failure.Errorf(failure.AlreadyExists, "data directory %s already exists; specify --once to replace it", s.dir)
}

// completedRestore returns the record of the restore with this ID if that restore has completed, and nil
// otherwise. Without an ID, it fails if the data directory exists.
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
	// This restore was undone and its data was kept. Refuse to run it again, because undo and finish could
	// not distinguish the two runs.
	next := "finish"
	if !there {
		before, err := s.exists(s.before)
		if err != nil {
			return nil, err
		}
		if !before {
			return nil, failure.Errorf(failure.AlreadyExists, "restore %s was undone, and its data is kept in %s; use a different --once ID", s.once, s.written)
		}
		next = "undo" // the undo was interrupted
	}
	return nil, failure.Errorf(failure.AlreadyExists, "restore %s was undone, and its data is kept in %s; run metastore backup "+
		"%s --data-dir=%s --once=%s first, or use a different --once ID",
		s.once, s.written, next, s.dir, s.once)
}

// prepare rolls back an interrupted attempt, creates an empty work directory, and returns the lock on that
// directory.
func (s *swap) prepare() (io.Closer, error) {
	if err := s.removeWork(); err != nil {
		return nil, err
	}
	if s.once != "" {
		if err := s.rollBack(); err != nil {
			return nil, err
		}
		if err := s.requireAbsent(s.old, s.written, s.undone); err != nil { // undo and finish need these paths
			return nil, err
		}
	}
	return s.createWork()
}

// rollBack moves the replaced data directory back, if there is one. It then deletes the restored directories
// that no client has written to.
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

// checkReplaceable returns an error unless the existing directory is empty or a MetaStore data directory. It
// also rejects a directory that contains source, which is the local path of the backup, or empty.
func (s *swap) checkReplaceable(source string) error {
	if there, err := s.exists(s.dir); err != nil || !there {
		return err
	}
	owned, foreign, err := s.owned(s.dir)
	if err != nil {
		return failure.LocalIO("list "+s.dir, err)
	}
	if !datadir.Recognize(owned, foreign) {
		return failure.Errorf(failure.InvalidArgument, "--data-dir=%s is not a MetaStore data directory: it contains %q; --once "+
			"replaces only a data directory or an empty directory",
			s.dir, append(foreign, owned...)[0])
	}
	dir, dirErr := filepath.EvalSymlinks(s.dir)
	resolved, err := filepath.EvalSymlinks(source)
	if rel, _ := filepath.Rel(dir, resolved); source != "" && dirErr == nil && err == nil && filepath.IsLocal(rel) {
		return failure.Errorf(failure.InvalidArgument, "the source %s is inside --data-dir=%s, which the restore replaces; move the source elsewhere", source, s.dir)
	}
	return nil
}

// replace moves the completed new data directory into place.
func (s *swap) replace() error {
	for _, unpacked := range []string{s.spool, s.keyspaces} { // delete these first, so that a crash after the renames does not leave them behind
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
		defer func() { _ = lock.Close() }() // the lock is released on process exit at the latest
		if err := s.mark(s.dir, s.replacedMarker()); err != nil {
			return err
		}
		if err := s.rename(s.dir, s.before); err != nil {
			return errors.Join(err, s.unmarkReplaced())
		}
	}
	return s.rename(s.fresh, s.dir)
}

// lock locks the data directory. It fails if a member is running on it.
func (s *swap) lock() (io.Closer, error) {
	lock, err := s.fs.Lock(filepath.Join(s.dir, lockFile))
	if errors.Is(err, disk.ErrLocked) {
		return nil, failure.Errorf(failure.Failed, "data directory %s is in use by another process", s.dir)
	}
	if err != nil {
		return nil, failure.LocalIO("lock the data directory", err)
	}
	return lock, nil
}

// rename durably renames a directory. It fails if the target exists.
func (s *swap) rename(from, to string) error {
	if err := s.requireAbsent(to); err != nil {
		return err
	}
	err := s.fs.Rename(from, to)
	if err == nil {
		err = s.fs.SyncDir(s.parent())
	}
	if errors.Is(err, syscall.EBUSY) || errors.Is(err, syscall.EXDEV) {
		return failure.Errorf(failure.InvalidArgument, "--data-dir=%s is a mount point; use a subdirectory of the volume: %w", s.dir, err)
	}
	if err != nil {
		return failure.LocalIO(fmt.Sprintf("rename %s to %s", from, to), err)
	}
	return nil
}
