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
func (k *keyspace) wasMissing(since int64) bool {
	return k.over() || k.home.away.last() || k.life.away.last() || k.backAt > 0 && k.backAt >= since
}

// recordUndelete records a command that undeletes the keyspace. It returns false if the keyspace is not
// soft-deleted, or was deleted by the same entry.
func (l *life) cameBack(index uint64) bool {
	if !l.away.last() || l.away[len(l.away)-1].index == index {
		return false
	}
	l.away = append(l.away, switched{index, false})
	return true
}

// recordSoftDeleteCommand records a command that soft-deletes, undeletes or purges a keyspace.
func (t *groupTruth) noteRetirement(w *world, index uint64, c state.Command) {
	if c.Kind == state.KindPlacementSoftDelete {
		t.shelve(index, c.Body)
		return
	}
	p := t.placeIn(c.Body)
	if p == nil || p.home.deleted != never || p.filling() {
		return
	}
	switch c.Kind {
	case state.KindKeyspaceSoftDelete:
		if !p.home.away.last() {
			t.retire(index, p, binary.BigEndian.Uint64(c.Body[12:]))
		}
	case state.KindKeyspaceUndelete:
		if p.home.cameBack(index) {
			t.revive(w, index, p, string(c.Body[5:]))
		}
	case state.KindKeyspacePurge:
		if p.home.away.last() && p.retiredAt == binary.BigEndian.Uint64(c.Body[4:]) {
			p.home.deleted = index
			if p.group == t {
				p.life.deleted = index
			}
		}
	}
}

func (t *groupTruth) retire(index uint64, p *place, at uint64) {
	t.gone = p.in
	if p.home.opened == never { // Its import has not finished.
		p.home.deleted = index
		if p.group == t {
			p.life.deleted = index
		}
		return
	}
	for _, target := range t.places { // At most one matches.
		if target.from == p && target.filling() && target.home.deleted == never {
			target.home.deleted = index
			if target.group == t {
				target.life.deleted = index
			}
		}
	}
	p.retiredAt = at
	p.home.away = append(p.home.away, switched{index, true})
	if p.group == t {
		t.hide(index, p)
	}
}

// hide records that the group that stores the keyspace rejects all commands for it.
func (t *groupTruth) hide(index uint64, p *place) {
	if p.life != p.home {
		p.life.away = append(p.life.away, switched{index, true})
	}
	if p.frozen.last() {
		p.frozen = append(p.frozen, switched{index, false})
	}
}

// undelete records that a keyspace was undeleted under a new name.
func (t *groupTruth) revive(w *world, index uint64, p *place, name string) {
	k := p.in
	// Clients that still use the old name remember its revisions.
	was := &keyspace{name: k.name, ackedRev: k.ackedRev, former: k.former}
	if t.named[k.name] == k {
		t.named[k.name] = was
	}
	for _, later := range slices.Concat(slices.Collect(maps.Values(t.keyspaces)), slices.Collect(maps.Values(t.named))) {
		for ; later != nil; later = later.former {
			if later.former == k {
				later.former = was
			}
		}
	}
	k.names = append(k.names, formerName{k.name, index})
	k.name, k.former, k.deletedAt, k.backAt = name, nil, 0, w.stamp()
	t.named[name] = k
	if p.group == t {
		if p.life != p.home {
			p.life.cameBack(index)
		}
		p.leases.restartClocks()
	}
	w.stats[revivedCount]++
	w.tracef("the keyspace%s is back, and was %s", k, was.name)
}

// softDeletePlacement records a state.SoftDeletePlacement command, which has no effect if a newer decision
// was already applied.
func (t *groupTruth) shelve(index uint64, body []byte) {
	at := binary.BigEndian.Uint64(body)
	if at < t.displacedAt {
		return
	}
	t.displacedAt = at
	if p := t.placeIn(body[8:]); p != nil && p.life.opened != never && p.life.deleted == never && !p.life.away.last() {
		t.hide(index, p)
	}
}

// restartClocks records that all leases start over with their full TTL.
func (l *leases) restartClocks() {
	for _, h := range l.known {
		h.dueBefore, h.due = h.due, map[placeTerm]int64{}
	}
}

// softDelete soft-deletes a keyspace.
func (r *process) retire(k *keyspace) {
	s := r.all.Machine().Find(k.name)
	if s == nil || r.w.truth.places[s.ID()] == nil || r.w.truth.places[s.ID()].in != k {
		return
	}
	r.request("retire "+k.name, func(ctx context.Context) error {
		_, err := r.all.SoftDelete(ctx, auth.Identity{}, s.ID())
		return err
	}, func(err error) {
		if err == nil && k.deletedAt == 0 && k.home.away.last() {
			k.deletedAt = r.w.stamp()
		}
	})
}

// undeleteRandom undeletes or purges a random soft-deleted keyspace.
func (w *world) undeleteAny() {
	if w.calm {
		return
	}
	w.after(about(w.admins, 800*millisecond), w.undeleteAny)
	r := w.anyProcess()
	if r == nil {
		return
	}
	all := r.all.SoftDeleted()
	if len(all) == 0 {
		return
	}
	if w.admins.IntN(5) == 0 {
		r.request("end a deleted keyspace", func(ctx context.Context) error {
			_, err := r.all.PurgeSoftDeleted(ctx, true)
			return err
		}, func(error) {})
		return
	}
	id := all[w.admins.IntN(len(all))].ID
	w.revivals++
	name := fmt.Sprint("back-", w.revivals)
	r.request(fmt.Sprintf("bring back %d as %s", id, name), func(ctx context.Context) error {
		_, err := r.all.Undelete(ctx, auth.Identity{}, id, name)
		return err
	}, func(err error) {
		if errors.Is(err, state.ErrKeyspaceExists) || errors.Is(err, state.ErrFormerName) {
			w.failf("the keyspace %d cannot come back under a new name: %v", id, err)
		}
	})
}
