package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"

	"metastore.io/metastore/server/node/exit"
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
	return exit.Errorf(exit.WrongDataDir, "the data directory %s belongs to etcd; to start with its data, shut etcd down gracefully "+
		"and create a new data directory: metastore snapshot restore %s --skip-hash-check --data-dir=NEW",
		dir, path.Join(dir, etcdSnapDir, etcdDBFileName))
}

// DefaultPath returns NAME.metastore, the data directory to use if --data-dir is not set.
//
// It returns an error if NAME.metastore is unused but etcd's default directory, NAME.etcd, is not empty. In
// that case the member is replacing etcd and must not start without etcd's data.
func DefaultPath(f disk.FS, name string) (string, error) {
	dir, etcdDir := name+".metastore", name+".etcd"
	if names, err := f.List(dir); err == nil && slices.Contains(names, markerFileName) {
		return dir, nil
	}
	names, err := f.List(etcdDir)
	if errors.Is(err, fs.ErrNotExist) || err == nil && !slices.ContainsFunc(names, makesDirNonEmpty) {
		return dir, nil
	}
	advice := fmt.Sprintf("to migrate its data, shut etcd down gracefully and run, with this member's flags: metastore snapshot "+
		"restore %s --skip-hash-check --data-dir=%s",
		shellQuotePath(etcdDir, etcdSnapDir, etcdDBFileName), shellQuotePath(dir))
	if slices.Contains(names, markerFileName) {
		advice = "it contains MetaStore data; to use that data, set --data-dir=" + shellQuotePath(etcdDir)
	}
	return "", exit.Errorf(exit.WrongDataDir,
		"--data-dir is not set, and etcd's default data directory %s exists; %s\nTo start empty instead, set --data-dir=%s",
		etcdDir, advice, shellQuotePath(dir))
}
