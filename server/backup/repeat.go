package backup

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"strings"
	"time"

	"metastore.io/metastore/server/backup/failure"
)

// compareTimeout limits how long a repeated restore waits for its source.
const compareTimeout = 15 * time.Second

// repeat returns the result of the completed restore with the same word, unless that had other
// arguments or another source. The source need not be readable any more.
func (r *restorer) repeat(ctx context.Context, first *seal) (*Restored, error) {
	if all := first.differences(r.o, r.request); len(all) > 0 {
		return nil, failure.Errorf(failure.AlreadyExists, "--once=%s has already restored %s with other arguments: %s; repeat those arguments, undo that restore, or use another word",
			r.o.Once, r.swap.dir, strings.Join(all, ", "))
	}
	switch replaced, err := r.sourceReplaced(ctx, first); {
	case err != nil:
		r.o.Logger.Warn("cannot compare the source with what was restored", "error", err)
	case replaced:
		return nil, failure.Errorf(failure.AlreadyExists, "--once=%s has already restored %s to revision %d, and %q in %s was replaced since; undo that restore, or use another word",
			r.o.Once, r.swap.dir, first.Restored.Revision, r.o.Name, r.from)
	}
	r.o.Logger.Info("nothing to do: this restore was completed earlier", "once", r.o.Once, "data-dir", r.swap.dir, "source", r.o.Name, "revision", first.Restored.Revision)
	return &first.Restored, r.swap.removeWork()
}

// sourceReplaced compares a backup or a bare snapshot file with the one that was restored. A change
// archive is not compared, because it grows.
func (r *restorer) sourceReplaced(ctx context.Context, first *seal) (bool, error) {
	if r.o.Until.IsSet() || first.Restored.Manifest == nil && first.Fingerprint == "" {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, compareTimeout)
	defer cancel()
	if err := r.from.Check(ctx, false); err != nil {
		return false, err
	}
	if restored := first.Restored.Manifest; restored != nil {
		m, err := find(ctx, r.from, r.o.Name, r.o.ClusterID)
		return err == nil && m.Sum != restored.Sum, err
	}
	source, size, err := r.from.Open(ctx, r.o.Name)
	if err != nil {
		return false, err
	}
	defer func() { _ = source.Close() }() // only read from
	return fingerprintOf(source, size) != first.Fingerprint, nil
}

// fingerprintOf returns the size of a snapshot file and, if it has random access, its last bytes.
// Snapshots and their compressed forms end with a checksum.
func fingerprintOf(source io.Reader, size int64) string {
	tail, n := make([]byte, sha256.Size), 0
	if at, ok := source.(io.ReaderAt); ok {
		n, _ = at.ReadAt(tail, max(size-sha256.Size, 0)) // a restore reports an unreadable file
	}
	return fmt.Sprintf("%d:%x", size, tail[:n])
}
