package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/store/etcdsnap"
	"metastore.io/metastore/server/sys/disk"
)

// rejectEtcdDir returns an error if dir has etcd's database file, member/snap/db, but no MetaStore data. The
// error explains how to start a member with the intended data.
func rejectEtcdDir(f disk.FS, dir string) error {
	if names, err := f.List(path.Join(dir, etcdSnapDir)); err != nil || !slices.Contains(names, etcdDBFileName) {
		return nil // This is not an etcd data directory. Open reports any other problem.
	}
	if names, err := f.List(dir); err != nil || slices.Contains(names, markerFileName) || slices.ContainsFunc(names, isDataEntry) {
		return nil // The directory has MetaStore files or is unreadable. Open reports any problem with it.
	}
	d := &Dir{fs: f, path: dir}
	if p, err := d.readEtcdDBPlaceholder(); err == nil && p != nil {
		return exit.Errorf(exit.WrongDataDir, "%s contains only the member/ subdirectory of a data directory, but %s. %s",
			dir, dataLocationHint, d.adviceForCopiedEtcdDBFile(p))
	}
	return belongsToEtcdError(dir)
}

// belongsToEtcdError advises a flag rather than a restore command. The conversion takes the members from the
// directory, so the same advice is right on every member.
func belongsToEtcdError(dir string) error {
	return exit.Errorf(exit.WrongDataDir, "the data directory %s belongs to etcd; if it was just restored, or is that of a stopped "+
		"single-member cluster, start the member with: --convert-etcd-data", dir)
}

// DefaultPath returns the data directory to use if --data-dir is not set: NAME.metastore if a member has used it.
// Otherwise, a member that stands in for etcd uses etcd's default, NAME.etcd, where etcdutl restores to. Any other
// member uses NAME.metastore, but refuses to start empty if NAME.etcd has data.
func DefaultPath(f disk.FS, c *config.Config) (string, error) {
	dir := c.Name + ".metastore"
	etcdDir := c.Name + ".etcd"
	names, err := f.List(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	isUsed := slices.Contains(names, markerFileName) || slices.ContainsFunc(names, isDataEntry)
	switch {
	case isUsed && c.StandsInForEtcd:
		return dir, rejectSecondDefaultDir(f, dir, etcdDir, c.EtcdWALDir)
	case isUsed:
		return dir, nil
	case c.StandsInForEtcd:
		return etcdDir, nil
	}
	names, err = f.List(etcdDir)
	isEmpty := err == nil && !slices.ContainsFunc(names, makesDirNonEmpty)
	if isEmpty || errors.Is(err, fs.ErrNotExist) {
		return dir, nil
	}
	flags := "--data-dir=" + shellQuotePath(etcdDir)
	if !slices.Contains(names, markerFileName) {
		flags += " --convert-etcd-data"
	}
	return "", exit.Errorf(exit.WrongDataDir, "--data-dir is not set, and etcd's default data directory %s exists; to use its data, "+
		"set %s\nTo start empty instead, set --data-dir=%s", etcdDir, flags, shellQuotePath(dir))
}

// rejectSecondDefaultDir returns an error if etcdDir may be meant to replace dir. The directory of an etcd that has
// run is not: it is left over from the migration to dir.
func rejectSecondDefaultDir(f disk.FS, dir, etcdDir, walDir string) error {
	names, err := f.List(etcdDir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	isRestored := slices.Contains(names, markerFileName)
	if err == nil && !isRestored {
		isRestored, err = etcdsnap.IsRestoredDataDir(etcdDir, walDir)
	}
	if err != nil {
		return fmt.Errorf("--data-dir is not set; check %s: %w", etcdDir, err)
	}
	if !isRestored {
		return nil
	}
	return exit.Errorf(exit.WrongDataDir, "--data-dir is not set, and both %s and %s have data; "+
		"move one away, or set --data-dir=%s to keep the earlier default, or --data-dir=%s if etcdutl has just restored it",
		etcdDir, dir, shellQuotePath(dir), shellQuotePath(etcdDir))
}
