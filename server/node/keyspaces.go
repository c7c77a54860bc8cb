package node

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"metastore.io/metastore/server/node/corruption"
	"metastore.io/metastore/server/raft/driver"
	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/rpc"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/state"
)

// keyspaces implements rpc.Keyspaces: all keyspaces of all groups, except the default one.
type keyspaces struct{ *driver.Groups }

func (k keyspaces) In(s *state.Keyspace) rpc.Backend { return k.Groups.In(s) }

// keyspace is a host's view of one keyspace.
type keyspace interface {
	corruption.View
	// Status returns the status of the keyspace's group.
	Status() replica.Status
	// Info returns what the catalogue says about the keyspace.
	Info() *state.KeyspaceInfo
}

// keyspaces returns all keyspaces that can be used, the default one first.
func (n *Node) keyspaces() []keyspace {
	all := []keyspace{n.host}
	for _, k := range n.groups.Keyspaces() {
		if k.Ready() {
			all = append(all, n.groups.In(k))
		}
	}
	return all
}

// logOf returns a log that names the keyspace, unless it is the default one.
func (n *Node) logOf(k keyspace) *slog.Logger {
	if name := k.Keyspace().Info().Name; name != "" {
		return n.c.Logger.With("keyspace", name)
	}
	return n.c.Logger
}

// spaceReturnTime is how long the engine may take to give back the space of removed rows.
const spaceReturnTime = time.Minute

// needsRoom tells whether a member is almost full, so that the next deleted keyspace has to go. A negative quota
// is none. isVolumeFull: the volume has hardly any free space. The last keyspace has gone some time ago.
func needsRoom(size engine.Size, quotaBytes int64, isVolumeFull bool, ago time.Duration) bool {
	most := quotaBytes / 10 * (driver.PurgePercent / 10)
	if quotaBytes >= 0 && size.UsedBytes >= most {
		return true
	}
	// Unused space shows only later that a keyspace has gone.
	return ago >= spaceReturnTime && (isVolumeFull || quotaBytes >= 0 && size.CountedBytes() >= most)
}

// anyEnded tells whether a deleted keyspace is no longer there. It need not be the one that was deleted first.
func anyEnded(before, now []replica.RetiredKeyspace) bool {
	return slices.ContainsFunc(before, func(b replica.RetiredKeyspace) bool {
		return !slices.ContainsFunc(now, func(k replica.RetiredKeyspace) bool { return k.ID == b.ID })
	})
}

// importsInterval is how often the leader looks for keyspaces that nobody imports any more, and a member
// for deleted ones whose data can go.
const importsInterval = time.Second

func (n *Node) runImports(ctx context.Context) {
	tick := time.NewTicker(importsInterval)
	defer tick.Stop()
	lastEnded := time.Now()
	var deleted []replica.RetiredKeyspace
	for n.next(ctx, tick) {
		if err := n.groups.AbandonImports(ctx); err != nil {
			n.c.Logger.Debug("a keyspace that nobody imports any more is still there", "error", err)
		}
		before := deleted
		if deleted = n.groups.Retired(); anyEnded(before, deleted) {
			lastEnded = time.Now() // another member may have ended it
		}
		if len(deleted) > 0 && n.groups.Copying() {
			lastEnded = time.Now() // if the copy is aborted, the engine needs time to reclaim its space
		}
		full := needsRoom(n.host.Machine().Size(), n.shares.QuotaBytes(), n.shares.CheckRoom(0) != nil, time.Since(lastEnded))
		full = full && !n.groups.Copying() // copies are aborted first, see runNoSpace
		if _, err := n.groups.EndRetired(ctx, full); err != nil {
			n.c.Logger.Debug("a deleted keyspace still holds its data", "error", err)
		}
	}
}
