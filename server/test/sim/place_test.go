package sim

import (
	"encoding/binary"
	"slices"

	"metastore.io/metastore/server/store/state"
)

// placement is a past, current or future location of a keyspace. A move or a restore creates a new placement
// with its own ID. The rest of the keyspace's record stays the same.
type place struct {
	in *keyspace
	id state.KeyspaceID
	// group stores the keys. inGroup is the keyspace's lifetime in that group, and inCatalog is its lifetime
	// in the first group's catalog. If the first group stores the keys, both are the same object until a
	// move.
	group *groupTruth
	life  *life
	home  *life
	// from is the source of the move or restore, or nil for the keyspace's first placement.
	from *place
	// noSpace records the commands that toggle the NOSPACE alarm, and frozen records those that freeze and
	// unfreeze the keyspace. target is the placement that a frozen keyspace is moving to.
	full, frozen switches
	target       state.KeyspaceID
	// termBase is added to the terms of the group.
	termBase uint64
	// leases has the client leases. A move keeps them, and a restore replaces them.
	leases *leases
	// compacted is the revision to which the keyspace was compacted during its import, or 0.
	compacted int64
	// softDeletedAt is the deletion time that its last soft deletion recorded.
	retiredAt uint64
	// restoredFrom is the backup that is imported into this placement, if it is the target of a restore.
	restored *earlierState
	// earlyEvents has the events that were published before the keyspace switched to this placement.
	early []state.RevisionEvents
}

// toggles is the history of the commands that turn a flag on or off.
type switches []switched

type switched struct {
	index uint64
	on    bool
}

// at returns the flag's value at an index. At the index of a toggle, the value depends on the order within
// the entry, and sure is false.
func (s switches) at(index uint64) (on, sure bool) {
	for _, l := range s {
		if l.index == index {
			return false, false
		}
		if l.index < index {
			on = l.on
		}
	}
	return on, true
}

// after returns the flag's value after the entry at index has been applied.
func (s switches) after(index uint64) (on bool) {
	for _, l := range s {
		if l.index <= index {
			on = l.on
		}
	}
	return on
}

func (s switches) last() bool { return len(s) > 0 && s[len(s)-1].on }

// isPending reports whether the keyspace has not yet switched to this placement, so that no client can use
// it.
func (p *place) filling() bool { return p.from != nil && p.home.opened == never }

// isRestore reports whether the placement is the target of a restore. The target of a move is always in
// another group.
func (p *place) restores() bool { return p.from != nil && p.from.group == p.group }

// keyspaceOn returns a member's copy of the keyspace at this placement, or nil if it is not usable there.
func (p *place) of(m *state.Machine) *state.Keyspace {
	if s := m.FindID(p.id); s != nil && s.Ready() {
		return s
	}
	return nil
}

// placementAt returns the placement that the catalog lists at an index of the first group.
func (k *keyspace) placeAt(index uint64) *place {
	for _, p := range slices.Backward(k.places[1:]) {
		if p.home.opened <= index {
			return p
		}
	}
	return k.places[0]
}

// recordTarget records the target placement of a move or a restore. It returns nil if no client uses the
// keyspace.
func (t *groupTruth) target(w *world, s *state.Keyspace) *place {
	i := s.Info()
	from := t.places[i.Replaces]
	if from == nil {
		return nil
	}
	p := &place{in: from.in, id: s.ID(), group: t, from: from, leases: from.leases}
	p.life, p.home = &life{opened: never, deleted: never}, &life{seen: t.index, opened: never, deleted: never}
	if i.Group != 0 {
		p.group = t.group(i.Group)
	} else {
		p.life.seen = t.index
	}
	if p.restores() {
		p.leases = newLeases()
		p.leases.restart(w, from.leases)
	}
	t.places[p.id] = p
	return p
}

// recordMove records a command that belongs to a move, unless the command has no effect.
func (t *groupTruth) noteMove(g *groupHost, index uint64, c state.Command) {
	p := t.placeIn(c.Body)
	if p == nil {
		return
	}
	switch c.Kind {
	case state.KindKeyspaceFreeze:
		target, on := state.KeyspaceID(binary.BigEndian.Uint32(c.Body[4:])), c.Body[8] == 1
		usable, _ := p.life.usable(index)
		if !usable || p.frozen.last() && p.target != target || g.r.w.neverFreezes(t.places[target]) {
			return
		}
		p.target, p.frozen = target, append(p.frozen, switched{index, on})
	case state.KindKeyspaceSwitch:
		ready := p.group != t || p.life.opened != never
		if p.filling() && p.home.deleted == never && p.from.home.deleted == never && ready {
			t.moved(g, index, p, binary.BigEndian.Uint64(c.Body[4:]))
		}
	case state.KindImportAbort:
		unfinished := p.home.opened == never // This includes imports.
		if unfinished {
			p.home.deleted = min(p.home.deleted, index)
		}
		if p.group == t && (unfinished || p.home.deleted != never) {
			p.life.deleted = min(p.life.deleted, index)
		}
	}
}

// recordSwitch records that a move or a restore has switched a keyspace to a new placement.
func (t *groupTruth) moved(g *groupHost, index uint64, p *place, termBase uint64) {
	k, from := p.in, p.from
	if from.home == from.life { // The keys remain in the source group for a while.
		home := *from.life
		from.home = &home
	}
	from.home.deleted, p.home.opened, p.termBase = index, index, termBase
	k.place, k.places = p, append(k.places, p)
	if p.restores() {
		k.restored(g.r.w)
	} else {
		p.full = append(switches{{0, from.full.last()}}, p.full...)
		g.r.w.stats[movedCount]++
		g.r.w.tracef("the keyspace%s has moved from group %d", k, from.group.id)
	}
	p.publishing(g, p.early)
	p.early = nil
}
