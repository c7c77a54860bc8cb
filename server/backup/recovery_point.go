package backup

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime/debug"
	"strconv"

	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/backup/pitr"
	"metastore.io/metastore/server/store/changefeed"
	"metastore.io/metastore/server/store/etcdsnap"
	"metastore.io/metastore/server/store/state"
)

// checkTarget validates the recovery target and rejects conflicting options.
func checkTarget(u pitr.Target, etcdSnapshot bool) error {
	switch {
	case u.Revision < 0:
		return failure.Errorf(failure.InvalidArgument, "--until-revision=%d is not valid: expected at least 1", u.Revision)
	case u.Revision != 0 && u.Latest:
		return failure.Errorf(failure.InvalidArgument, "--until=latest cannot be combined with --until-revision: specify one of "+
			"them, or combine the revision with a time")
	case u.IsSet() && etcdSnapshot:
		return failure.Errorf(failure.InvalidArgument, "--until and --until-revision cannot be used with --etcd-snapshot: a "+
			"snapshot file contains a single point in time")
	}
	return nil
}

// checkTargetKeyspace rejects --keyspace without a recovery target, where it would have no effect.
func checkTargetKeyspace(u pitr.Target, keyspace string) error {
	if keyspace != "" && !u.IsSet() {
		return failure.Errorf(failure.InvalidArgument, "--keyspace requires --until or --until-revision; to restore a single "+
			"keyspace from a backup, use metastore backup load")
	}
	return nil
}

// explainIfArchive replaces a NotFound error with a hint if a change archive with that name exists.
func explainIfArchive(ctx context.Context, s destination.Store, name string, err error) error {
	if failure.ReasonOf(err) != failure.NotFound {
		return err
	}
	if all, _ := (pitr.Archive{Store: s, Name: name}).Objects(ctx); len(all) > 0 {
		return failure.Errorf(failure.InvalidArgument, "%q is a change archive, not a backup: specify --until or --until-revision", name)
	}
	return err
}

// replayedPoint is the contents of a recovery point, ready to be written as snapshot files.
type replayedPoint struct {
	*pitr.Replay
	// manifest describes the recovery point as if it were a backup.
	manifest *Manifest
}

// replay replays a change archive up to the point that the query selects. The caller must close the result.
func replay(ctx context.Context, a pitr.Archive, g pitr.Query, clusterID string, o changefeed.ContentsOptions, logger *slog.Logger) (*replayedPoint, error) {
	contents, err := a.Replay(ctx, g, clusterID, o, logger)
	if err != nil {
		return nil, err
	}
	r := &replayedPoint{Replay: contents, manifest: &Manifest{
		Format: firstFormat, Name: a.Name, CreatedAt: contents.Time, ClusterID: strconv.FormatUint(contents.ClusterID, 16),
		Compression: contents.Compression, Encryption: contents.Encryption,
	}}
	if err := r.fillManifest(); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

// rowOverheadBytes is the approximate size of a row in a snapshot, excluding its key and value.
const rowOverheadBytes = 48

// fillManifest sets the revision, key count and estimated sizes in the manifest.
func (r *replayedPoint) fillManifest() error {
	m := r.manifest
	for i, k := range r.Selected {
		keys, bytes, err := r.Size(k.Position.Origin)
		if err != nil {
			return pitr.ContentsError(err)
		}
		if bytes += keys * rowOverheadBytes; i > 0 {
			m.Keyspaces.Count++
			m.Keyspaces.ArchiveBytes += bytes
			continue
		}
		m.Revision, m.Keys, m.SnapshotBytes = k.Position.Revision, keys, bytes
		m.CompactRevision = (&etcdsnap.KeyspaceData{Revision: m.Revision}).CompactRevision()
	}
	return nil
}

// writeSnapshots writes the first selected keyspace to file, and the others to files in dir.
func (r *replayedPoint) writeSnapshots(ctx context.Context, file, dir string) (others []keyspaceEntry, err error) {
	if err := checkFreeSpace(filepath.Dir(file), r.manifest.restoreSpaceBytes()); err != nil {
		return nil, err
	}
	for i, k := range r.Selected {
		parts, err := r.Export(k.Position.Origin)
		if err != nil {
			return nil, pitr.ContentsError(err)
		}
		if i > 0 {
			name := k.Description.GetName()
			if err := state.CheckKeyspaceName(name); err != nil {
				return nil, failure.WithReason(failure.Corrupt, err)
			}
			if err := os.MkdirAll(dir, 0o700); err != nil {
				return nil, failure.LocalIO("create directory", err)
			}
			other := newKeyspaceEntry(name, k.Position.Id, k.Description.GetSettings())
			other.Revision, other.CompactRevision, other.file = parts.Revision, parts.CompactRevision(), filepath.Join(dir, name+".db")
			file, others = other.file, append(others, other)
		}
		if err := etcdsnap.Compose(ctx, file, parts); err != nil {
			return nil, failure.LocalIO(fmt.Sprintf("write keyspace %q", k.Description.GetName()), err)
		}
	}
	return others, nil
}

// replayGCPercent keeps the peak memory of a point-in-time restore close to that of a regular restore. During
// a replay, the heap consists of a few large buffers without pointers, so garbage collection is cheap.
const replayGCPercent = 50

// extractPoint replays a change archive to a recovery point, and writes the same snapshot files that a backup
// of that point would contain.
func extractPoint(ctx context.Context, a pitr.Archive, g pitr.Query, clusterID, file, dir string, logger *slog.Logger) (done *Result, others []keyspaceEntry, err error) {
	if old := debug.SetGCPercent(replayGCPercent); old != replayGCPercent { // if calls overlap, only the first restores the setting
		defer debug.SetGCPercent(old)
	}
	// The caller next builds a data directory, partly outside the Go heap. Release the replay's memory first,
	// so that the two peaks do not add up.
	defer debug.FreeOSMemory()
	r, err := replay(ctx, a, g, clusterID, changefeed.ContentsOptions{Dir: filepath.Dir(file)}, logger)
	if err != nil {
		return nil, nil, err
	}
	others, err = r.writeSnapshots(ctx, file, dir)
	return &Result{Manifest: r.manifest, Point: new(r.Point)}, others, errors.Join(err, r.Close())
}
