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

// KeptTime is how long a deleted keyspace can come back.
const KeptTime = 24 * time.Hour

// callClock asks the leader of the first group for its time. All deletions are dated by it.
const callClock = "keyspace/clock"

// Delete deletes a keyspace for good, also if it moves meanwhile.
func (g *Groups) Delete(ctx context.Context, by auth.Identity, id state.KeyspaceID) error {
	_, err := g.delete(ctx, by, id, time.Time{})
	return err
}

// Retire deletes a keyspace that can come back until the returned time. While the cluster is below
// state.RetiringLevel, the keyspace is deleted for good, and the time is zero.
func (g *Groups) Retire(ctx context.Context, by auth.Identity, id state.KeyspaceID) (until time.Time, err error) {
	if err := g.First().ReadBarrier(ctx); err != nil { // an old state may be at a lower level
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

// delete deletes a keyspace. If now is set, it is kept, so that it can come back, unless its import has not
// ended.
func (g *Groups) delete(ctx context.Context, by auth.Identity, id state.KeyspaceID, now time.Time) (kept bool, err error) {
	if err := g.First().ReadBarrier(ctx); err != nil { // an old state may lack the keys, or have few of them
		return false, err
	}
	for origin := g.Origin(id); ; {
		k := g.Machine().Current(origin)
		if k == nil {
			return false, state.ErrKeyspaceNotFound
		}
		h := g.hostOf(k)
		// This member may be about to open the group, or the group may not have heard yet that the keyspace
		// has come back.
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
		default: // go on with what this member knows
			h.c.Logger.Warn("the newest revision of a keyspace is not known while it is deleted", "keyspace", k.Info().Name, "error", err)
		}
		c := g.deletion(k, now)
		c.By = by
		abandons := c.Kind == state.KindKeyspaceAbandon
		if err := g.Machine().Auth().CheckAdmin(by); abandons && err != nil { // this command checks nobody's rights
			return false, err
		}
		err = g.First().do(ctx, c)
		if errors.Is(err, state.ErrKeyspaceNotFound) {
			// Go on if its import has ended, or if the keyspace has moved: it has a new ID then. Otherwise
			// somebody else has deleted it and brought it back.
			if now := g.Machine().Current(origin); now != nil && (abandons || now.ID() != k.ID()) {
				continue
			}
		}
		kept = !g.Machine().Deleted(k.ID())
		if err != nil || k.Info().Group == 0 {
			return kept, err
		}
		// Until the keyspace's group has committed the deletion, a member that lags in the first group can still
		// serve the keyspace. So a failure here leaves the outcome unknown, although the group's leader completes
		// the deletion later. ErrKeyspaceNotFound means that the keyspace was undeleted meanwhile.
		if err := g.passOnDeletion(ctx, h, k.ID()); err != nil && !errors.Is(err, state.ErrKeyspaceNotFound) {
			return kept, fmt.Errorf("commit the deletion in group %d: %w", h.c.Group, err)
		}
		return kept, nil
	}
}

// passOnDeletion tells the keyspace's own group that the keyspace was deleted. Somebody may have brought it back
// since: so its data go only if the catalogue has given it up for good.
func (g *Groups) passOnDeletion(ctx context.Context, h *Host, id state.KeyspaceID) error {
	err := g.shelve(ctx, h, id)
	if errors.Is(err, state.ErrKeyspaceNotFound) && g.Machine().Deleted(id) {
		return h.do(ctx, state.DisplaceKeyspace(g.Machine().CatalogAt(), id))
	}
	return err
}

// prepareDeletion brings this member up to date with a keyspace in another group than the first one. If the
// keyspace can come back, it refuses commands from then on: its clients cannot renew their leases any
// more, and so no lease may expire. If the deletion fails, the group's leader ends that.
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

// deletion returns the command of the first group that deletes a keyspace.
func (g *Groups) deletion(k *state.Keyspace, now time.Time) state.Command {
	rev, there := int64(0), g.withKeys(k)
	if there.HasKeys() {
		rev = there.KV().Rev()
	}
	switch {
	case k.Info().Filling && g.Machine().Level() >= state.HostingLevel:
		// This fails if the import ends first. Clients may know its revisions then, which have to be noted.
		return state.AbandonKeyspace(k.ID())
	case !now.IsZero() && !k.Info().Filling:
		return state.RetireKeyspace(k.ID(), rev, now)
	case there.HasKeys() && g.Machine().Level() >= state.HostingLevel:
		return state.DiscardKeyspace(k.ID(), rev)
	}
	return state.DeleteKeyspace(k.ID())
}

// Retired lists the deleted keyspaces that can come back, the first deleted one first.
func (g *Groups) Retired() (all []replica.RetiredKeyspace) {
	for _, k := range g.Machine().Retired() {
		r := replica.RetiredKeyspace{KeyspaceInfo: *k.Info(), Until: time.UnixMilli(k.Info().DeletedAt).Add(KeptTime)}
		if h := g.hostOf(k); h != nil {
			m := h.machine.Load()
			there := m.FindRetired(k.ID())
			if there == nil { // this member has not heard of the deletion there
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

// LastDeletion is state.Machine.LastDeletion.
func (g *Groups) LastDeletion() uint64 { return g.Machine().LastDeletion() }

// shelve retires a deleted keyspace in its own group, if that has not happened yet.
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

// Revive brings back a deleted keyspace under a name.
func (g *Groups) Revive(ctx context.Context, by auth.Identity, id state.KeyspaceID, name string) (*state.Keyspace, error) {
	deleted := g.Machine().FindRetired(id)
	if deleted == nil {
		return nil, state.ErrKeyspaceNotFound
	}
	if deleted.Info().Group != 0 { // its group has to know of the deletion, or would not take up the name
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
		return nil, state.ErrKeyspaceNotFound // it was deleted again at once
	}
	if k.Info().Group == 0 {
		return k, nil
	}
	return g.settle(ctx, k)
}

// Purge deletes the data of a deleted keyspace, which could still come back.
func (g *Groups) Purge(ctx context.Context, id state.KeyspaceID) error {
	k := g.Machine().FindRetired(id)
	if k == nil {
		return state.ErrKeyspaceNotFound
	}
	return g.First().do(ctx, state.PurgeKeyspace(k.Info()))
}
