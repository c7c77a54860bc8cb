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

// recover opens the existing data directory, or bootstraps an empty one.
func (n *Node) recover(ctx context.Context, dialer peer.Dialer) error {
	if err := n.dir.ClearTmp(); err != nil {
		return err
	}
	m := n.dir.Marker()
	ready := m.Ready
	if m.Restoring {
		return exit.Errorf(exit.Corrupt, "a restore into the data directory %s was interrupted; run the restore again", n.cfg.DataDir)
	} else if m.UnknownPeerID != "" && !shouldForceNewCluster(n.cfg, m) {
		return rebootstrappedError(n.cfg, m)
	} else if !ready {
		if err := n.firstStart(ctx, dialer); err != nil {
			return err
		}
	} else {
		if err := n.dir.CheckConfig(n.cfg); err != nil {
			return err
		}
		if err := n.storage.Open(); err != nil {
			return err
		}
	}
	if err := n.storage.Recover(); err != nil {
		return err
	}
	n.machine = n.storage.FirstMachine()
	m = n.dir.Marker()                                               // initializeDataDir or the storage recovery may have changed the MARKER file
	if ready && (m.Starts == 0 || shouldForceNewCluster(n.cfg, m)) { // the first start after a restore, or a forced new cluster
		m.SinceMillis = time.Now().UnixMilli()
	}
	if ready && shouldForceNewCluster(n.cfg, m) {
		if err := n.storage.ForceNewCluster(); err != nil {
			return err
		}
		m.ForceInProgress, m.BootstrappedAlone, m.UnknownPeerID = false, false, ""
	}
	if token := n.cfg.ForceNewClusterOnce; token != "" && ready && m.Starts == 0 {
		n.cfg.Logger.Warn("--force-new-cluster-once has no effect on the first start of a data directory; to force a new cluster from "+
			"this member, restart it with a different value", "word", token)
	}
	m.ForceToken = cmp.Or(n.cfg.ForceNewClusterOnce, m.ForceToken)
	if err := n.defragmentSingleGroup(); err != nil {
		return err
	}
	if m.Epoch == 0 { // the directory is new, restored, or was written by an older version
		m.Epoch = rand.Uint32()
	}
	if ready {
		if err := n.dir.RenewPlaceholder(&m, false); err != nil {
			return err
		}
	}
	m.Starts++
	return n.dir.WriteMarker(m)
}

// initializeDataDir writes the initial state. The directory is marked as initialized last, so that an
// interrupted first start is redone from scratch.
func (n *Node) firstStart(ctx context.Context, dialer peer.Dialer) error {
	d := n.dir
	if d.HasMarker() {
		if err := d.Clear(); err != nil {
			return err
		}
	}
	id, err := discovery.Identify(ctx, n.cfg, dialer)
	if err != nil {
		return err
	}
	m := datadir.Marker{
		Format: int(max(state.FirstLevel, id.Level)), Engine: n.cfg.StorageEngine, Token: n.cfg.Token(),
		ClusterID: strconv.FormatUint(id.ClusterID, 16), MemberID: strconv.FormatUint(id.MemberID, 16),
		BootstrappedAlone: len(id.Members) == 1, SinceMillis: id.SinceMillis, InitialLevel: id.InitialLevel,
	}
	if id.Members != nil {
		m.SinceMillis = time.Now().UnixMilli()
	}
	if err := d.WriteMarker(m); err != nil {
		return err
	}
	if err := n.storage.Open(); err != nil {
		return err
	}
	if id.Members != nil {
		// The data directory is marked as initialized once this member is admitted to Raft; see
		// joinRaftWhenSafe.
		n.newIdentity = &id
		return n.storage.Bootstrap(id)
	}
	return n.dir.UpdateMarker(n.storage.MarkReady)
}

// shouldForceNewCluster reports whether this start forces a new cluster. A first start only records the value
// of ForceNewClusterOnce, because the configuration of a new or restored member may still contain it from an
// earlier recovery.
func shouldForceNewCluster(c *config.Config, m datadir.Marker) bool {
	newToken := c.ForceNewClusterOnce != "" && c.ForceNewClusterOnce != m.ForceToken
	return m.ForceInProgress || c.ForceNewCluster || newToken && m.Starts > 0
}
