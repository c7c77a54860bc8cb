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
// A move or an import is also aborted before it causes soft-deleted keyspaces to be purged. A restore is not:
// it is urgent, and a tenant cannot purge other tenants' keyspaces. Members defer the purge until the
// replaced contents are gone; see Groups.IsCopyingKeyspace.
//
// The size of a copy is not predicted, because the quota counts compressed bytes and keyspaces compress
// differently. Instead, the member that writes the copy checks its own size before each chunk. All members
// also check periodically, since their quotas and volumes can differ.

const (
	// EarlyPurgeQuotaPercent is the quota usage, in percent, at which a member purges soft-deleted keyspaces early.
	EarlyPurgeQuotaPercent = 90
	// copyWriterQuotaMarginPercent is the percentage of the quota that the member writing a copy keeps free below the
	// next limit. The periodic check has a smaller margin, so that the writer normally notices first and can
	// return the error to its client.
	copyWriterQuotaMarginPercent, copyCheckQuotaMarginPercent = 5, 3
	// maxCopyVolumeMarginBytes caps the margin on the volume, which may be smaller than the quota.
	maxCopyVolumeMarginBytes = 64 << 20
)

// checkSpaceForKeyspaceCopy returns state.ErrNoSpaceForKeyspaceCopy if this member has no space for more of the copy k.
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
	if cfg.CheckFreeSpace != nil && cfg.CheckFreeSpace(min(marginBytes, maxCopyVolumeMarginBytes)) != nil {
		return fmt.Errorf("%w (the volume is almost full)", state.ErrNoSpaceForKeyspaceCopy)
	}
	return nil
}

// AbortKeyspaceCopiesIfFull aborts the copies that this member has no space for. It is called periodically.
func (g *Groups) AbortKeyspaceCopiesIfFull(ctx context.Context) error {
	if g.Machine().FeatureLevel() < state.FeatureLevelRaftGroups { // older feature levels lack the command
		return nil
	}
	for _, k := range g.Machine().Keyspaces() {
		if !isUnfinishedCopy(k) {
			continue
		}
		full := g.checkSpaceForKeyspaceCopy(k, copyCheckQuotaMarginPercent)
		if full == nil {
			continue
		}
		err := g.FirstDriver().proposeAndCheckResult(ctx, state.NewAbortImportCommand(k.ID()))
		if err == nil {
			g.FirstDriver().cfg.Logger.Warn("aborted the move, import or restore of a keyspace", "keyspace", k.Info().Name, "error", full)
		} else if !errors.Is(err, state.ErrKeyspaceNotFound) { // otherwise it is complete or already aborted
			return fmt.Errorf("abort the copy of keyspace %s: %w", k.Info().Name, err)
		}
	}
	return nil
}

// IsCopyingKeyspace reports whether a move, an import or a restore is in progress, or the first group still has
// the contents that one has replaced.
func (g *Groups) IsCopyingKeyspace() bool {
	return slices.ContainsFunc(g.Machine().Keyspaces(), func(k *state.Keyspace) bool { return k.Info().Importing || k.Info().ReplacesID != 0 })
}

// isUnfinishedCopy reports whether a keyspace in the catalog is an unfinished copy. A keyspace that was replaced by a
// copy has its own ID in Replaces, and stays for movedKeyspaceRetentionPeriod.
func isUnfinishedCopy(k *state.Keyspace) bool {
	i := k.Info()
	return i.Importing || i.ReplacesID != 0 && i.ReplacesID != i.ID
}
