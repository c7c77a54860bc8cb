package storage

import (
	"context"
	"os"
	"path/filepath"

	"metastore.io/metastore/server/store/etcdsnap"
)

// openDefaultKeyspaceSnapshot opens the snapshot of the default keyspace. A compressed snapshot is
// decompressed to a temporary file, preferably on the data directory's volume, because a container may have
// no other writable volume.
func (o RestoreOptions) openDefaultKeyspaceSnapshot(ctx context.Context, dataDir string) (*etcdsnap.File, error) {
	return etcdsnap.OpenMaybeCompressed(ctx, o.SnapshotPath, o.HashCheck, closestExistingDir(dataDir), os.TempDir(),
		filepath.Dir(o.SnapshotPath))
}

// closestExistingDir returns dir, or the closest of its parents that exists.
func closestExistingDir(dir string) string {
	for {
		parent := filepath.Dir(dir)
		if _, err := os.Stat(dir); err == nil || parent == dir {
			return dir
		}
		dir = parent
	}
}
