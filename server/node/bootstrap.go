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

// recover opens the stored data, or writes the first state.
func (n *Node) recover(ctx context.Context, dialer peer.Dialer) error {
	if err := n.dir.ClearTmp(); err != nil {
		return err
	}
	m := n.dir.Marker()
	ready := m.Ready
	if m.Restoring {
		return exit.Errorf(exit.Corrupt, "a restore into the data dir %s was cut off; run it again", n.c.DataDir)
	} else if m.StrangerID != "" && !forces(n.c, m) {
		return lostAlone(n.c, m)
	} else if !ready {
		if err := n.firstStart(ctx, dialer); err != nil {
			return err
		}
	} else {
		if err := n.dir.Match(n.c); err != nil {
			return err
		}
		if err := n.storage.Open(); err != nil {
			return err
		}
	}
	if err := n.storage.MatchUp(); err != nil {
		return err
	}
	n.machine = n.storage.Home()
	m = n.dir.Marker()                              // a first start and MatchUp may have changed it
	if ready && (m.Starts == 0 || forces(n.c, m)) { // the first start after a restore, or a forced new cluster
		m.SinceMillis = time.Now().UnixMilli()
	}
	if ready && forces(n.c, m) {
		if err := n.storage.ForceNewCluster(); err != nil {
			return err
		}
		m.Forcing, m.Alone, m.StrangerID = false, false, ""
	}
	if word := n.c.ForceNewClusterOnce; word != "" && ready && m.Starts == 0 {
		n.c.Logger.Warn("--force-new-cluster-once has no effect at the first start of a data dir; to force a new cluster of this member, start it again with another word", "word", word)
	}
	m.Forced = cmp.Or(n.c.ForceNewClusterOnce, m.Forced)
	if err := n.defragmentOne(); err != nil {
		return err
	}
	if m.Epoch == 0 { // a new dir, a restored one, or one that an older version has written
		m.Epoch = rand.Uint32()
	}
	if ready {
		if err := n.dir.RenewPlaceholder(&m, false); err != nil {
			return err
		}
	}
	m.Starts++
	return n.dir.Write(m)
}

// firstStart writes the first state. The marker says Ready only later, so that after an
// interruption the next start begins anew.
func (n *Node) firstStart(ctx context.Context, dialer peer.Dialer) error {
	d := n.dir
	if d.Used() {
		if err := d.Clear(); err != nil {
			return err
		}
	}
	id, err := discovery.Identify(ctx, n.c, dialer)
	if err != nil {
		return err
	}
	m := datadir.Marker{
		Format: int(max(state.FirstLevel, id.Level)), Engine: n.c.StorageEngine, Token: n.c.Token(),
		ClusterID: strconv.FormatUint(id.ClusterID, 16), MemberID: strconv.FormatUint(id.MemberID, 16),
		Alone: len(id.Members) == 1, SinceMillis: id.SinceMillis, InitialLevel: id.InitialLevel,
	}
	if id.Members != nil {
		m.SinceMillis = time.Now().UnixMilli()
	}
	if err := d.Write(m); err != nil {
		return err
	}
	if err := n.storage.Open(); err != nil {
		return err
	}
	if id.Members != nil {
		// The marker says Ready once this member may take part, see admitSelf.
		n.newcomer = &id
		return n.storage.Bootstrap(id)
	}
	return n.dir.Change(n.storage.Begin)
}

// forces tells whether this start forces a new cluster. A first start only notes the word of
// ForceNewClusterOnce, since the settings of a new or restored member may still have it from an
// earlier recovery.
func forces(c *config.Config, m datadir.Marker) bool {
	newWord := c.ForceNewClusterOnce != "" && c.ForceNewClusterOnce != m.Forced
	return m.Forcing || c.ForceNewCluster || newWord && m.Starts > 0
}
