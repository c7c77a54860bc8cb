package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"

	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/sys/disk"
)

// holdsData tells whether a file of this name has a member's data.
func holdsData(name string) bool { return name == logDir || isEngineDir(name) }

// isEngineDir tells whether a folder of a data dir has a group's engines.
func isEngineDir(name string) bool {
	id, further := strings.CutPrefix(name, engineDir+"-")
	if !further {
		return name == engineDir
	}
	_, err := strconv.ParseUint(id, 10, 32)
	return err == nil
}

// isContent tells whether a folder that holds a file of this name is in use, by a member or for
// anything else.
func isContent(name string) bool {
	return name != lockFile && name != newMarkerFile && !isLeftover(name)
}

// checkUnused refuses a dir that holds data without a marker.
func (d *Dir) checkUnused() error {
	names, err := d.fs.List(d.path)
	if err != nil {
		return fmt.Errorf("list the data dir: %w", err)
	}
	for _, n := range names {
		if holdsData(n) || n == memberDir || n == tmpDir {
			return exit.Errorf(exit.Foreign, "the data dir %s holds %q but no MetaStore marker; give --data-dir an empty folder or the right one", d.path, n)
		}
		below := path.Join(d.path, n)
		if inside, err := d.fs.List(below); err == nil && (slices.Contains(inside, markerFile) || refuseEtcd(d.fs, below) != nil) {
			return exit.Errorf(exit.Foreign, "the data dir %s is empty, but the folder %q in it is a data dir; give --data-dir the right one", d.path, n)
		}
	}
	return nil
}

// RequireMember requires that a member has used this dir.
func (d *Dir) RequireMember() error {
	if d.Used() {
		return nil
	}
	if names, err := d.fs.List(d.path); err == nil && slices.ContainsFunc(names, isContent) {
		return exit.Errorf(exit.Foreign, "%s is not a data dir of MetaStore: the file %s is missing", d.path, markerFile)
	}
	return exit.Errorf(exit.Empty, "the data dir %s is empty, there is nothing to check", d.path)
}

// OpenEmpty is Open for a restore, see RequireEmpty.
func OpenEmpty(f disk.FS, dir string) (*Dir, error) {
	if err := RequireEmpty(f, dir); err != nil { // before Open writes a lock file
		return nil, err
	}
	d, err := Open(f, dir)
	if err != nil {
		return nil, err
	}
	if err := RequireEmpty(f, dir); err != nil { // another restore may have completed meanwhile
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// RequireEmpty requires that a restore may write into a dir: it is missing, empty, or left by a restore
// that was cut off.
func RequireEmpty(f disk.FS, dir string) error {
	names, err := f.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("list the data dir: %w", err)
	}
	d := &Dir{fs: f, path: dir}
	if err := d.readMarker(); err == nil && d.marker != nil && d.marker.Restoring {
		return nil
	}
	if i := slices.IndexFunc(names, isContent); i >= 0 {
		return exit.Errorf(exit.Foreign, "the data dir %s is not empty, it holds %q; a snapshot is restored into a new one", dir, names[i])
	}
	return nil
}

// AbortRestore removes what a failed restore has written. The caller still holds the lock, and
// closes the Dir next.
func (d *Dir) AbortRestore() error {
	if err := d.Clear(); err != nil {
		return err
	}
	for _, n := range []string{newMarkerFile, markerFile, lockFile} {
		if err := d.fs.Remove(path.Join(d.path, n)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("clear the data dir: %w", err)
		}
	}
	return nil
}
