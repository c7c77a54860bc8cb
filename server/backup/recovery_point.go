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

// validateRecoveryTarget validates the recovery target and rejects conflicting options.
func validateRecoveryTarget(u pitr.RecoveryTarget, etcdSnapshot bool) error {
	switch {
	case u.Revision < 0:
		return failure.Errorf(failure.InvalidArgument, "--until-revision=%d is not valid: expected at least 1", u.Revision)
	case u.Revision != 0 && u.UseLatest:
		return failure.Errorf(failure.InvalidArgument, "--until=latest cannot be combined with --until-revision: specify one of "+
			"them, or combine the revision with a time")
	case u.IsSet() && etcdSnapshot:
		return failure.Errorf(failure.InvalidArgument, "--until and --until-revision cannot be used with --etcd-snapshot: a "+
			"snapshot file contains a single point in time")
	}
	return nil
}

// validateTargetKeyspace rejects --keyspace without a recovery target, where it would have no effect.
func validateTargetKeyspace(u pitr.RecoveryTarget, keyspace string) error {
	if keyspace != "" && !u.IsSet() {
		return failure.Errorf(failure.InvalidArgument, "--keyspace requires --until or --until-revision; to restore a single "+
			"keyspace from a backup, use metastore backup load")
	}
	return nil
}

// addChangeArchiveHint replaces a NotFound error with a hint if a change archive with that name exists.
func addChangeArchiveHint(ctx context.Context, s destination.Store, name string, err error) error {
	if failure.ReasonOf(err) != failure.NotFound {
		return err
	}
	if all, _ := (pitr.Archive{Store: s, Name: name}).ListObjectNames(ctx); len(all) > 0 {
		return failure.Errorf(failure.InvalidArgument, "%q is a change archive, not a backup: specify --until or --until-revision", name)
	}
	return err
}

// replayedRecoveryPoint holds the contents of the keyspaces at a recovery point, ready to be written as
// snapshot files.
type replayedRecoveryPoint struct {
	*pitr.ReplayResult
	// manifest is a synthetic backup manifest that describes the data at the recovery point.
	manifest *Manifest
}

// replayArchive replays a change archive up to the point that the query selects. The caller must close the result.
func replayArchive(
	ctx context.Context, a pitr.Archive, g pitr.RecoveryQuery, clusterID string, o changefeed.ReplayerOptions, logger *slog.Logger,
) (*replayedRecoveryPoint, error) {
	contents, err := a.Replay(ctx, g, clusterID, o, logger)
	if err != nil {
		return nil, err
	}
	r := &replayedRecoveryPoint{ReplayResult: contents, manifest: &Manifest{
		FormatVersion: initialManifestFormat, Name: a.Name, CreatedAt: contents.Time, ClusterID: strconv.FormatUint(contents.ClusterID, 16),
		Compression: contents.Compression, Encryption: contents.Encryption,
	}}
	if err := r.fillManifest(); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

// snapshotRowOverheadBytes is the approximate space that a key-value pair takes in a snapshot, in addition to
// the key and value themselves.
const snapshotRowOverheadBytes = 48

// fillManifest sets the revision, key count and estimated sizes in the manifest.
func (r *replayedRecoveryPoint) fillManifest() error {
	m := r.manifest
	for i, k := range r.SelectedKeyspaces {
		keys, bytes, err := r.KeyspaceSize(k.Position.Origin)
		if err != nil {
			return pitr.WrapReplayError(err)
		}
		if bytes += keys * snapshotRowOverheadBytes; i > 0 {
			m.KeyspacesTar.KeyspaceCount++
			m.KeyspacesTar.TarBytes += bytes
			continue
		}
		m.Revision = k.Position.Revision
		m.KeyCount = keys
		m.SnapshotBytes = bytes
		m.CompactRevision = (&etcdsnap.KeyspaceData{Revision: m.Revision}).CompactRevision()
	}
	return nil
}

// writeSnapshots writes the first selected keyspace to file, and the others to files in dir.
func (r *replayedRecoveryPoint) writeSnapshots(ctx context.Context, file, dir string) (others []keyspaceTarEntry, err error) {
	if err := checkFreeSpace(filepath.Dir(file), r.manifest.requiredRestoreSpaceBytes()); err != nil {
		return nil, err
	}
	for i, k := range r.SelectedKeyspaces {
		parts, err := r.ExportKeyspace(k.Position.Origin)
		if err != nil {
			return nil, pitr.WrapReplayError(err)
		}
		if i > 0 {
			name := k.Description.GetName()
			if err := state.CheckKeyspaceName(name); err != nil {
				return nil, failure.WithReason(failure.Corrupt, err)
			}
			if err := os.MkdirAll(dir, 0o700); err != nil {
				return nil, failure.WrapLocalIOError("create directory", err)
			}
			other := newKeyspaceTarEntry(name, k.Position.Id, k.Description.GetSettings())
			other.Revision = parts.Revision
			other.CompactRevision = parts.CompactRevision()
			other.snapshotPath = filepath.Join(dir, name+".db")
			file = other.snapshotPath
			others = append(others, other)
		}
		if err := etcdsnap.WriteKeyspaceSnapshot(ctx, file, parts); err != nil {
			return nil, failure.WrapLocalIOError(fmt.Sprintf("write keyspace %q", k.Description.GetName()), err)
		}
	}
	return others, nil
}

// replayGCPercent is the GOGC value while a change archive is replayed. It keeps the peak memory of a
// point-in-time restore close to that of a regular restore. The additional garbage collections are cheap,
// because the heap then consists of a few large buffers without pointers.
const replayGCPercent = 50

// extractRecoveryPoint replays a change archive to a recovery point, and writes the same snapshot files that a backup
// of that point would contain.
func extractRecoveryPoint(
	ctx context.Context, a pitr.Archive, g pitr.RecoveryQuery, clusterID, file, dir string, logger *slog.Logger,
) (done *RestoreResult, others []keyspaceTarEntry, err error) {
	// If calls overlap, only the first one resets GOGC to its original value.
	if old := debug.SetGCPercent(replayGCPercent); old != replayGCPercent {
		defer debug.SetGCPercent(old)
	}
	// Return the memory used for the replay to the OS. The caller builds a data directory next, which
	// allocates memory outside the Go heap, and the two peaks must not add up.
	defer debug.FreeOSMemory()
	r, err := replayArchive(ctx, a, g, clusterID, changefeed.ReplayerOptions{TempDir: filepath.Dir(file)}, logger)
	if err != nil {
		return nil, nil, err
	}
	others, err = r.writeSnapshots(ctx, file, dir)
	return &RestoreResult{Manifest: r.manifest, RecoveryPoint: new(r.RecoveryPoint)}, others, errors.Join(err, r.Close())
}
