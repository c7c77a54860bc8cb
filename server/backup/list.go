package backup

import (
	"context"
	"log/slog"
	"path"
	"strings"

	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
)

// List returns the manifests of all backups, sorted by name. Unreadable manifests are logged and skipped.
func List(ctx context.Context, from destination.Location, logger *slog.Logger) ([]*Manifest, error) {
	s, err := from.Open()
	if err != nil {
		return nil, err
	}
	if err := s.CheckAccess(ctx, false); err != nil {
		return nil, err
	}
	all := []*Manifest{}
	err = s.ListBackups(ctx, "", func(name string) error {
		m, err := readManifest(ctx, s, name, "")
		switch failure.ReasonOf(err) {
		case failure.Corrupt, failure.NewerFormat, failure.NotFound:
			logger.Warn("skipping a backup with an unreadable manifest", "backup", name, "error", err)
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

// findManifest reads the manifest of a backup. The operator stores each backup in its own directory,
// NAMESPACE/CLUSTER/BACKUP/ID; name may omit the ID if that leaves only one candidate. If clusterID is not
// empty, only backups of that cluster are considered.
func findManifest(ctx context.Context, s destination.Store, name, clusterID string) (*Manifest, error) {
	m, err := readManifest(ctx, s, name, clusterID)
	r := failure.ReasonOf(err)
	mayOmitID := r == failure.NotFound || r == failure.WrongCluster
	if err == nil || !mayOmitID {
		return m, err
	}
	var all []string
	listErr := s.ListBackups(ctx, name, func(candidate string) error {
		if path.Dir(candidate) != name {
			return nil
		}
		other, err := readManifest(ctx, s, candidate, clusterID)
		if failure.ReasonOf(err) == failure.WrongCluster {
			return nil
		}
		m = other
		all = append(all, candidate)
		return err
	})
	switch {
	case listErr != nil:
		return nil, listErr
	case len(all) == 0:
		return nil, err
	case len(all) > 1:
		return nil, failure.Errorf(failure.InvalidArgument, "backup name %q is ambiguous: specify one of %s", name, strings.Join(all, ", "))
	}
	return m, nil
}
