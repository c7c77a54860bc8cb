package datadir

import (
	"path"
	"slices"

	"metastore.io/metastore/server/disk"
	"metastore.io/metastore/server/exit"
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
