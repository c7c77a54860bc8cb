package node

import (
	"cmp"
	"context"
	"math/rand/v2"
	"strconv"
	"time"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/datadir"
	"metastore.io/metastore/server/node/discovery"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/raft/peer"
	"metastore.io/metastore/server/store/state"
)

// recoverOrBootstrap opens the existing data directory, or bootstraps an empty one.
func (n *Node) recoverOrBootstrap(ctx context.Context, dialer peer.Dialer) error {
	if err := n.dataDir.RemoveTempFiles(); err != nil {
		return err
	}
	if err := n.dataDir.FinishEtcdConversion(); err != nil {
		return err
	}
	m := n.dataDir.Metadata()
	ready := m.IsInitialized
	rejoins := !ready && n.cfg.InitialClusterState == "existing"
	if m.RestoreInProgress {
		return exit.Errorf(exit.DataCorrupt, "a restore into the data directory %s was interrupted; run the restore again", n.cfg.DataDir)
	} else if m.UnknownPeerID != "" && !rejoins && !shouldForceNewCluster(n.cfg, m) {
		return bootstrappedTwiceError(n.cfg, m)
	} else if !ready {
		if err := n.initializeDataDir(ctx, dialer); err != nil {
			return err
		}
	} else {
		if err := n.dataDir.CheckMatchesConfig(n.cfg); err != nil {
			return err
		}
		if err := n.dataDir.RequireNoRecordedCorruption(); err != nil {
			return err
		}
		if err := n.storage.Open(); err != nil {
			return err
		}
	}
	if err := n.storage.Recover(); err != nil {
		return err
	}
	n.initialStateMachine = n.storage.FirstGroupStateMachine()
	// Reload the metadata, which initialization or storage recovery may have changed.
	m = n.dataDir.Metadata()
	startsNewCluster := m.StartCount == 0 || shouldForceNewCluster(n.cfg, m)
	if ready && startsNewCluster {
		// The cluster was just restored from a snapshot or is being forced to a new cluster, so reset its
		// start time.
		m.ClusterStartUnixMillis = time.Now().UnixMilli()
	}
	if ready && shouldForceNewCluster(n.cfg, m) {
		if err := n.storage.ForceNewCluster(); err != nil {
			return err
		}
		m.ForceNewClusterPending = false
		m.BootstrappedAsSingleMember = false
		m.RestoredAsSingleMember = false
		m.UnknownPeerID = ""
	}
	if token := n.cfg.ForceNewClusterToken; token != "" && ready && m.StartCount == 0 {
		n.cfg.Logger.Warn("--force-new-cluster-once has no effect on the first start of a data directory; to force a new cluster from "+
			"this member, restart it with a different value", "word", token)
	}
	m.ForceNewClusterToken = cmp.Or(n.cfg.ForceNewClusterToken, m.ForceNewClusterToken)
	if err := n.defragmentSingleGroupAtStartup(); err != nil {
		return err
	}
	if m.RandomEpoch == 0 { // The data directory is new, was restored, or was written by an older version.
		m.RandomEpoch = rand.Uint32()
	}
	if ready {
		if err := n.dataDir.RotateEtcdDBPlaceholderID(&m, false); err != nil {
			return err
		}
	}
	m.StartCount++
	return n.dataDir.WriteMetadata(m)
}

// initializeDataDir writes the initial state. The directory is marked as initialized last, so that an
// interrupted first start is redone from scratch.
func (n *Node) initializeDataDir(ctx context.Context, dialer peer.Dialer) error {
	d := n.dataDir
	if d.HasMetadata() {
		if err := d.RemovePartialData(); err != nil {
			return err
		}
	}
	id, err := discovery.DetermineIdentity(ctx, n.cfg, dialer)
	if err != nil {
		return err
	}
	m := datadir.MemberMetadata{
		FeatureLevel: int(max(state.FeatureLevelInitial, id.FeatureLevel)), StorageEngine: n.cfg.StorageEngine,
		InitialClusterToken: n.cfg.ClusterToken(),
		ClusterID:           strconv.FormatUint(id.ClusterID, 16), MemberID: strconv.FormatUint(id.MemberID, 16),
		BootstrappedAsSingleMember: len(id.InitialMembers) == 1, ClusterStartUnixMillis: id.ClusterStartUnixMillis,
		InitialFeatureLevel: id.InitialFeatureLevel,
	}
	if id.InitialMembers != nil {
		m.ClusterStartUnixMillis = time.Now().UnixMilli()
	}
	if err := d.WriteMetadata(m); err != nil {
		return err
	}
	if err := n.storage.Open(); err != nil {
		return err
	}
	if id.InitialMembers != nil {
		// A member of a new cluster must first confirm that it has not run before. joinRaftAfterDataLossCheck does that
		// later, and then marks the data directory as initialized.
		n.bootstrapIdentity = &id
		return n.storage.Bootstrap(id)
	}
	return n.dataDir.UpdateMetadata(n.storage.MarkInitialized)
}

// shouldForceNewCluster reports whether this start must force a new cluster. --force-new-cluster-once is
// ignored on the first start of a data directory, because a new or restored member may have inherited the
// flag from an earlier recovery.
func shouldForceNewCluster(c *config.Config, m datadir.MemberMetadata) bool {
	newToken := c.ForceNewClusterToken != "" && c.ForceNewClusterToken != m.ForceNewClusterToken
	forceOnce := newToken && m.StartCount > 0
	return m.ForceNewClusterPending || c.ForceNewCluster || forceOnce
}
