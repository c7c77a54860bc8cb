package driver

import (
	"context"
	"errors"
	"fmt"
	"time"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/state"
)

// SoftDeleteRetention is how long a soft-deleted keyspace can be undeleted.
const SoftDeleteRetention = 24 * time.Hour

// peerCallLeaderTime requests the current time from the leader of the first Raft group. All soft deletions of
// keyspaces are timestamped with that member's clock.
const peerCallLeaderTime = "keyspace/clock"

// DeleteKeyspace permanently deletes a keyspace, even if the keyspace is moved concurrently.
func (cat *Catalog) DeleteKeyspace(ctx context.Context, caller auth.Identity, id state.KeyspaceID) error {
	_, err := cat.deleteKeyspace(ctx, caller, id, time.Time{})
	return err
}

// SoftDeleteKeyspace deletes a keyspace so that it can be undeleted until the returned time. If the cluster's feature
// level does not support soft deletion, the keyspace is deleted permanently and the time is zero.
func (cat *Catalog) SoftDeleteKeyspace(ctx context.Context, caller auth.Identity, id state.KeyspaceID) (until time.Time, err error) {
	// Catch up first, because a lagging member may see an outdated feature level.
	if err := cat.first().ReadBarrier(ctx); err != nil {
		return until, err
	}
	if cat.machine().FeatureLevel() < state.FeatureLevelSoftDelete {
		return until, cat.DeleteKeyspace(ctx, caller, id)
	}
	resp, err := cat.first().callLeader(ctx, peerCallLeaderTime, nil)
	if err != nil {
		return until, err
	}
	now := time.UnixMilli(resp.LeaderTimeUnixMillis)
	if soft, err := cat.deleteKeyspace(ctx, caller, id, now); err != nil || !soft {
		return until, err
	}
	return now.Add(SoftDeleteRetention), nil
}

// deleteKeyspace deletes a keyspace. If now is not zero and the keyspace is not being imported, it is
// soft-deleted with that timestamp. Otherwise it is deleted permanently.
func (cat *Catalog) deleteKeyspace(ctx context.Context, caller auth.Identity, id state.KeyspaceID, now time.Time) (soft bool, err error) {
	// Catch up first, because a lagging member may not have the keyspace or its latest revision yet.
	if err := cat.first().ReadBarrier(ctx); err != nil {
		return false, err
	}
	for origin := cat.groups.OriginalKeyspaceID(id); ; {
		k := cat.machine().KeyspaceByOriginalID(origin)
		if k == nil {
			return false, state.ErrKeyspaceNotFound
		}
		d := cat.groups.driverForKeyspace(k)
		// Wait for the keyspace and retry if this member has not opened its Raft group yet, or if that group
		// has not yet applied a recent undelete of the keyspace.
		awaitsUndelete := d != nil && !now.IsZero() && k.Stage() != state.StageImporting &&
			!cat.groups.lookupKeyspaceInOwningGroup(k).HasKeyStore()
		if d == nil || awaitsUndelete {
			if _, err := cat.ensureKeyspaceInGroup(ctx, k); err != nil {
				return false, err
			}
			continue
		}
		err := prepareKeyspaceDeletion(ctx, d, k, !now.IsZero())
		switch {
		case err == nil:
		case !cat.groups.lookupKeyspaceInOwningGroup(k).HasKeyStore():
			return false, err
		default:
			// The keyspace's group could not confirm its latest revision. Delete the keyspace anyway, and
			// record the last revision that this member knows.
			d.cfg.Logger.Warn("deleting a keyspace without confirming its latest revision", "keyspace", k.Info().Name, "error", err)
		}
		c := cat.newDeleteKeyspaceCommand(k, now)
		c.Caller = caller
		abortsImport := c.Kind == state.KindImportAbort
		// Check admin permission here, because the state machine does not check it for the command that
		// aborts an import.
		if err := cat.machine().Auth().CheckAdmin(caller); abortsImport && err != nil {
			return false, err
		}
		err = cat.first().proposeAndCheckResult(ctx, c)
		if errors.Is(err, state.ErrKeyspaceNotFound) {
			// The deletion failed because the keyspace changed concurrently. Retry if its import has finished
			// or if it has moved to another group, which gives it a new ID. Otherwise keep the error, even if
			// another client has deleted and then undeleted the keyspace.
			if current := cat.machine().KeyspaceByOriginalID(origin); current != nil {
				moved := current.ID() != k.ID()
				if abortsImport || moved {
					continue
				}
			}
		}
		soft = !cat.machine().IsPermanentlyDeleted(k.ID())
		if err != nil || k.Info().Group == 0 {
			return soft, err
		}
		// The deletion is now in the catalog, and must also be committed in the group that stores the
		// keyspace. Until then, a member with an outdated catalog can still serve the keyspace. A failure is
		// therefore reported to the client, although the group's leader completes the deletion later.
		// ErrKeyspaceNotFound is not a failure: it means that the keyspace was undeleted in the meantime.
		err = cat.commitStep(ctx, d, k.ID(), stepSoftDelete, stepRemove)
		if err != nil && !errors.Is(err, state.ErrKeyspaceNotFound) {
			return soft, fmt.Errorf("commit the deletion in group %d: %w", d.cfg.GroupID, err)
		}
		return soft, nil
	}
}

// prepareKeyspaceDeletion brings this member up to date with a keyspace that is stored outside the first Raft
// group, so that the deletion can record its latest revision. For a soft deletion it also freezes the
// keyspace, so that no lease expires while clients cannot renew it. If the deletion then fails, the group's
// leader unfreezes the keyspace.
func prepareKeyspaceDeletion(ctx context.Context, d *Driver, k *state.Keyspace, soft bool) error {
	if d.isFirstGroup() {
		return nil
	}
	if soft {
		err := d.proposeAndCheckResult(ctx, state.NewFreezeKeyspaceCommand(k.ID(), k.ID(), true))
		if !errors.Is(err, state.ErrKeyspaceMoving) && !errors.Is(err, state.ErrKeyspaceNotFound) {
			return err
		}
	}
	return d.ReadBarrier(ctx)
}

// newDeleteKeyspaceCommand returns the command that deletes a keyspace from the catalog. Unless now is zero,
// it is a soft deletion with that timestamp.
func (cat *Catalog) newDeleteKeyspaceCommand(k *state.Keyspace, now time.Time) state.Command {
	rev := int64(0)
	stored := cat.groups.lookupKeyspaceInOwningGroup(k)
	if stored.HasKeyStore() {
		rev = stored.KV().Rev()
	}
	switch {
	case k.Stage() == state.StageImporting && cat.machine().FeatureLevel() >= state.FeatureLevelHostedControlPlanes:
		// The keyspace is still being imported, so abort the import. Unlike a deletion, the abort fails if
		// the import finishes first. The caller then retries with a normal deletion, which records the last
		// revision that clients may have seen.
		return state.NewAbortImportCommand(k.ID())
	case !now.IsZero() && k.Stage() != state.StageImporting:
		return state.NewSoftDeleteKeyspaceCommand(k.ID(), rev, now)
	case stored.HasKeyStore() && cat.machine().FeatureLevel() >= state.FeatureLevelHostedControlPlanes:
		return state.NewDeleteKeyspaceAtRevCommand(k.ID(), rev)
	}
	return state.NewDeleteKeyspaceCommand(k.ID())
}

// SoftDeletedKeyspaces lists the soft-deleted keyspaces in the order of their deletion.
func (cat *Catalog) SoftDeletedKeyspaces() (all []raftgroup.SoftDeletedKeyspace) {
	for _, k := range cat.machine().SoftDeletedKeyspaces() {
		r := raftgroup.SoftDeletedKeyspace{
			KeyspaceInfo: *k.Info(), PurgeAt: time.UnixMilli(k.Info().DeletedAtUnixMillis).Add(SoftDeleteRetention),
		}
		if d := cat.groups.driverForKeyspace(k); d != nil {
			m := d.stateMachine.Load()
			stored := m.SoftDeletedKeyspaceByID(k.ID())
			// Fall back to the live keyspace, since this member may not have applied the soft deletion yet in
			// the Raft group that stores the keyspace.
			if stored == nil {
				stored = m.KeyspaceByID(k.ID())
			}
			if stored != nil && stored.HasKeyStore() {
				r.SizeBytes = stored.Size().UsedBytes
			}
		}
		all = append(all, r)
	}
	return all
}

// LastKeyspaceDeletionIndex returns the Raft index at which a keyspace was last deleted from the catalog; see
// state.Machine.LastKeyspaceDeletionIndex.
func (cat *Catalog) LastKeyspaceDeletionIndex() uint64 {
	return cat.machine().LastKeyspaceDeletionIndex()
}

// LastDeletion returns the record of the last deletion under a name; see state.Machine.LastDeletion.
func (cat *Catalog) LastDeletion(name string) (id state.KeyspaceID, rev int64) {
	return cat.machine().LastDeletion(name)
}

// UndeleteKeyspace restores a soft-deleted keyspace under the given name.
func (cat *Catalog) UndeleteKeyspace(ctx context.Context, caller auth.Identity, id state.KeyspaceID, name string) (*state.Keyspace, error) {
	deleted := cat.machine().SoftDeletedKeyspaceByID(id)
	if deleted == nil {
		return nil, state.ErrKeyspaceNotFound
	}
	// Before undeleting, make sure that the Raft group that stores the keyspace has applied the soft
	// deletion. Otherwise that group could miss both changes, and would keep the keyspace's old name.
	if deleted.Info().Group != 0 {
		d := cat.groups.driverForKeyspace(deleted)
		if d == nil {
			return nil, errGroupNotOpen
		}
		if err := cat.commitStep(ctx, d, id, stepSoftDelete); err != nil {
			return nil, err
		}
	}
	c := state.NewUndeleteKeyspaceCommand(id, name)
	c.Caller = caller
	if err := cat.first().proposeAndCheckResult(ctx, c); err != nil {
		return nil, err
	}
	k := cat.machine().KeyspaceByID(id)
	if k == nil {
		return nil, state.ErrKeyspaceNotFound // another client has already deleted the keyspace again
	}
	if k.Info().Group == 0 {
		return k, nil
	}
	return cat.ensureKeyspaceInGroup(ctx, k)
}

// PurgeKeyspace permanently deletes a soft-deleted keyspace.
func (cat *Catalog) PurgeKeyspace(ctx context.Context, id state.KeyspaceID) error {
	k := cat.machine().SoftDeletedKeyspaceByID(id)
	if k == nil {
		return state.ErrKeyspaceNotFound
	}
	return cat.first().proposeAndCheckResult(ctx, state.NewPurgeKeyspaceCommand(k.Info()))
}
