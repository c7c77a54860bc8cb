package driver

import (
	"context"
	"errors"
	"fmt"
	"time"

	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/state"
)

// SoftDeleteRetention is how long a soft-deleted keyspace can be undeleted.
const SoftDeleteRetention = 24 * time.Hour

// callClock requests the current time from the leader of the first group, whose clock timestamps all soft
// deletions.
const callClock = "keyspace/clock"

// Delete permanently deletes a keyspace, even if the keyspace is moved concurrently.
func (g *Groups) Delete(ctx context.Context, caller auth.Identity, id state.KeyspaceID) error {
	_, err := g.delete(ctx, caller, id, time.Time{})
	return err
}

// SoftDelete deletes a keyspace so that it can be undeleted until the returned time. If the cluster's feature
// level does not support soft deletion, the keyspace is deleted permanently and the time is zero.
func (g *Groups) SoftDelete(ctx context.Context, caller auth.Identity, id state.KeyspaceID) (until time.Time, err error) {
	if err := g.First().ReadBarrier(ctx); err != nil { // a stale state may have a lower feature level
		return until, err
	}
	if g.Machine().Level() < state.SoftDeleteLevel {
		return until, g.Delete(ctx, caller, id)
	}
	resp, err := g.First().callLeader(ctx, callClock, nil)
	if err != nil {
		return until, err
	}
	now := time.UnixMilli(resp.UnixMillis)
	if soft, err := g.delete(ctx, caller, id, now); err != nil || !soft {
		return until, err
	}
	return now.Add(SoftDeleteRetention), nil
}

// delete deletes a keyspace. The deletion is soft if now is not zero and the keyspace is not being imported,
// and permanent otherwise.
func (g *Groups) delete(ctx context.Context, caller auth.Identity, id state.KeyspaceID, now time.Time) (soft bool, err error) {
	if err := g.First().ReadBarrier(ctx); err != nil { // a stale state may lack some or all of the keys
		return false, err
	}
	for origin := g.Origin(id); ; {
		k := g.Machine().FindByOrigin(origin)
		if k == nil {
			return false, state.ErrKeyspaceNotFound
		}
		d := g.driverOf(k)
		// This member may not have opened the keyspace's group yet, or that group may not have applied an
		// undelete yet.
		if d == nil || !now.IsZero() && !k.Info().Importing && !g.resolve(k).HasKeys() {
			if _, err := g.ensureInGroup(ctx, k); err != nil {
				return false, err
			}
			continue
		}
		err := d.prepareDeletion(ctx, k, !now.IsZero())
		switch {
		case err == nil:
		case !g.resolve(k).HasKeys():
			return false, err
		default: // proceed with the revision that this member knows
			d.cfg.Logger.Warn("deleting a keyspace without confirming its latest revision", "keyspace", k.Info().Name, "error", err)
		}
		c := g.deleteCommand(k, now)
		c.Caller = caller
		abortsImport := c.Kind == state.KindImportAbort
		if err := g.Machine().Auth().CheckAdmin(caller); abortsImport && err != nil { // this command does not check permissions when it is applied
			return false, err
		}
		err = g.First().execute(ctx, c)
		if errors.Is(err, state.ErrKeyspaceNotFound) {
			// Retry if the import has finished, or if the keyspace has moved and so has a new ID. Otherwise
			// another client has deleted and undeleted it.
			if now := g.Machine().FindByOrigin(origin); now != nil && (abortsImport || now.ID() != k.ID()) {
				continue
			}
		}
		soft = !g.Machine().Deleted(k.ID())
		if err != nil || k.Info().Group == 0 {
			return soft, err
		}
		// Until the keyspace's group has committed the deletion, a member that lags in the first group can
		// still serve the keyspace. A failure here therefore leaves the outcome unknown, although the group's
		// leader completes the deletion later. ErrKeyspaceNotFound means that the keyspace was undeleted in
		// the meantime.
		if err := g.propagateDeletion(ctx, d, k.ID()); err != nil && !errors.Is(err, state.ErrKeyspaceNotFound) {
			return soft, fmt.Errorf("commit the deletion in group %d: %w", d.cfg.Group, err)
		}
		return soft, nil
	}
}

// propagateDeletion commits a deletion in the group that stores the keyspace. The keyspace may have been
// undeleted since, so its data is removed only if the catalog lists it as permanently deleted.
func (g *Groups) propagateDeletion(ctx context.Context, d *Driver, id state.KeyspaceID) error {
	err := g.softDeleteInGroup(ctx, d, id)
	if errors.Is(err, state.ErrKeyspaceNotFound) && g.Machine().Deleted(id) {
		return d.execute(ctx, state.RemovePlacement(g.Machine().CatalogIndex(), id))
	}
	return err
}

// prepareDeletion brings this member up to date with a keyspace that is stored outside the first group. For a
// soft deletion it also freezes the keyspace, so that no lease expires while clients cannot renew it. If the
// deletion then fails, the group's leader unfreezes the keyspace.
func (d *Driver) prepareDeletion(ctx context.Context, k *state.Keyspace, soft bool) error {
	if d.isFirst() {
		return nil
	}
	if soft {
		err := d.execute(ctx, state.FreezeKeyspace(k.ID(), k.ID(), true))
		if !errors.Is(err, state.ErrKeyspaceMoving) && !errors.Is(err, state.ErrKeyspaceNotFound) {
			return err
		}
	}
	return d.ReadBarrier(ctx)
}

// deleteCommand returns the command that deletes a keyspace in the first group.
func (g *Groups) deleteCommand(k *state.Keyspace, now time.Time) state.Command {
	rev, stored := int64(0), g.resolve(k)
	if stored.HasKeys() {
		rev = stored.KV().Rev()
	}
	switch {
	case k.Info().Importing && g.Machine().Level() >= state.HostingLevel:
		// This command fails if the import finishes first. Clients may then have seen the keyspace's
		// revisions, which the deletion has to record.
		return state.AbortImport(k.ID())
	case !now.IsZero() && !k.Info().Importing:
		return state.SoftDeleteKeyspace(k.ID(), rev, now)
	case stored.HasKeys() && g.Machine().Level() >= state.HostingLevel:
		return state.DeleteKeyspaceAtRev(k.ID(), rev)
	}
	return state.DeleteKeyspace(k.ID())
}

// SoftDeleted lists the soft-deleted keyspaces in the order of their deletion.
func (g *Groups) SoftDeleted() (all []replica.SoftDeletedKeyspace) {
	for _, k := range g.Machine().SoftDeleted() {
		r := replica.SoftDeletedKeyspace{KeyspaceInfo: *k.Info(), Until: time.UnixMilli(k.Info().DeletedAt).Add(SoftDeleteRetention)}
		if d := g.driverOf(k); d != nil {
			m := d.machine.Load()
			stored := m.FindSoftDeleted(k.ID())
			if stored == nil { // this member has not applied the deletion in that group yet
				stored = m.FindID(k.ID())
			}
			if stored != nil && stored.HasKeys() {
				r.SizeBytes = stored.Size().UsedBytes
			}
		}
		all = append(all, r)
	}
	return all
}

// LastDeletion calls state.Machine.LastDeletion on the first group.
func (g *Groups) LastDeletion() uint64 { return g.Machine().LastDeletion() }

// softDeleteInGroup commits a soft deletion in the group that stores the keyspace, unless that has already
// happened.
func (g *Groups) softDeleteInGroup(ctx context.Context, d *Driver, id state.KeyspaceID) error {
	for {
		catalogIndex, _ := g.Machine().Applied()
		k := g.Machine().FindSoftDeleted(id)
		if k == nil {
			return state.ErrKeyspaceNotFound
		}
		err := d.execute(ctx, state.SoftDeletePlacement(max(catalogIndex, k.SoftDeleteIndex()), k.Info()))
		if !errors.Is(err, state.ErrStalePlacement) {
			return err
		}
		if err := g.First().ReadBarrier(ctx); err != nil {
			return err
		}
	}
}

// Undelete restores a soft-deleted keyspace under the given name.
func (g *Groups) Undelete(ctx context.Context, caller auth.Identity, id state.KeyspaceID, name string) (*state.Keyspace, error) {
	deleted := g.Machine().FindSoftDeleted(id)
	if deleted == nil {
		return nil, state.ErrKeyspaceNotFound
	}
	if deleted.Info().Group != 0 { // the group must apply the deletion first, or it would keep the old name
		d := g.driverOf(deleted)
		if d == nil {
			return nil, errGroupNotOpen
		}
		if err := g.softDeleteInGroup(ctx, d, id); err != nil {
			return nil, err
		}
	}
	c := state.UndeleteKeyspace(id, name)
	c.Caller = caller
	if err := g.First().execute(ctx, c); err != nil {
		return nil, err
	}
	k := g.Machine().FindID(id)
	if k == nil {
		return nil, state.ErrKeyspaceNotFound // it has already been deleted again
	}
	if k.Info().Group == 0 {
		return k, nil
	}
	return g.ensureInGroup(ctx, k)
}

// Purge permanently deletes a soft-deleted keyspace.
func (g *Groups) Purge(ctx context.Context, id state.KeyspaceID) error {
	k := g.Machine().FindSoftDeleted(id)
	if k == nil {
		return state.ErrKeyspaceNotFound
	}
	return g.First().execute(ctx, state.PurgeKeyspace(k.Info()))
}
