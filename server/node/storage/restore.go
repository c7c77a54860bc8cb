package storage

import (
	"cmp"
	"context"
	"errors"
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

// RestoreOptions say what a data dir is made from.
type RestoreOptions struct {
	// File is a snapshot of etcd or of MetaStore. It may be compressed, see etcdsnap.OpenSource.
	File string
	// Check says how to check the file's SHA-256. A file that was copied from a data dir of etcd
	// has none.
	Check etcdsnap.HashCheck
	// BumpRevision adds so many revisions, and marks all revisions up to there as compacted. Keyspaces that
	// are made later begin after them, too, because clients may know their names from before. 0 does
	// nothing of this.
	BumpRevision uint64
	// Keyspaces are restored in addition to the default one.
	Keyspaces []RestoredKeyspace
	// MaxLevel limits the feature level at which the new cluster starts; 0 is no limit. It has no
	// effect with Keyspaces, which are restored at the newest level.
	MaxLevel state.Level
}

// Restore makes a data dir with the keys, the history and the leases of a snapshot. It is for one
// of the first members of a new cluster; each of them restores the same file. c has the member's
// settings, as for a first start. The cluster ID depends on the restored content, so that members
// with different data cannot form a cluster.
//
// Restore writes nothing until it has checked that the file is complete and the data dir empty. If
// it fails later, it empties the data dir again. If it is cut off, no member starts on the data
// dir, and Restore can be called again.
func Restore(ctx context.Context, c config.Config, o RestoreOptions) error {
	if err := c.Validate(); err != nil {
		return &exit.Error{Code: exit.Usage, Err: err}
	}
	id, err := discovery.NewCluster(ctx, &c)
	if err != nil {
		return err
	}
	file, err := o.openInput(ctx, c.DataDir)
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }() // only read from
	contents, err := file.Inspect(o.BumpRevision)
	if err != nil {
		return err
	}
	if err := o.inspectKeyspaces(); err != nil {
		return err
	}
	dir, err := datadir.OpenEmpty(disk.OS(), c.DataDir)
	if err != nil {
		return err
	}
	b := sizing.New(&c)
	b.FindVolume()
	s := New(dir, Options{Config: &c, Shares: b, Metrics: metrics.New()})
	err = s.restore(ctx, file, o, id)
	if err = errors.Join(exit.WithCode(err), s.closeData()); err != nil {
		return errors.Join(err, dir.AbortRestore(), dir.Close())
	}
	if err := dir.Close(); err != nil {
		return err
	}
	c.Logger.Info("restored", "file", o.File, "data-dir", c.DataDir, "revision", contents.Revision+int64(o.BumpRevision), "keyspaces", 1+len(o.Keyspaces),
		"cluster-id", dir.Marker().ClusterID)
	return nil
}

// restore fills the storage and writes the first state over it, with the new cluster's members and
// an empty log. The members already have names. So if somebody forgets to restore one of them, it
// gets an error instead of beginning empty.
func (s *Storage) restore(ctx context.Context, file *etcdsnap.File, o RestoreOptions, id discovery.Identity) error {
	m := datadir.Marker{
		Format: int(state.FirstLevel), Engine: s.o.Config.StorageEngine, Token: s.o.Config.InitialClusterToken,
		ClusterID: strconv.FormatUint(id.ClusterID, 16), MemberID: strconv.FormatUint(id.MemberID, 16),
		Restoring: true, InitialLevel: min(id.InitialLevel, cmp.Or(o.MaxLevel, id.InitialLevel)),
	}
	if len(o.Keyspaces) > 0 {
		m.Format = int(state.NewestLevel)
	}
	if err := s.Dir.Write(m); err != nil {
		return err
	}
	if err := s.Dir.Clear(); err != nil {
		return err
	}
	e, err := s.openEngine()
	if err != nil {
		return err
	}
	clusterID, err := s.fill(ctx, e, file, o, id)
	if err := errors.Join(err, e.Close()); err != nil {
		return err
	}
	if err := s.beginLog(state.FirstGroup, state.First); err != nil {
		return err
	}
	return s.Dir.Change(func(m *datadir.Marker) error {
		m.ClusterID = strconv.FormatUint(clusterID, 16)
		return s.Begin(m)
	})
}

// fill fills an engine and makes it durable, with an image of the keys for the
// first start. It returns the ID of the restored cluster.
func (s *Storage) fill(ctx context.Context, e engine.Engine, file *etcdsnap.File, o RestoreOptions, id discovery.Identity) (uint64, error) {
	rev, err := file.CopyTo(ctx, e, state.FirstGroup.Prefix(), o.BumpRevision, s.First.Engines.WriteImage)
	if err != nil {
		return 0, err
	}
	s.warnLeaseless(file, "default")
	var digest restoreDigest
	digest.add(state.KeyspaceInfo{}, file.Digest())
	if err := s.fillKeyspaces(ctx, e, o, rev, &digest); err != nil {
		return 0, err
	}
	clusterID := id.RestoredClusterID(uint64(digest))
	return clusterID, state.Found(e, state.FirstGroup, rev, clusterID, id.Members)
}
