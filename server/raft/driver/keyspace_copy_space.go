package driver

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"metastore.io/metastore/server/store/state"
)

// A keyspace move, import or restore writes a copy of a keyspace. A copy that does not fit is aborted before
// it raises the NOSPACE alarm for all tenants.
//
// A move or an import is also aborted before it fills the quota so far that soft-deleted keyspaces are purged
// early. A restore may go that far: it is urgent, and the tenant who requests it cannot free space by purging
// other tenants' keyspaces. Members postpone the early purge until the contents that the restore replaces
// have been removed; see Groups.IsCopyingKeyspace.
//
// The size of a copy is not predicted, because the quota counts compressed bytes and keyspaces compress
// differently. Instead, the member that writes the copy checks its own database size before each chunk. All
// members also check periodically, since their quotas and volumes can differ.

const (
	// EarlyPurgeQuotaPercent is the quota usage, in percent, at which a member purges soft-deleted keyspaces early.
	EarlyPurgeQuotaPercent = 90
	// A keyspace move, import or restore is aborted when the database size comes within these margins of its
	// limit. The margins are percentages of the quota. The member that writes the copy uses the larger one,
	// so that it normally notices first and can return the error to its client. The periodic check on all
	// members uses the smaller one.
	importWriteQuotaMarginPercent, periodicCheckQuotaMarginPercent = 5, 3
	// maxFreeSpaceMarginBytes is the most free disk space that a keyspace move, import or restore is
	// required to leave unused. That margin is otherwise a percentage of the quota, which could be too much
	// for a volume that is smaller than the quota.
	maxFreeSpaceMarginBytes = 64 << 20
)

// checkSpaceForKeyspaceCopy returns state.ErrNoSpaceForKeyspaceCopy if this member has too little quota or
// disk space left to continue the move, import or restore that is filling keyspace k.
func (g *Groups) checkSpaceForKeyspaceCopy(k *state.Keyspace, marginPercent int64) error {
	cfg, m := &g.FirstDriver().cfg, g.Machine()
	marginBytes := int64(0)
	if cfg.QuotaBytes != nil && cfg.QuotaBytes() >= 0 {
		quota, used := cfg.QuotaBytes(), m.Size().QuotaUsageBytes()
		marginBytes = quota / 100 * marginPercent
		nearPurge := used >= quota/100*EarlyPurgeQuotaPercent-marginBytes && len(m.SoftDeletedKeyspaces()) > 0
		if used >= quota-marginBytes || nearPurge && !m.IsRestoreTarget(k) {
			return fmt.Errorf("%w (%d of %d bytes are in use)", state.ErrNoSpaceForKeyspaceCopy, used, quota)
		}
	}
	if cfg.CheckFreeSpace != nil && cfg.CheckFreeSpace(min(marginBytes, maxFreeSpaceMarginBytes)) != nil {
		return fmt.Errorf("%w (the volume is almost full)", state.ErrNoSpaceForKeyspaceCopy)
	}
	return nil
}

// AbortKeyspaceCopiesIfFull aborts the keyspace moves, imports and restores that this member has too little
// space for. It is called periodically.
func (g *Groups) AbortKeyspaceCopiesIfFull(ctx context.Context) error {
	// Lower feature levels have no command for aborting a copy.
	if g.Machine().FeatureLevel() < state.FeatureLevelRaftGroups {
		return nil
	}
	for _, k := range g.Machine().Keyspaces() {
		if !isKeyspaceCopyInProgress(k) {
			continue
		}
		full := g.checkSpaceForKeyspaceCopy(k, periodicCheckQuotaMarginPercent)
		if full == nil {
			continue
		}
		err := g.FirstDriver().proposeAndCheckResult(ctx, state.NewAbortImportCommand(k.ID()))
		if err == nil {
			g.FirstDriver().cfg.Logger.Warn("aborted the move, import or restore of a keyspace", "keyspace", k.Info().Name, "error", full)
		} else if !errors.Is(err, state.ErrKeyspaceNotFound) {
			// ErrKeyspaceNotFound is ignored, because it means that the copy has completed or was already
			// aborted.
			return fmt.Errorf("abort the copy of keyspace %s: %w", k.Info().Name, err)
		}
	}
	return nil
}

// IsCopyingKeyspace reports whether an extra copy of a keyspace is taking up space. That is the case during a
// keyspace move, import or restore, and afterwards until the first Raft group has removed the old copy.
func (g *Groups) IsCopyingKeyspace() bool {
	return slices.ContainsFunc(g.Machine().Keyspaces(), func(k *state.Keyspace) bool { return k.Info().Importing || k.Info().ReplacesID != 0 })
}

// isKeyspaceCopyInProgress reports whether keyspace k is still being filled by a move, import or restore. It returns
// false for the old copy that a finished move or restore leaves behind, which is marked by a ReplacesID equal
// to its own ID.
func isKeyspaceCopyInProgress(k *state.Keyspace) bool {
	i := k.Info()
	return i.Importing || i.ReplacesID != 0 && i.ReplacesID != i.ID
}
