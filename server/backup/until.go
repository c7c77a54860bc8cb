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

// checkUntil refuses options that do not go together.
func checkUntil(u pitr.Target, etcdSnapshot bool) error {
	switch {
	case u.Revision < 0:
		return failure.Errorf(failure.InvalidArgument, "--until-revision=%d is not valid: 1 or more is allowed", u.Revision)
	case u.Revision != 0 && u.Latest:
		return failure.Errorf(failure.InvalidArgument, "--until=latest cannot be combined with --until-revision: give one of them, or a time with the revision")
	case u.IsSet() && etcdSnapshot:
		return failure.Errorf(failure.InvalidArgument, "--until and --until-revision do not go with --etcd-snapshot: a bare snapshot has only one moment")
	}
	return nil
}

// checkKeyspaceOf refuses a keyspace that would have no effect.
func checkKeyspaceOf(u pitr.Target, keyspace string) error {
	if keyspace != "" && !u.IsSet() {
		return failure.Errorf(failure.InvalidArgument, "--keyspace goes with --until or --until-revision; metastore backup load takes one keyspace of a backup")
	}
	return nil
}

// hintAtChanges explains a backup that was not found, if there are changes with its name.
func hintAtChanges(ctx context.Context, s destination.Store, name string, err error) error {
	if failure.ReasonOf(err) != failure.NotFound {
		return err
	}
	if all, _ := (pitr.Archive{Store: s, Name: name}).Objects(ctx); len(all) > 0 {
		return failure.Errorf(failure.InvalidArgument, "%q is no backup, but has changes: give --until or --until-revision", name)
	}
	return err
}

// replayed is a moment with its contents.
type replayed struct {
	*pitr.Replay
	// manifest describes the moment as if it were a backup.
	manifest *Manifest
}

// replay replays a change archive up to the point that the query selects. The caller must close the result.
func replay(ctx context.Context, a pitr.Archive, g pitr.Query, clusterID string, o changefeed.ContentsOptions, logger *slog.Logger) (*replayed, error) {
	contents, err := a.Replay(ctx, g, clusterID, o, logger)
	if err != nil {
		return nil, err
	}
	r := &replayed{Replay: contents, manifest: &Manifest{
		Format: firstFormat, Name: a.Name, CreatedAt: contents.Time, ClusterID: strconv.FormatUint(contents.ClusterID, 16),
		Compression: contents.Compression, Encryption: contents.Encryption,
	}}
	if err := r.describe(); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

// rowBytes is about what a row takes in a snapshot beside its key and value.
const rowBytes = 48

// describe fills the manifest.
func (r *replayed) describe() error {
	m := r.manifest
	for i, k := range r.Selected {
		keys, bytes, err := r.Size(k.Position.Origin)
		if err != nil {
			return pitr.ContentsError(err)
		}
		if bytes += keys * rowBytes; i > 0 {
			m.Keyspaces.Count++
			m.Keyspaces.ArchiveBytes += bytes
			continue
		}
		m.Revision, m.Keys, m.SnapshotBytes = k.Position.Revision, keys, bytes
		m.CompactRevision = (&etcdsnap.Parts{Revision: m.Revision}).CompactRevision()
	}
	return nil
}

// write writes the first keyspace to a file, and the others into a folder.
func (r *replayed) write(ctx context.Context, file, dir string) (others []keyspace, err error) {
	if err := checkFree(filepath.Dir(file), r.manifest.restoreBytes()); err != nil {
		return nil, err
	}
	for i, k := range r.Selected {
		parts, err := r.Parts(k.Position.Origin)
		if err != nil {
			return nil, pitr.ContentsError(err)
		}
		if i > 0 {
			name := k.Description.GetName()
			if err := state.CheckKeyspaceName(name); err != nil {
				return nil, failure.WithReason(failure.Corrupt, err)
			}
			if err := os.MkdirAll(dir, 0o700); err != nil {
				return nil, failure.LocalIO("make a folder", err)
			}
			other := keyspaceOf(name, k.Position.Id, k.Description.GetSettings())
			other.Revision, other.CompactRevision, other.file = parts.Revision, parts.CompactRevision(), filepath.Join(dir, name+".db")
			file, others = other.file, append(others, other)
		}
		if err := etcdsnap.Compose(ctx, file, parts); err != nil {
			return nil, failure.LocalIO(fmt.Sprintf("write the keyspace %q", k.Description.GetName()), err)
		}
	}
	return others, nil
}

// replayGCPercent keeps the peak memory of a PITR restore close to that of a plain one. The heap of a replay consists
// of a few large buffers without pointers, so garbage collections are cheap.
const replayGCPercent = 50

// unpack writes the snapshots of a moment, as a backup would have them.
func unpackPoint(ctx context.Context, a pitr.Archive, g pitr.Query, clusterID, file, dir string, logger *slog.Logger) (done *Restored, others []keyspace, err error) {
	if old := debug.SetGCPercent(replayGCPercent); old != replayGCPercent { // of overlapping calls, the first resets it
		defer debug.SetGCPercent(old)
	}
	// The caller goes on to build a data directory, partly outside the Go heap. The two peaks must not add up.
	defer debug.FreeOSMemory()
	r, err := replay(ctx, a, g, clusterID, changefeed.ContentsOptions{Dir: filepath.Dir(file)}, logger)
	if err != nil {
		return nil, nil, err
	}
	others, err = r.write(ctx, file, dir)
	return &Restored{Manifest: r.manifest, Until: new(r.Point)}, others, errors.Join(err, r.Close())
}
