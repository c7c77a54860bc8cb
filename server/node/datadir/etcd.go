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

// rejectEtcdDir rejects a directory that has member/snap/db but no MetaStore data. The error explains how to
// start with the data that the file represents.
func rejectEtcdDir(f disk.FS, dir string) error {
	if names, err := f.List(path.Join(dir, etcdSnapDir)); err != nil || !slices.Contains(names, placeholderFileName) {
		return nil // Open reports problems with any other directory
	}
	if names, err := f.List(dir); err != nil || slices.Contains(names, markerFileName) || slices.ContainsFunc(names, isDataEntry) {
		return nil // likewise left to Open
	}
	d := &Dir{fs: f, path: dir}
	if p, err := d.readEtcdDBPlaceholder(); err == nil && p != nil {
		return exit.Errorf(exit.WrongDataDir, "%s contains only the member/ subdirectory of a data directory, but %s. %s", dir, dataLocationHint, d.adviceForCopiedPlaceholder(p))
	}
	return exit.Errorf(exit.WrongDataDir, "the data directory %s belongs to etcd; to start with its data, shut etcd down gracefully "+
		"and create a new data directory: metastore snapshot restore %s --skip-hash-check --data-dir=NEW",
		dir, path.Join(dir, etcdSnapDir, placeholderFileName))
}

// DefaultPath returns the data directory to use if --data-dir is not set. It fails if that directory is unused
// while etcd's default directory is not empty: the member is then meant to replace etcd and must not start
// empty.
func DefaultPath(f disk.FS, name string) (string, error) {
	dir, etcdDir := name+".metastore", name+".etcd"
	if names, err := f.List(dir); err == nil && slices.Contains(names, markerFileName) {
		return dir, nil
	}
	names, err := f.List(etcdDir)
	if errors.Is(err, fs.ErrNotExist) || err == nil && !slices.ContainsFunc(names, entryImpliesDirInUse) {
		return dir, nil
	}
	advice := fmt.Sprintf("to migrate its data, shut etcd down gracefully and run, with this member's flags: metastore snapshot "+
		"restore %s --skip-hash-check --data-dir=%s",
		shellQuotePath(etcdDir, etcdSnapDir, placeholderFileName), shellQuotePath(dir))
	if slices.Contains(names, markerFileName) {
		advice = "it holds data of MetaStore, which --data-dir=" + shellQuotePath(etcdDir) + " serves"
	}
	return "", exit.Errorf(exit.WrongDataDir, "--data-dir is not set, and etcd's default data directory %s exists; %s\nTo start empty instead, set --data-dir=%s", etcdDir, advice, shellQuotePath(dir))
}
