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
const KeptTime = 24 * time.Hour

// callClock requests the current time from the leader of the first group, whose clock timestamps all soft
// deletions.
const callClock = "keyspace/clock"

// Delete permanently deletes a keyspace, even if the keyspace is moved concurrently.
func (g *Groups) Delete(ctx context.Context, by auth.Identity, id state.KeyspaceID) error {
	_, err := g.delete(ctx, by, id, time.Time{})
	return err
}

// SoftDelete deletes a keyspace so that it can be undeleted until the returned time. If the cluster's feature
// level does not support soft deletion, the keyspace is deleted permanently and the time is zero.
func (g *Groups) Retire(ctx context.Context, by auth.Identity, id state.KeyspaceID) (until time.Time, err error) {
	if err := g.First().ReadBarrier(ctx); err != nil { // a stale state may have a lower feature level
		return until, err
	}
	if g.Machine().Level() < state.RetiringLevel {
		return until, g.Delete(ctx, by, id)
	}
	a, err := g.First().onLeader(ctx, callClock, nil)
	if err != nil {
		return until, err
	}
	now := time.UnixMilli(a.UnixMillis)
	if kept, err := g.delete(ctx, by, id, now); err != nil || !kept {
		return until, err
	}
	return now.Add(KeptTime), nil
}

// delete deletes a keyspace. The deletion is soft if now is not zero and the keyspace is not being imported,
// and permanent otherwise.
func (g *Groups) delete(ctx context.Context, by auth.Identity, id state.KeyspaceID, now time.Time) (kept bool, err error) {
	if err := g.First().ReadBarrier(ctx); err != nil { // a stale state may lack some or all of the keys
		return false, err
	}
	for origin := g.Origin(id); ; {
		k := g.Machine().Current(origin)
		if k == nil {
			return false, state.ErrKeyspaceNotFound
		}
		h := g.hostOf(k)
		// This member may not have opened the keyspace's group yet, or that group may not have applied an
		// undelete yet.
		if h == nil || !now.IsZero() && !k.Info().Filling && !g.withKeys(k).HasKeys() {
			if _, err := g.settle(ctx, k); err != nil {
				return false, err
			}
			continue
		}
		err := h.prepareDeletion(ctx, k, !now.IsZero())
		switch {
		case err == nil:
		case !g.withKeys(k).HasKeys():
			return false, err
		default: // proceed with the revision that this member knows
			h.c.Logger.Warn("deleting a keyspace without confirming its latest revision", "keyspace", k.Info().Name, "error", err)
		}
		c := g.deletion(k, now)
		c.By = by
		abandons := c.Kind == state.KindKeyspaceAbandon
		if err := g.Machine().Auth().CheckAdmin(by); abandons && err != nil { // this command does not check permissions when it is applied
			return false, err
		}
		err = g.First().do(ctx, c)
		if errors.Is(err, state.ErrKeyspaceNotFound) {
			// Retry if the import has finished, or if the keyspace has moved and so has a new ID. Otherwise
			// another client has deleted and undeleted it.
			if now := g.Machine().Current(origin); now != nil && (abandons || now.ID() != k.ID()) {
				continue
			}
		}
		kept = !g.Machine().Deleted(k.ID())
		if err != nil || k.Info().Group == 0 {
			return kept, err
		}
		// Until the keyspace's group has committed the deletion, a member that lags in the first group can
		// still serve the keyspace. A failure here therefore leaves the outcome unknown, although the group's
		// leader completes the deletion later. ErrKeyspaceNotFound means that the keyspace was undeleted in
		// the meantime.
		if err := g.passOnDeletion(ctx, h, k.ID()); err != nil && !errors.Is(err, state.ErrKeyspaceNotFound) {
			return kept, fmt.Errorf("commit the deletion in group %d: %w", h.c.Group, err)
		}
		return kept, nil
	}
}

// propagateDeletion commits a deletion in the group that stores the keyspace. The keyspace may have been
// undeleted since, so its data is removed only if the catalog lists it as permanently deleted.
func (g *Groups) passOnDeletion(ctx context.Context, h *Host, id state.KeyspaceID) error {
	err := g.shelve(ctx, h, id)
	if errors.Is(err, state.ErrKeyspaceNotFound) && g.Machine().Deleted(id) {
		return h.do(ctx, state.DisplaceKeyspace(g.Machine().CatalogAt(), id))
	}
	return err
}

// prepareDeletion brings this member up to date with a keyspace that is stored outside the first group. For a
// soft deletion it also freezes the keyspace, so that no lease expires while clients cannot renew it. If the
// deletion then fails, the group's leader unfreezes the keyspace.
func (h *Host) prepareDeletion(ctx context.Context, k *state.Keyspace, comesBack bool) error {
	if h.isFirst() {
		return nil
	}
	if comesBack {
		err := h.do(ctx, state.FreezeKeyspace(k.ID(), k.ID(), true))
		if !errors.Is(err, state.ErrKeyspaceMoving) && !errors.Is(err, state.ErrKeyspaceNotFound) {
			return err
		}
	}
	return h.ReadBarrier(ctx)
}

// deleteCommand returns the command that deletes a keyspace in the first group.
func (g *Groups) deletion(k *state.Keyspace, now time.Time) state.Command {
	rev, there := int64(0), g.withKeys(k)
	if there.HasKeys() {
		rev = there.KV().Rev()
	}
	switch {
	case k.Info().Filling && g.Machine().Level() >= state.HostingLevel:
		// This command fails if the import finishes first. Clients may then have seen the keyspace's
		// revisions, which the deletion has to record.
		return state.AbandonKeyspace(k.ID())
	case !now.IsZero() && !k.Info().Filling:
		return state.RetireKeyspace(k.ID(), rev, now)
	case there.HasKeys() && g.Machine().Level() >= state.HostingLevel:
		return state.DiscardKeyspace(k.ID(), rev)
	}
	return state.DeleteKeyspace(k.ID())
}

// SoftDeleted lists the soft-deleted keyspaces in the order of their deletion.
func (g *Groups) Retired() (all []replica.RetiredKeyspace) {
	for _, k := range g.Machine().Retired() {
		r := replica.RetiredKeyspace{KeyspaceInfo: *k.Info(), Until: time.UnixMilli(k.Info().DeletedAt).Add(KeptTime)}
		if h := g.hostOf(k); h != nil {
			m := h.machine.Load()
			there := m.FindRetired(k.ID())
			if there == nil { // this member has not applied the deletion in that group yet
				there = m.FindID(k.ID())
			}
			if there != nil && there.HasKeys() {
				r.SizeBytes = there.Size().UsedBytes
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
func (g *Groups) shelve(ctx context.Context, h *Host, id state.KeyspaceID) error {
	for {
		seen, _ := g.Machine().Applied()
		k := g.Machine().FindRetired(id)
		if k == nil {
			return state.ErrKeyspaceNotFound
		}
		err := h.do(ctx, state.ShelveKeyspace(max(seen, k.RetiredAt()), k.Info()))
		if !errors.Is(err, state.ErrOldPlacement) {
			return err
		}
		if err := g.First().ReadBarrier(ctx); err != nil {
			return err
		}
	}
}

// Undelete restores a soft-deleted keyspace under the given name.
func (g *Groups) Revive(ctx context.Context, by auth.Identity, id state.KeyspaceID, name string) (*state.Keyspace, error) {
	deleted := g.Machine().FindRetired(id)
	if deleted == nil {
		return nil, state.ErrKeyspaceNotFound
	}
	if deleted.Info().Group != 0 { // the group must apply the deletion first, or it would keep the old name
		h := g.hostOf(deleted)
		if h == nil {
			return nil, errNoGroup
		}
		if err := g.shelve(ctx, h, id); err != nil {
			return nil, err
		}
	}
	c := state.ReviveKeyspace(id, name)
	c.By = by
	if err := g.First().do(ctx, c); err != nil {
		return nil, err
	}
	k := g.Machine().FindID(id)
	if k == nil {
		return nil, state.ErrKeyspaceNotFound // it has already been deleted again
	}
	if k.Info().Group == 0 {
		return k, nil
	}
	return g.settle(ctx, k)
}

// Purge permanently deletes a soft-deleted keyspace.
func (g *Groups) Purge(ctx context.Context, id state.KeyspaceID) error {
	k := g.Machine().FindRetired(id)
	if k == nil {
		return state.ErrKeyspaceNotFound
	}
	return g.First().do(ctx, state.PurgeKeyspace(k.Info()))
}
