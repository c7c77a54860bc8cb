package storage

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"strconv"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/datadir"
	"metastore.io/metastore/server/node/discovery"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/node/metrics"
	"metastore.io/metastore/server/node/sizing"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/etcdsnap"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk"
)

// RestoreOptions specifies what a data directory is restored from.
type RestoreOptions struct {
	// SnapshotPath is an etcd or MetaStore snapshot. It may be compressed; see etcdsnap.OpenMaybeCompressed.
	SnapshotPath string
	// HashCheck specifies how to verify the file's SHA-256 hash. A file copied from an etcd data directory
	// has no hash.
	HashCheck etcdsnap.HashCheck
	// RevisionBumpAmount, if not 0, is added to the restored revision, and all revisions up to the result are
	// marked as compacted. Keyspaces that are created later also start above that revision, because clients
	// may remember revisions of an earlier keyspace with the same name.
	RevisionBumpAmount uint64
	// AdditionalKeyspaces are restored in addition to the default one.
	AdditionalKeyspaces []RestoredKeyspace
	// MaxFeatureLevel limits the feature level at which the new cluster starts; 0 means no limit. With
	// AdditionalKeyspaces, the level is at least state.FeatureLevelReplicas. Their settings that need a level above the
	// limit are dropped.
	MaxFeatureLevel state.FeatureLevel

	// continuesCluster is set if the file is the current data of a single-member etcd. That cluster keeps its ID.
	continuesCluster bool
}

// Restore creates a data directory with the keys, history and leases of a snapshot. The directory is for one
// of the initial members of a new cluster, each of which restores the same file. c holds the member's
// settings, as for a first start. The cluster ID depends on the restored content, so that members with
// different data cannot form a cluster.
//
// Restore writes nothing until it has verified that the file is complete and the data directory is empty. If
// it fails later, it empties the directory again. If it is interrupted, no member can start on the directory,
// and Restore can be called again.
func Restore(ctx context.Context, c config.Config, o RestoreOptions) error {
	if err := c.Validate(); err != nil {
		return &exit.Error{Code: exit.InvalidUsage, Err: err}
	}
	id, err := discovery.IdentityForRestoredCluster(ctx, &c)
	if err != nil {
		return err
	}
	file, err := o.openDefaultKeyspaceSnapshot(ctx, c.DataDir)
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }() // The file is only read, so a close error does not matter.
	contents, err := file.ValidateForRestore(o.RevisionBumpAmount)
	if err != nil {
		return err
	}
	if err := o.validateKeyspaceSnapshots(); err != nil {
		return err
	}
	dir, err := datadir.OpenForRestore(disk.OS(), c.DataDir)
	if err != nil {
		return err
	}
	s := newForRestore(dir, &c)
	if err = s.restoreFromSnapshot(ctx, file, o, id); err == nil {
		err = dir.UpdateMetadata(s.MarkInitialized)
	}
	if err = errors.Join(exit.WithCode(err), s.closeEnginesAndWAL()); err != nil {
		return errors.Join(err, dir.AbortRestore(), dir.Close())
	}
	if err := dir.Close(); err != nil {
		return err
	}
	c.Logger.Info("restored", "file", o.SnapshotPath, "data-dir", c.DataDir, "revision",
		contents.Revision+int64(o.RevisionBumpAmount), "keyspaces", 1+len(o.AdditionalKeyspaces),
		"cluster-id", dir.Metadata().ClusterID)
	return nil
}

func newForRestore(dir *datadir.Dir, c *config.Config) *Storage {
	b := sizing.New(c)
	b.DetectVolumeSize()
	return New(dir, Options{Config: c, ResourceBudgets: b, Metrics: metrics.New()})
}

// restoreFromSnapshot imports the snapshot and writes the initial state, with the new cluster's members and
// an empty log. The state includes the members' names, which marks them as having started. A member that was
// accidentally not restored is therefore treated as having lost its data, and fails instead of starting
// empty. The caller marks the data directory as initialized.
func (s *Storage) restoreFromSnapshot(ctx context.Context, file *etcdsnap.File, o RestoreOptions, id discovery.MemberIdentity) error {
	m := datadir.MemberMetadata{
		FeatureLevel: int(state.FeatureLevelInitial), StorageEngine: s.opts.Config.StorageEngine,
		InitialClusterToken: s.opts.Config.ClusterToken(),
		ClusterID:           strconv.FormatUint(id.ClusterID, 16), MemberID: strconv.FormatUint(id.MemberID, 16),
		RestoreInProgress: true, InitialFeatureLevel: min(id.InitialFeatureLevel, cmp.Or(o.MaxFeatureLevel, id.InitialFeatureLevel)),
		EtcdConversionID:       s.DataDir.Metadata().EtcdConversionID,
		RestoredAsSingleMember: len(id.InitialMembers) == 1 && !o.continuesCluster,
	}
	o.AdditionalKeyspaces = s.withSettingsUpTo(m.InitialFeatureLevel, o.AdditionalKeyspaces)
	for _, k := range o.AdditionalKeyspaces {
		m.FeatureLevel = max(m.FeatureLevel, int(k.Info.Settings.RestoredFeatureLevel()))
	}
	file.SetFeatureLevel(max(m.InitialFeatureLevel, state.FeatureLevel(m.FeatureLevel)))
	if err := s.DataDir.WriteMetadata(m); err != nil {
		return err
	}
	if err := s.DataDir.RemovePartialData(); err != nil {
		return err
	}
	e, err := s.openWALAndFirstGroupEngine()
	if err != nil {
		return err
	}
	clusterID, err := s.importSnapshot(ctx, e, file, o, id)
	if err := errors.Join(err, e.Close()); err != nil {
		return err
	}
	if err := s.initRaftLog(state.FirstGroup, state.BootstrapEntry); err != nil {
		return err
	}
	return s.DataDir.UpdateMetadata(func(m *datadir.MemberMetadata) error {
		m.ClusterID = strconv.FormatUint(clusterID, 16)
		m.FeatureLevel = max(m.FeatureLevel, int(file.CopiedFeatureLevel()))
		return nil
	})
}

// importSnapshot copies the snapshot into an engine, makes it durable, and writes an index checkpoint for the
// first start. It returns the ID of the restored cluster.
func (s *Storage) importSnapshot(
	ctx context.Context, e engine.Engine, file *etcdsnap.File, o RestoreOptions, id discovery.MemberIdentity,
) (uint64, error) {
	rev, err := file.CopyToEngine(ctx, e, state.FirstGroup.Prefix(), o.RevisionBumpAmount, s.FirstGroup.Engines.WriteCheckpoint)
	if err != nil {
		return 0, err
	}
	s.warnMissingLeases(file, "default")
	// Such rows change the digest, so members that were restored without them cannot join this cluster.
	if l := file.CopiedFeatureLevel(); l > state.FeatureLevelInitial {
		if err := state.BootstrapFeatureLevel(e, state.FirstGroup, l); err != nil {
			return 0, err
		}
	}
	var digest restoreDigest
	digest.addKeyspace(state.KeyspaceInfo{}, file.CopiedContentDigest())
	if err := s.importKeyspaces(ctx, e, o, rev, &digest); err != nil {
		return 0, err
	}
	var clusterID uint64
	switch {
	case o.continuesCluster:
		clusterID = id.ClusterID
	case len(id.InitialMembers) == 1:
		// No other member has to compute this ID. It must differ from that of an earlier restore of the same file,
		// whose later members would otherwise overwrite this one's data.
		clusterID = id.RestoredClusterID(rand.Uint64())
	default:
		clusterID = id.RestoredClusterID(uint64(digest))
	}
	return clusterID, state.BootstrapEngine(e, state.FirstGroup, rev, clusterID, id.InitialMembers)
}
