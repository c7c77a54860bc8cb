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

// isDataEntry reports whether a directory entry with this name holds member data.
func isDataEntry(name string) bool { return name == walDirName || isEngineDir(name) }

// isEngineDir reports whether name is "engine" or "engine-N", the storage engine directory of a Raft group.
func isEngineDir(name string) bool {
	id, hasGroupID := strings.CutPrefix(name, engineDirName+"-")
	if !hasGroupID {
		return name == engineDirName
	}
	_, err := strconv.ParseUint(id, 10, 32)
	return err == nil
}

// makesDirNonEmpty reports whether a file or subdirectory with this name makes a directory count as
// non-empty. The lock file, a temporary MARKER file and files such as lost+found do not.
func makesDirNonEmpty(name string) bool {
	return name != lockFileName && name != tempMarkerFileName && !isIgnoredFile(name)
}

// rejectUnrecognizedData rejects a directory that contains data but no MARKER file.
func (d *Dir) rejectUnrecognizedData() error {
	names, err := d.fs.List(d.path)
	if err != nil {
		return fmt.Errorf("list the data directory: %w", err)
	}
	for _, n := range names {
		if isDataEntry(n) || n == etcdMemberDir || n == tmpDirName {
			return exit.Errorf(exit.WrongDataDir, "the data directory %s contains %q but no MetaStore marker; set --data-dir to an empty "+
				"directory or to the correct one", d.path, n)
		}
		below := path.Join(d.path, n)
		inside, err := d.fs.List(below)
		if err != nil {
			continue
		}
		if slices.Contains(inside, markerFileName) || rejectEtcdDir(d.fs, below) != nil {
			return exit.Errorf(exit.WrongDataDir,
				"the data directory %s is empty, but its subdirectory %q is a data directory; set --data-dir to the correct one", d.path, n)
		}
	}
	return nil
}

// RequireMemberMetadata returns an error unless a member has used this directory.
func (d *Dir) RequireMemberMetadata() error {
	if d.HasMetadata() {
		return nil
	}
	if names, err := d.fs.List(d.path); err == nil && slices.ContainsFunc(names, makesDirNonEmpty) {
		return exit.Errorf(exit.WrongDataDir, "%s is not a MetaStore data directory: the file %s is missing", d.path, markerFileName)
	}
	return exit.Errorf(exit.DataLost, "the data directory %s is empty; there is nothing to check", d.path)
}

// OpenForRestore opens a data directory as the target of a restore. It fails unless RequireEmpty accepts the
// directory.
func OpenForRestore(f disk.FS, dir string) (*Dir, error) {
	// Check that the directory is empty before calling Open, which would create a lock file in it.
	if err := RequireEmpty(f, dir); err != nil {
		return nil, err
	}
	d, err := Open(f, dir)
	if err != nil {
		return nil, err
	}
	if err := RequireEmpty(f, dir); err != nil { // Check again under the lock: another restore may have just completed.
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// RequireEmpty returns an error unless a restore may write to dir: the directory must be missing, empty, or
// left over from an interrupted restore.
func RequireEmpty(f disk.FS, dir string) error {
	names, err := f.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("list the data directory: %w", err)
	}
	d := &Dir{fs: f, path: dir}
	if err := d.readMetadata(); err == nil && d.Metadata().RestoreInProgress && d.Metadata().EtcdConversionID == "" {
		return nil
	}
	if i := slices.IndexFunc(names, makesDirNonEmpty); i >= 0 {
		return exit.Errorf(exit.WrongDataDir,
			"the data directory %s is not empty: it contains %q; restore the snapshot into a new directory", dir, names[i])
	}
	return nil
}

// AbortRestore removes the files that a failed restore wrote. The caller must still hold the lock, and must
// close the Dir afterwards.
func (d *Dir) AbortRestore() error {
	if err := d.RemovePartialData(); err != nil {
		return err
	}
	for _, n := range []string{tempMarkerFileName, markerFileName, lockFileName} {
		if err := d.fs.Remove(path.Join(d.path, n)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("clear the data directory: %w", err)
		}
	}
	return nil
}
