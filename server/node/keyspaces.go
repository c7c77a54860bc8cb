package node

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"metastore.io/metastore/server/node/corruption"
	"metastore.io/metastore/server/raft/driver"
	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/rpc/service"
	"metastore.io/metastore/server/store/copyspace"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/state"
)

// keyspaceRegistry implements rpc.Keyspaces. It gives the RPC server access to the keyspaces of all Raft
// groups, except the default keyspace.
type keyspaceRegistry struct {
	*driver.Groups
	*driver.Catalog
}

func (k keyspaceRegistry) BackendFor(s *state.Keyspace) service.Backend {
	return k.Groups.KeyspaceHandle(s)
}

// keyspaceView gives access to one keyspace and to the Raft group that stores it.
type keyspaceView interface {
	corruption.KeyspaceView
	// Status returns the status of the Raft group that stores the keyspace.
	Status() raftgroup.Status
	// Info returns the keyspace's metadata, such as its name and settings.
	Info() *state.KeyspaceInfo
}

// readyKeyspaces returns all keyspaces that can serve requests, starting with the default keyspace.
func (n *Node) readyKeyspaces() []keyspaceView {
	all := []keyspaceView{n.firstGroupDriver}
	for _, k := range n.raftGroups.Keyspaces() {
		if k.IsServable() {
			all = append(all, n.raftGroups.KeyspaceHandle(k))
		}
	}
	return slices.DeleteFunc(all, func(k keyspaceView) bool {
		switch k.Keyspace().Availability() {
		case state.Absent, state.Reloading:
			return true
		case state.Forwarding, state.Fenced, state.Paused, state.Writable:
		}
		return false
	})
}

// keyspaceLogger returns a logger that includes the keyspace's name, unless it is the default keyspace.
func (n *Node) keyspaceLogger(k keyspaceView) *slog.Logger {
	if name := k.Keyspace().Info().Name; name != "" {
		return n.cfg.Logger.With("keyspace", name)
	}
	return n.cfg.Logger
}

// spaceReclaimDelay is how long the engine may take to reclaim the space of deleted rows.
const spaceReclaimDelay = time.Minute

// shouldPurgeDeletedKeyspaceEarly reports whether the member is so short of space that a soft-deleted keyspace must be
// purged before its retention period ends. A negative quota means no quota. isVolumeFull means that the
// volume has almost no free space, and sinceLastPurge is the time since a keyspace was last purged.
func shouldPurgeDeletedKeyspaceEarly(size engine.SpaceUsage, quotaBytes int64, isVolumeFull bool, sinceLastPurge time.Duration) bool {
	threshold := quotaBytes / 10 * (copyspace.EarlyPurgeQuotaPercent / 10)
	if quotaBytes >= 0 && size.UsedBytes >= threshold {
		return true
	}
	// Deleted rows take a while to be reclaimed. Right after a purge the disk usage is therefore still high,
	// and must not trigger another purge.
	if sinceLastPurge < spaceReclaimDelay {
		return false
	}
	isNearQuota := quotaBytes >= 0 && size.QuotaUsageBytes() >= threshold
	return isVolumeFull || isNearQuota
}

// anyKeyspacePurged reports whether a keyspace was purged between two listings of the soft-deleted keyspaces.
// It compares the whole lists, because keyspaces are not always purged in the order of their deletion.
func anyKeyspacePurged(previous, current []raftgroup.SoftDeletedKeyspace) bool {
	return slices.ContainsFunc(previous, func(b raftgroup.SoftDeletedKeyspace) bool {
		return !slices.ContainsFunc(current, func(k raftgroup.SoftDeletedKeyspace) bool { return k.ID == b.ID })
	})
}

// keyspaceCleanupInterval is how often the leader checks for abandoned keyspace imports, and how often every
// member checks for soft-deleted keyspaces to purge.
const keyspaceCleanupInterval = time.Second

func (n *Node) runKeyspaceCleanup(ctx context.Context) {
	lastPurge := time.Now()
	var deleted []raftgroup.SoftDeletedKeyspace
	for n.waitForTick(ctx, keyspaceCleanupInterval) {
		if err := n.raftGroups.Catalog().AbortOrphanedImports(ctx); err != nil {
			n.cfg.Logger.Debug("failed to remove an abandoned keyspace import", "error", err)
		}
		before := deleted
		if deleted = n.raftGroups.Catalog().SoftDeletedKeyspaces(); anyKeyspacePurged(before, deleted) {
			lastPurge = time.Now() // Restart the wait for reclaimed space, even if another member proposed the purge.
		}
		if len(deleted) > 0 && n.raftGroups.Catalog().IsCopyingKeyspace() {
			// If space is short, the running keyspace copy is aborted. Its space is reclaimed as slowly as
			// after a purge, so restart the wait.
			lastPurge = time.Now()
		}
		full := shouldPurgeDeletedKeyspaceEarly(n.firstGroupDriver.Machine().Size(), n.resourceBudgets.QuotaBytes(),
			n.resourceBudgets.CheckFreeSpace(0) != nil, time.Since(lastPurge))
		full = full || n.latestIndexMemory().NeedsPurge()
		// Do not purge early while a keyspace is being copied, because runQuotaMonitor frees space by
		// aborting the copy first.
		full = full && !n.raftGroups.Catalog().IsCopyingKeyspace()
		if _, err := n.raftGroups.Catalog().PurgeSoftDeleted(ctx, full); err != nil {
			n.cfg.Logger.Debug("failed to purge a soft-deleted keyspace", "error", err)
		}
	}
}
