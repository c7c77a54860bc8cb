package driver

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"metastore.io/metastore/server/store/copyspace"
	"metastore.io/metastore/server/store/state"
)

// checkSpaceForKeyspaceCopy returns state.ErrNoSpaceForKeyspaceCopy if this member has too little quota or
// disk space left to write the next chunk of the move, import or restore that is filling keyspace k.
func (cat *Catalog) checkSpaceForKeyspaceCopy(k *state.Keyspace) error {
	return cat.checkCopyAgainst(cat.copySpace(), k)
}

func (cat *Catalog) checkCopyAgainst(space copyspace.Member, k *state.Keyspace) error {
	m := cat.machine()
	op := copyspace.Import
	if m.IsRestoreTarget(k) {
		op = copyspace.Restore
	}
	return space.Check(op, m.Size().QuotaUsageBytes())
}

func (cat *Catalog) copySpace() copyspace.Member {
	cfg := &cat.first().cfg
	space := copyspace.Member{
		QuotaBytes:     -1,
		HasSoftDeleted: func() bool { return len(cat.machine().SoftDeletedKeyspaces()) > 0 },
		CheckFreeSpace: cfg.CheckFreeSpace,
	}
	if cfg.QuotaBytes != nil {
		space.QuotaBytes = cfg.QuotaBytes()
	}
	return space
}

// AbortKeyspaceCopiesIfFull aborts the keyspace moves, imports and restores that this member has too little
// space for. It is called periodically.
func (cat *Catalog) AbortKeyspaceCopiesIfFull(ctx context.Context) error {
	// Lower feature levels have no command for aborting a copy.
	if cat.machine().FeatureLevel() < state.FeatureLevelRaftGroups {
		return nil
	}
	space := cat.copySpace()
	space.Periodic = true
	for _, k := range cat.machine().Keyspaces() {
		if !k.Stage().IsProvisional() || k.Stage() == state.StageSuperseded {
			continue
		}
		full := cat.checkCopyAgainst(space, k)
		if full == nil {
			continue
		}
		err := cat.first().proposeAndCheckResult(ctx, state.NewAbortImportCommand(k.ID()))
		if err == nil {
			cat.first().cfg.Logger.Warn("aborted the move, import or restore of a keyspace", "keyspace", k.Info().Name, "error", full)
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
func (cat *Catalog) IsCopyingKeyspace() bool {
	return slices.ContainsFunc(cat.machine().Keyspaces(), func(k *state.Keyspace) bool { return k.Stage().IsProvisional() })
}
