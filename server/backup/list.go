package backup

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"path"
	"strings"
)

// List returns the manifests of all backups, sorted by name. Those that cannot be read
// are logged and left out.
func List(ctx context.Context, from Location, logger *slog.Logger) ([]*Manifest, error) {
	s, err := from.store()
	if err != nil {
		return nil, err
	}
	if err := s.check(ctx, false); err != nil {
		return nil, err
	}
	all := []*Manifest{}
	err = s.backups(ctx, "", func(name string) error {
		m, err := readManifest(ctx, s, name, "")
		switch ReasonOf(err) {
		case Corrupt, NewerFormat, NotFound:
			logger.Warn("a backup cannot be read", "backup", name, "error", err)
			return nil
		}
		if err != nil {
			return err
		}
		all = append(all, m)
		return nil
	})
	return all, err
}

// find reads the manifest of a backup. The operator gives each backup its own folder,
// NAMESPACE/CLUSTER/BACKUP/ID. The name may leave out the ID if there is only one backup with
// this name. If clusterID is not empty, only backups of this cluster count.
func find(ctx context.Context, s store, name, clusterID string) (*Manifest, error) {
	m, err := readManifest(ctx, s, name, clusterID)
	if r := ReasonOf(err); err == nil || r != NotFound && r != WrongCluster {
		return m, err
	}
	var all []string
	listed := s.backups(ctx, name, func(below string) error {
		if path.Dir(below) != name {
			return nil
		}
		other, err := readManifest(ctx, s, below, clusterID)
		if ReasonOf(err) == WrongCluster {
			return nil
		}
		m, all = other, append(all, below)
		return err
	})
	switch {
	case listed != nil:
		return nil, listed
	case len(all) == 0:
		return nil, err
	case len(all) > 1:
		return nil, failf(InvalidArgument, "%q can be several backups: name one of %s", name, strings.Join(all, ", "))
	}
	return m, nil
}

// Delete removes stored changes, or a backup, complete or not. It need not exist. If clusterID is not empty, only a
// backup of that cluster is removed. It may be repeated after an interruption.
func Delete(ctx context.Context, name string, from Location, clusterID string) error {
	if err := errors.Join(checkSourceName(name), checkClusterID(clusterID)); err != nil {
		return err
	}
	s, err := from.store()
	if err != nil {
		return err
	}
	if clusterID == "" { // changes may be of several clusters
		if err := s.check(ctx, true); err != nil {
			return err
		}
		if err := deleteArchive(ctx, s, name); err != nil {
			return err
		}
	}
	return remove(ctx, s, name, clusterID)
}

// DeleteIncomplete removes what an incomplete backup has left. If the backup is complete, it stays, and
// the reason of the error is AlreadyExists.
func DeleteIncomplete(ctx context.Context, name string, from Location, clusterID string) error {
	if err := errors.Join(checkSourceName(name), checkClusterID(clusterID)); err != nil {
		return err
	}
	s, err := from.store()
	if err != nil {
		return err
	}
	manifest, _, err := s.open(ctx, path.Join(name, manifestFile))
	if err == nil {
		_ = manifest.Close() // nothing was read
		return failf(AlreadyExists, "the backup %q in %s is complete", name, s)
	}
	if ReasonOf(err) != NotFound {
		return err
	}
	return remove(ctx, s, name, clusterID)
}

func remove(ctx context.Context, s store, name, clusterID string) error {
	if err := s.check(ctx, true); err != nil {
		return err
	}
	if clusterID != "" {
		if err := claimToDelete(ctx, s, name, clusterID); err != nil {
			return err
		}
	}
	manifest := path.Join(name, manifestFile)
	if err := s.drop(ctx, manifest); err != nil { // from now on there is no backup
		return err
	}
	files, err := s.files(ctx, name)
	if err != nil {
		return err
	}
	if err := removeObjects(ctx, s, name, files, isObject); err != nil {
		return err
	}
	if err := s.drop(ctx, manifest); err != nil { // a process may have completed the backup meanwhile
		return err
	}
	return dropClaims(ctx, s, name)
}

func isObject(file string) bool {
	_, ok := attemptOf(file)
	return ok || strings.HasPrefix(file, manifestFile)
}

// claimToDelete returns an error unless the backup belongs to the cluster. The reason is
// WrongCluster if the stored objects may belong to another cluster. It also stores a claim of
// the cluster, which is deleted last: if the deletion is interrupted, the claim still names the
// owner of the remaining objects.
func claimToDelete(ctx context.Context, s store, name, clusterID string) error {
	m, err := readManifest(ctx, s, name, clusterID)
	switch ReasonOf(err) {
	case Corrupt, NewerFormat:
		return failf(WrongCluster, "nobody knows which cluster made what is stored: %w", err)
	case NotFound:
		files, listed := s.files(ctx, name)
		if listed != nil {
			return listed
		}
		if len(files) == 0 {
			return err
		}
		return checkClaims(files, clusterID)
	}
	if err != nil {
		return err
	}
	deletion := "deleted " + rand.Text() // a process that began after an earlier deletion has to notice this one
	err = s.put(ctx, path.Join(name, claimPrefix+m.ClusterID), bytes.NewReader([]byte(deletion)), maxManifestBytes)
	if ReasonOf(err) == DestinationFull { // the deletion makes room
		return nil
	}
	return err
}
