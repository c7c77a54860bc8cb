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

// refuseEtcd refuses a directory that has member/snap/db but no data of MetaStore, and says how to
// start with the data that the file stands for.
func refuseEtcd(f disk.FS, dir string) error {
	if names, err := f.List(path.Join(dir, snapDir)); err != nil || !slices.Contains(names, placeholderFile) {
		return nil // Open tells what is wrong with any other folder
	}
	if names, err := f.List(dir); err != nil || slices.Contains(names, markerFile) || slices.ContainsFunc(names, holdsData) {
		return nil // the same
	}
	d := &Dir{fs: f, path: dir}
	if p, err := d.readPlaceholder(); err == nil && p != nil {
		return exit.Errorf(exit.Foreign, "%s has only the member/ of a data directory, but %s. %s", dir, dataIsElsewhere, d.adviceFor(p))
	}
	return exit.Errorf(exit.Foreign, "the data dir %s is etcd's; to start with its data, shut etcd down gracefully and make a new data dir: metastore snapshot restore %s --skip-hash-check --data-dir=NEW",
		dir, path.Join(dir, snapDir, placeholderFile))
}

// Default returns the data directory of a member that was given none. If that directory is unused
// and etcd's default one is not empty, the member was meant to replace an etcd and must not start empty.
func Default(f disk.FS, name string) (string, error) {
	own, etcds := name+".metastore", name+".etcd"
	if names, err := f.List(own); err == nil && slices.Contains(names, markerFile) {
		return own, nil
	}
	names, err := f.List(etcds)
	if errors.Is(err, fs.ErrNotExist) || err == nil && !slices.ContainsFunc(names, isContent) {
		return own, nil
	}
	advice := fmt.Sprintf("to take over its data, shut etcd down gracefully and run, with this member's flags: metastore snapshot restore %s --skip-hash-check --data-dir=%s",
		quote(etcds, snapDir, placeholderFile), quote(own))
	if slices.Contains(names, markerFile) {
		advice = "it holds data of MetaStore, which --data-dir=" + quote(etcds) + " serves"
	}
	return "", exit.Errorf(exit.Foreign, "--data-dir is not set, and etcd's default data directory %s exists; %s\nTo start empty instead, set --data-dir=%s", etcds, advice, quote(own))
}
