package backup

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strconv"

	"filippo.io/age"

	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/backup/history"
	"metastore.io/metastore/server/backup/pitr"
)

// HistoryOptions selects one keyspace of a backup or a change archive.
type HistoryOptions struct {
	Name   string
	Source destination.Location
	Codec  CodecOptions
	// Keyspace is the keyspace to read if the source has a whole cluster. Empty means the default keyspace.
	Keyspace   string
	ScratchDir string
}

// OpenHistory returns the history in a change archive, or else in a backup with that name.
func OpenHistory(ctx context.Context, o HistoryOptions) (history.Source, error) {
	if err := validateSourceName(o.Name); err != nil {
		return nil, err
	}
	identities, err := o.Codec.loadAgeIdentities()
	if err != nil {
		return nil, err
	}
	store, err := o.Source.Open()
	if err != nil {
		return nil, err
	}
	if err := store.CheckAccess(ctx, false); err != nil {
		return nil, err
	}
	archive := pitr.Archive{Store: store, Name: o.Name, AgeIdentities: identities}
	switch objects, err := archive.ListObjectNames(ctx); {
	case err != nil:
		return nil, err
	case len(objects) > 0:
		keyspace := pitr.NewRecoveryQuery(pitr.RecoveryTarget{}, o.Keyspace, true).WithSingleKeyspaceAutoSelect()
		return history.Archive{Archive: archive, Keyspace: keyspace}, nil
	}
	m, err := findManifest(ctx, store, o.Name, "")
	if err != nil {
		return nil, err
	}
	return &backupHistory{HistoryOptions: o, store: store, manifest: m, identities: identities}, requireAgeIdentity(m, identities)
}

// backupHistory implements history.Source for a backup.
type backupHistory struct {
	HistoryOptions
	store      destination.Store
	manifest   *Manifest
	identities []age.Identity
}

func (b *backupHistory) Scan(ctx context.Context, q history.Query, v history.Visitor) (c history.Coverage, err error) {
	m := b.manifest
	s := history.Snapshot{
		Description:     fmt.Sprintf("backup %q", m.Name),
		CompactRevision: m.CompactRevision,
		Revision:        m.Revision,
		ScratchDir:      b.ScratchDir,
	}
	s.ClusterID, _ = strconv.ParseUint(m.ClusterID, 16, 64) // an invalid ID only causes a warning
	scan := func(snapshot io.Reader) (err error) {
		c, err = s.Scan(snapshot, q, v)
		return err
	}
	if m.hasSingleKeyspace() || cmp.Or(b.Keyspace, defaultKeyspaceName) == defaultKeyspaceName {
		err = streamObject(ctx, b.store, m, m.snapshotObject(), b.identities, scan)
		return c, err
	}
	if m.KeyspacesTar.KeyspaceCount > 0 {
		err = streamObject(ctx, b.store, m, m.keyspacesObject(), b.identities, func(archive io.Reader) error {
			return forEachKeyspaceInTar(archive, func(k keyspaceTarEntry, snapshot io.Reader) error {
				if k.Name != b.Keyspace {
					return nil
				}
				s.CompactRevision = k.CompactRevision
				s.Revision = k.Revision
				return scan(snapshot)
			})
		})
	}
	if err == nil && !c.IsBackup {
		err = failure.Errorf(failure.NotFound, "backup %q has no keyspace %q", m.Name, b.Keyspace)
	}
	return c, err
}
