package storage

import (
	"context"
	"errors"
	"fmt"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/datadir"
	"metastore.io/metastore/server/node/discovery"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/store/etcdsnap"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk"
)

// ConvertEtcdDataDir converts c.DataDir in place if it holds etcd's data and c allows that. The members come from the
// directory and not from c, as they do when etcd starts. Package datadir describes the steps.
func ConvertEtcdDataDir(ctx context.Context, f disk.FS, c config.Config) error {
	if !c.ConvertEtcdData || !datadir.HasEtcdDatabase(f, c.DataDir) {
		return nil
	}
	source, err := etcdsnap.OpenDataDir(c.DataDir, c.EtcdWALDir)
	if err != nil {
		return exit.Errorf(exit.WrongDataDir, "the data directory %s belongs to etcd, and cannot be converted: %w", c.DataDir, err)
	}
	defer func() { _ = source.Database.Close() }() // The file is only read, so a close error does not matter.
	if err := convert(ctx, f, &c, source); err != nil {
		return fmt.Errorf("convert etcd's data directory %s: %w", c.DataDir, err)
	}
	return nil
}

func convert(ctx context.Context, f disk.FS, c *config.Config, source *etcdsnap.DataDir) error {
	contents, err := source.Database.ValidateForRestore(0)
	if err != nil {
		return err
	}
	dir, err := datadir.OpenForEtcdConversion(f, c.DataDir, source.IsRestored)
	if err != nil {
		return err
	}
	original := dir.EtcdOriginalPath()
	c.Logger.Info("converting etcd's data directory", "data-dir", c.DataDir, "revision", contents.Revision,
		"members", len(source.Members), "restored", source.IsRestored)
	s := newForRestore(dir, c)
	err = s.restoreFromSnapshot(ctx, source.Database, RestoreOptions{continuesCluster: !source.IsRestored}, discovery.MemberIdentity{
		ClusterID:           source.ClusterID,
		MemberID:            source.MemberID,
		InitialMembers:      source.Members,
		InitialFeatureLevel: state.MaxSupportedFeatureLevel,
	})
	if err = errors.Join(err, s.closeEnginesAndWAL()); err == nil {
		err = dir.CommitEtcdConversion()
	}
	if err != nil {
		return errors.Join(err, dir.AbortEtcdConversion(), dir.Close())
	}
	c.Logger.Warn("converted etcd's data directory; etcd can no longer start on it, and the original receives no further writes",
		"data-dir", c.DataDir, "original", original)
	return dir.Close()
}
