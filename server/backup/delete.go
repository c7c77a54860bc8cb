package backup

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"path"
	"slices"

	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/backup/pitr"
)

// Delete removes stored changes, or a backup, complete or not. It need not exist. If clusterID is not empty, only a
// backup of that cluster is removed. Files that are not provably ours stay. It may be repeated after an
// interruption.
func Delete(ctx context.Context, name string, from destination.Location, clusterID string) error {
	if err := errors.Join(checkSourceName(name), checkClusterID(clusterID)); err != nil {
		return err
	}
	s, err := from.Open()
	if err != nil {
		return err
	}
	if clusterID == "" { // changes may be of several clusters
		if err := s.Check(ctx, true); err != nil {
			return err
		}
		if err := (pitr.Archive{Store: s, Name: name}).Delete(ctx); err != nil {
			return err
		}
	}
	return remove(ctx, s, name, clusterID)
}

// DeleteIncomplete removes what an incomplete backup has left. If the backup is complete, it stays, and
// the reason of the error is AlreadyExists.
func DeleteIncomplete(ctx context.Context, name string, from destination.Location, clusterID string) error {
	if err := errors.Join(checkSourceName(name), checkClusterID(clusterID)); err != nil {
		return err
	}
	s, err := from.Open()
	if err != nil {
		return err
	}
	manifest, _, err := s.Open(ctx, path.Join(name, manifestFile))
	if err == nil {
		_ = manifest.Close() // nothing was read
		return failure.Errorf(failure.AlreadyExists, "the backup %q in %s is complete", name, s)
	}
	if failure.ReasonOf(err) != failure.NotFound {
		return err
	}
	return remove(ctx, s, name, clusterID)
}

// remove deletes the files of a backup that are provably ours. The proof is deleted last, so that an
// interrupted deletion can be repeated.
func remove(ctx context.Context, s destination.Store, name, clusterID string) error {
	if err := s.Check(ctx, true); err != nil {
		return err
	}
	own, claims, err := beginDeletion(ctx, s, name, clusterID)
	if err != nil || !own.marked {
		return err
	}
	files, err := s.Files(ctx, name)
	if err != nil {
		return err
	}
	if err := own.prove(ctx, s, name, files); err != nil {
		return err
	}
	if err := removeObjects(ctx, s, name, files, own.owns); err != nil {
		return err
	}
	for _, file := range append([]string{manifestFile}, claims...) { // a process may have completed the backup meanwhile
		if err := s.Delete(ctx, path.Join(name, file)); err != nil {
			return err
		}
	}
	return nil
}

// beginDeletion finds out which files are ours, and returns the claims among them. The reason of its error
// is WrongCluster if they may belong to another cluster than clusterID.
//
// It replaces the manifest of a complete backup by a claim, which hides the backup and still proves who
// owns the objects. If the destination does not accept the claim, the manifest stays as the proof.
func beginDeletion(ctx context.Context, s destination.Store, name, clusterID string) (own ownership, claims []string, err error) {
	m, missing := readManifest(ctx, s, name, clusterID)
	switch reason := failure.ReasonOf(missing); {
	case reason == failure.Corrupt || reason == failure.NewerFormat:
		if clusterID != "" {
			reason = failure.WrongCluster
		}
		return own, nil, failure.Errorf(reason, "nothing is deleted, because the files of %q in %s cannot be identified without a valid manifest: %w", name, s, missing)
	case missing != nil && reason != failure.NotFound:
		return own, nil, missing
	}
	files, err := s.Files(ctx, name)
	if err != nil {
		return own, nil, err
	}
	own, claims, err = readOwnership(ctx, s, name, files)
	switch {
	case err != nil, missing != nil && clusterID == "":
		return own, claims, err
	case missing != nil && len(files) == 0:
		return own, nil, missing
	case missing != nil:
		return own, claims, checkClaims(claims, clusterID)
	}
	for _, o := range m.objects() {
		own.reserve(o.name, sized(o.name, o.storedBytes))
		own.proven = append(own.proven, path.Base(o.name))
	}
	claim := claimPrefix + m.ClusterID
	content := own.marker("deleted", rand.Text()) // a process that began after an earlier deletion has to notice this one
	err = s.Put(ctx, path.Join(name, claim), bytes.NewReader([]byte(content)), maxManifestBytes)
	if reason := failure.ReasonOf(err); reason == failure.DestinationFull || reason == failure.AccessDenied {
		return own, claims, nil
	}
	if err != nil {
		return own, nil, err
	}
	if !slices.Contains(claims, claim) {
		claims = append(claims, claim)
	}
	return own, claims, s.Delete(ctx, path.Join(name, manifestFile))
}
