package backup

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

// A name next to the data directory proves nothing: DIR.old-1 may well be a user's. A restore deletes or
// moves such a directory only if it contains one of these files, or a seal with the word of the restore.
const (
	// workMarker is in the work directory. A running restore holds a lock on it.
	workMarker = "RESTORING"
	// replacedPrefix, followed by the word, marks the data directory that a restore replaces.
	replacedPrefix = "REPLACED-"
)

func (s *swap) replacedMarker() string { return replacedPrefix + s.once }

func foreignError(dir string) error {
	return failure.Errorf(failure.AlreadyExists, "%s is in the way and is not marked as part of this restore: move it elsewhere", dir)
}

// list returns the names in dir. isDir is false if dir is missing or a file.
func (s *swap) list(dir string) (names []string, isDir bool, err error) {
	names, err = s.fs.List(dir)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return nil, false, nil
	}
	if err != nil {
		return nil, false, failure.LocalIO("list "+dir, err)
	}
	return names, true, nil
}

func (s *swap) hasMarker(dir, marker string) (bool, error) {
	names, _, err := s.list(dir)
	return slices.Contains(names, marker), err
}

// mark durably creates an empty marker file.
func (s *swap) mark(dir, marker string) error {
	f, err := s.fs.Create(filepath.Join(dir, marker))
	if err == nil {
		err = errors.Join(f.Close(), s.fs.SyncDir(dir))
	}
	if err != nil {
		return failure.LocalIO("mark "+dir, err)
	}
	return nil
}

// unmarkReplaced removes the marker from a data directory that stays in place after all.
func (s *swap) unmarkReplaced() error {
	marked, err := s.hasMarker(s.dir, s.replacedMarker())
	if err != nil || !marked {
		return err
	}
	if err := s.fs.Remove(filepath.Join(s.dir, s.replacedMarker())); err != nil {
		return failure.LocalIO("unmark "+s.dir, err)
	}
	return nil
}

// hasBefore reports whether the replaced data directory is at s.before. It fails if something else is.
// Earlier versions did not mark that directory, so their seal is the proof, wherever it is by now.
func (s *swap) hasBefore() (bool, error) {
	if there, err := s.exists(s.before); err != nil || !there {
		return false, err
	}
	if marked, err := s.hasMarker(s.before, s.replacedMarker()); err != nil || marked {
		return marked, err
	}
	for _, dir := range []string{s.dir, s.legacyFresh, s.written, s.undone} {
		found, err := s.readSeal(dir)
		if err != nil {
			return false, err
		}
		if found != nil && found.Replaced && found.Request == nil {
			return true, nil
		}
	}
	return false, foreignError(s.before)
}

// createWork creates the work directory and locks it.
func (s *swap) createWork() (io.Closer, error) {
	if err := s.requireAbsent(s.work); err != nil {
		return nil, err
	}
	if err := s.fs.MkdirAll(s.work); err != nil {
		return nil, failure.LocalIO("create "+s.work, err)
	}
	if err := s.mark(s.work, workMarker); err != nil {
		return nil, errors.Join(err, s.removeWork())
	}
	return s.lockWork()
}

func (s *swap) lockWork() (io.Closer, error) {
	lock, err := s.fs.Lock(filepath.Join(s.work, workMarker))
	if errors.Is(err, disk.ErrLocked) {
		return nil, failure.Errorf(failure.Failed, "another restore is running in %s", s.work)
	}
	if err != nil {
		return nil, failure.LocalIO("lock "+s.work, err)
	}
	return lock, nil
}

// removeWork deletes the work directory, unless a running restore uses it.
func (s *swap) removeWork() error {
	marked, err := s.hasMarker(s.work, workMarker)
	if err != nil {
		return err
	}
	if marked {
		lock, err := s.lockWork()
		if err != nil {
			return err
		}
		if err := errors.Join(s.clear(s.work, workMarker), lock.Close()); err != nil { // NFS cannot unlink an open file
			return failure.LocalIO("remove "+s.work, err)
		}
	}
	return s.removeMarked(s.work, workMarker)
}

// removeSealed deletes dir if this restore created it.
func (s *swap) removeSealed(dir string) error {
	found, err := s.readSeal(dir)
	if err != nil {
		return err
	}
	if found == nil {
		return s.removeMarked(dir, "")
	}
	return s.removeMarked(dir, sealFile)
}

// removeMarked deletes dir if it contains the marker or nothing at all, and leaves anything else alone.
// The marker goes last, so that an interrupted deletion can be repeated. If dir holds files that neither
// a member nor a restore has created, they stay, and so does the marker.
func (s *swap) removeMarked(dir, marker string) error {
	names, isDir, err := s.list(dir)
	if err != nil || !isDir || len(names) > 0 && !slices.Contains(names, marker) {
		return err
	}
	// Remove deletes an empty directory, or a symbolic link, whose target must stay.
	if err = s.fs.Remove(dir); err != nil && len(names) > 0 {
		err = s.removeOwned(dir, marker)
	}
	if err == nil {
		err = s.fs.SyncDir(s.parent())
	}
	if err != nil {
		return failure.LocalIO("remove "+dir, err)
	}
	return nil
}

func (s *swap) removeOwned(dir, marker string) error {
	owned, foreign, err := s.owned(dir)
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

// owned is datadir.Owned, extended by the files of restores.
func (s *swap) owned(dir string) (owned, foreign []string, err error) {
	owned, others, err := datadir.Owned(s.fs, dir)
	for _, name := range others {
		if name == sealFile || name == sealFile+".new" || name == workMarker || strings.HasPrefix(name, replacedPrefix) {
			owned = append(owned, name)
		} else {
			foreign = append(foreign, name)
		}
	}
	return owned, foreign, err
}

// clear durably deletes everything in dir except the marker.
func (s *swap) clear(dir, marker string) error {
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
