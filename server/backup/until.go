package backup

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strconv"
	"time"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/changefeed"
	"metastore.io/metastore/server/store/etcdsnap"
	"metastore.io/metastore/server/store/state"
)

// checkUntil refuses options that do not go together.
func checkUntil(u Until, etcdSnapshot bool) error {
	switch {
	case u.Revision < 0:
		return failf(InvalidArgument, "--until-revision=%d is not valid: 1 or more is allowed", u.Revision)
	case u.Revision != 0 && u.Latest:
		return failf(InvalidArgument, "--until=latest cannot be combined with --until-revision: give one of them, or a time with the revision")
	case u.isSet() && etcdSnapshot:
		return failf(InvalidArgument, "--until and --until-revision do not go with --etcd-snapshot: a bare snapshot has only one moment")
	}
	return nil
}

// checkKeyspaceOf refuses a keyspace that would have no effect.
func checkKeyspaceOf(u Until, keyspace string) error {
	if keyspace != "" && !u.isSet() {
		return failf(InvalidArgument, "--keyspace goes with --until or --until-revision; metastore backup load takes one keyspace of a backup")
	}
	return nil
}

// hintAtChanges explains a backup that was not found, if there are changes with its name.
func hintAtChanges(ctx context.Context, s store, name string, err error) error {
	if ReasonOf(err) != NotFound {
		return err
	}
	if all, _ := listSegments(ctx, s, name); len(all) > 0 {
		return failf(InvalidArgument, "%q is no backup, but has changes: give --until or --until-revision", name)
	}
	return err
}

// replayed is a moment with its contents.
type replayed struct {
	*changefeed.Contents
	Moment
	// keyspaces are those that are wanted, the default one first. A single one counts as the default one.
	keyspaces []*changefeed.Keyspace
	// manifest describes the moment as if it were a backup.
	manifest *Manifest
}

// replay finds a moment and reads its contents. The goal determines o.Wanted. The caller closes the result.
func (a stored) replay(ctx context.Context, g goal, clusterID string, o changefeed.ContentsOptions, logger *slog.Logger) (*replayed, error) {
	g.clusterID = clusterID
	m, err := a.find(ctx, g)
	if err != nil {
		return nil, err
	}
	logger.Info("reading the changes up to a moment", "moment", m.Moment.String())
	o.Wanted = func(origin uint32) bool { return !g.alone || origin == m.origin }
	r := &replayed{
		Contents: changefeed.NewContents(o),
		Moment:   m.Moment, manifest: &Manifest{Format: firstFormat, Name: a.name, CreatedAt: m.Time},
	}
	err = r.read(ctx, a, m)
	if r.manifest.ClusterID = strconv.FormatUint(r.ClusterID, 16); err == nil {
		err = checkCluster(r.manifest.ClusterID, clusterID)
	}
	if err != nil {
		return nil, errors.Join(err, r.Close())
	}
	r.keyspaces = slices.DeleteFunc(r.Keyspaces(), func(k *changefeed.Keyspace) bool { return !o.Wanted(k.Position.Origin) })
	if err := r.describe(); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

// read reads the round of a moment up to its time, and then its keyspace up to its revision.
func (r *replayed) read(ctx context.Context, a stored, m *found) error {
	reached := false
	err := a.eachSegment(ctx, m.round.segments, func(s *storedSegment) error {
		r.manifest.Compression, r.manifest.Encryption = s.Compression, max(r.manifest.Encryption, s.Encryption)
		return s.eachRecord(a.keys, func(at time.Time, answer *metastorepb.ChangesResponse) (err error) {
			if at.After(m.Time) {
				reached, err = r.AddUpTo(answer, m.origin, m.Revision)
			} else if err = r.Add(answer); err == nil && at.Equal(m.Time) {
				reached = r.Get(m.origin).Position.Revision == m.Revision
			}
			switch {
			case err != nil && !errors.Is(err, changefeed.ErrDamaged):
				return sortError(err)
			case err == nil && reached:
				return errStop
			}
			return err
		})
	})
	if err == nil && !reached {
		err = failf(Corrupt, "the changes %q end before %s", a.name, m.Moment)
	}
	return err
}

// rowBytes is about what a row takes in a snapshot beside its key and value.
const rowBytes = 48

// describe fills the manifest.
func (r *replayed) describe() error {
	m := r.manifest
	for i, k := range r.keyspaces {
		keys, bytes, err := r.Size(k.Position.Origin)
		if err != nil {
			return sortError(err)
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

// sortError adds the reason to an error of changefeed.Contents.
func sortError(err error) error {
	if errors.Is(err, changefeed.ErrDamaged) {
		return withReason(Corrupt, err)
	}
	return scratchError("sort the keys", err)
}

// write writes the first keyspace to a file, and the others into a folder.
func (r *replayed) write(ctx context.Context, file, dir string) (others []keyspace, err error) {
	if err := checkFree(filepath.Dir(file), r.manifest.restoreBytes()); err != nil {
		return nil, err
	}
	for i, k := range r.keyspaces {
		parts, err := r.Parts(k.Position.Origin)
		if err != nil {
			return nil, sortError(err)
		}
		if i > 0 {
			name := k.Description.GetName()
			if err := state.CheckKeyspaceName(name); err != nil {
				return nil, withReason(Corrupt, err)
			}
			if err := os.MkdirAll(dir, 0o700); err != nil {
				return nil, scratchError("make a folder", err)
			}
			other := keyspaceOf(name, k.Position.Id, k.Description.GetSettings())
			other.Revision, other.CompactRevision, other.file = parts.Revision, parts.CompactRevision(), filepath.Join(dir, name+".db")
			file, others = other.file, append(others, other)
		}
		if err := etcdsnap.Compose(ctx, file, parts); err != nil {
			return nil, scratchError(fmt.Sprintf("write the keyspace %q", k.Description.GetName()), err)
		}
	}
	return others, nil
}

// replayGCPercent keeps the peak memory of a PITR restore close to that of a plain one. The heap of a replay consists
// of a few large buffers without pointers, so garbage collections are cheap.
const replayGCPercent = 50

// unpack writes the snapshots of a moment, as a backup would have them.
func (a stored) unpack(ctx context.Context, g goal, clusterID, file, dir string, logger *slog.Logger) (done *Restored, others []keyspace, err error) {
	if old := debug.SetGCPercent(replayGCPercent); old != replayGCPercent { // of overlapping calls, the first resets it
		defer debug.SetGCPercent(old)
	}
	// The caller goes on to build a data directory, partly outside the Go heap. The two peaks must not add up.
	defer debug.FreeOSMemory()
	r, err := a.replay(ctx, g, clusterID, changefeed.ContentsOptions{Dir: filepath.Dir(file)}, logger)
	if err != nil {
		return nil, nil, err
	}
	others, err = r.write(ctx, file, dir)
	return &Restored{Manifest: r.manifest, Until: new(r.Moment)}, others, errors.Join(err, r.Close())
}
