package sim

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"

	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/state"
)

// This file simulates soft deletion and undeletion of keyspaces.

// formerName is a name that a keyspace had up to an index of the first group.
type formerName struct {
	name string
	upTo uint64
}

// nameAt returns the name that the keyspace has after an index of the first group.
func (k *keyspace) nameAt(index uint64) string {
	for _, f := range k.names {
		if index < f.upTo {
			return f.name
		}
	}
	return k.name
}

// mayHaveBeenMissing reports whether clients may have found the keyspace missing at any time since a logical
// timestamp.
func (k *keyspace) mayHaveBeenMissing(since int64) bool {
	return k.isDeleted() || k.inCatalog.softDeleted.last() || k.inGroup.softDeleted.last() || k.undeletedAt > 0 && k.undeletedAt >= since
}

// recordUndelete records a command that undeletes the keyspace. It returns false if the keyspace is not
// soft-deleted, or was deleted by the same entry.
func (l *lifetime) recordUndelete(index uint64) bool {
	if !l.softDeleted.last() || l.softDeleted[len(l.softDeleted)-1].index == index {
		return false
	}
	l.softDeleted = append(l.softDeleted, toggle{index, false})
	return true
}

// recordSoftDeleteCommand records a command that soft-deletes, undeletes or purges a keyspace.
func (t *groupOracle) recordSoftDeleteCommand(w *world, index uint64, c state.Command) {
	if c.Kind == state.KindPlacementSoftDelete {
		t.softDeletePlacement(index, c.Body)
		return
	}
	p := t.placementFor(c.Body)
	if p == nil || p.inCatalog.deleted != never || p.isPending() {
		return
	}
	switch c.Kind {
	case state.KindKeyspaceSoftDelete:
		if !p.inCatalog.softDeleted.last() {
			t.softDelete(index, p, binary.BigEndian.Uint64(c.Body[12:]))
		}
	case state.KindKeyspaceUndelete:
		if p.inCatalog.recordUndelete(index) {
			t.undelete(w, index, p, string(c.Body[5:]))
		}
	case state.KindKeyspacePurge:
		if p.inCatalog.softDeleted.last() && p.softDeletedAt == binary.BigEndian.Uint64(c.Body[4:]) {
			p.inCatalog.deleted = index
			if p.group == t {
				p.inGroup.deleted = index
			}
		}
	}
}

func (t *groupOracle) softDelete(index uint64, p *placement, at uint64) {
	t.lastDeleted = p.keyspace
	if p.inCatalog.opened == never { // Its import has not finished.
		p.inCatalog.deleted = index
		if p.group == t {
			p.inGroup.deleted = index
		}
		return
	}
	for _, target := range t.placements { // At most one matches.
		if target.from == p && target.isPending() && target.inCatalog.deleted == never {
			target.inCatalog.deleted = index
			if target.group == t {
				target.inGroup.deleted = index
			}
		}
	}
	p.softDeletedAt = at
	p.inCatalog.softDeleted = append(p.inCatalog.softDeleted, toggle{index, true})
	if p.group == t {
		t.hide(index, p)
	}
}

// hide records that the group that stores the keyspace rejects all commands for it.
func (t *groupOracle) hide(index uint64, p *placement) {
	if p.inGroup != p.inCatalog {
		p.inGroup.softDeleted = append(p.inGroup.softDeleted, toggle{index, true})
	}
	if p.frozen.last() {
		p.frozen = append(p.frozen, toggle{index, false})
	}
}

// undelete records that a keyspace was undeleted under a new name.
func (t *groupOracle) undelete(w *world, index uint64, p *placement, name string) {
	k := p.keyspace
	// Clients that still use the old name remember its revisions.
	was := &keyspace{name: k.name, ackedRev: k.ackedRev, former: k.former}
	if t.byName[k.name] == k {
		t.byName[k.name] = was
	}
	for _, later := range slices.Concat(slices.Collect(maps.Values(t.keyspaces)), slices.Collect(maps.Values(t.byName))) {
		for ; later != nil; later = later.former {
			if later.former == k {
				later.former = was
			}
		}
	}
	k.names = append(k.names, formerName{k.name, index})
	k.name, k.former, k.deletedAt, k.undeletedAt = name, nil, 0, w.nextTimestamp()
	t.byName[name] = k
	if p.group == t {
		if p.inGroup != p.inCatalog {
			p.inGroup.recordUndelete(index)
		}
		p.leases.restartClocks()
	}
	w.stats[undeletedCount]++
	w.tracef("the keyspace%s is back, and was %s", k, was.name)
}

// softDeletePlacement records a state.NewSoftDeletePlacementCommand command, which has no effect if a newer decision
// was already applied.
func (t *groupOracle) softDeletePlacement(index uint64, body []byte) {
	at := binary.BigEndian.Uint64(body)
	if at < t.placementFence {
		return
	}
	t.placementFence = at
	if p := t.placementFor(body[8:]); p != nil && p.inGroup.opened != never && p.inGroup.deleted == never && !p.inGroup.softDeleted.last() {
		t.hide(index, p)
	}
}

// restartClocks records that all leases start over with their full TTL.
func (l *leases) restartClocks() {
	for _, h := range l.known {
		h.prevExpiredAt, h.expiredAt = h.expiredAt, map[placementTerm]int64{}
	}
}

// softDelete soft-deletes a keyspace.
func (r *process) softDelete(k *keyspace) {
	s := r.all.Machine().KeyspaceByName(k.name)
	if s == nil || r.w.oracle.placements[s.ID()] == nil || r.w.oracle.placements[s.ID()].keyspace != k {
		return
	}
	r.request("retire "+k.name, func(ctx context.Context) error {
		_, err := r.all.Catalog().SoftDeleteKeyspace(ctx, auth.Identity{}, s.ID())
		return err
	}, func(err error) {
		if err == nil && k.deletedAt == 0 && k.inCatalog.softDeleted.last() {
			k.deletedAt = r.w.nextTimestamp()
		}
	})
}

// undeleteRandom undeletes or purges a random soft-deleted keyspace.
func (w *world) undeleteRandom() {
	if w.healing {
		return
	}
	w.after(jitter(w.adminRand, 800*millisecond), w.undeleteRandom)
	r := w.randomProcess()
	if r == nil {
		return
	}
	all := r.all.Catalog().SoftDeletedKeyspaces()
	if len(all) == 0 {
		return
	}
	if w.adminRand.IntN(5) == 0 {
		r.request("end a deleted keyspace", func(ctx context.Context) error {
			_, err := r.all.Catalog().PurgeSoftDeleted(ctx, true)
			return err
		}, func(error) {})
		return
	}
	id := all[w.adminRand.IntN(len(all))].ID
	w.undeletes++
	name := fmt.Sprint("back-", w.undeletes)
	r.request(fmt.Sprintf("bring back %d as %s", id, name), func(ctx context.Context) error {
		_, err := r.all.Catalog().UndeleteKeyspace(ctx, auth.Identity{}, id, name)
		return err
	}, func(err error) {
		if errors.Is(err, state.ErrKeyspaceExists) || errors.Is(err, state.ErrNameUsedByDeletedKeyspace) {
			w.failf("the keyspace %d cannot come back under a new name: %v", id, err)
		}
	})
}
