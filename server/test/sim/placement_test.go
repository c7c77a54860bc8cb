package sim

import (
	"encoding/binary"
	"slices"

	"metastore.io/metastore/server/store/state"
)

// placement is a past, current or future location of a keyspace. A move or a restore creates a new placement
// with its own ID. The rest of the keyspace's record stays the same.
type placement struct {
	keyspace *keyspace
	id       state.KeyspaceID
	// group stores the keys. inGroup is the keyspace's lifetime in that group, and inCatalog is its lifetime
	// in the first group's catalog. If the first group stores the keys, both are the same object until a
	// move.
	group     *groupOracle
	inGroup   *lifetime
	inCatalog *lifetime
	// from is the source of the move or restore, or nil for the keyspace's first placement.
	from *placement
	// noSpace records the commands that toggle the NOSPACE alarm, and frozen records those that freeze and
	// unfreeze the keyspace. target is the placement that a frozen keyspace is moving to.
	noSpace, frozen toggles
	target          state.KeyspaceID
	// termBase is added to the terms of the group.
	termBase uint64
	// leases has the client leases. A move keeps them, and a restore replaces them.
	leases *leases
	// compacted is the revision to which the keyspace was compacted during its import, or 0.
	compacted int64
	// softDeletedAt is the deletion time that its last soft deletion recorded.
	softDeletedAt uint64
	// restoredFrom is the backup that is imported into this placement, if it is the target of a restore.
	restoredFrom *keyspaceBackup
	// earlyEvents has the events that were published before the keyspace switched to this placement.
	earlyEvents []state.RevisionEvents
}

// toggles is the history of the commands that turn a flag on or off.
type toggles []toggle

type toggle struct {
	index uint64
	on    bool
}

// at returns the flag's value at an index. At the index of a toggle, the value depends on the order within
// the entry, and sure is false.
func (s toggles) at(index uint64) (on, sure bool) {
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
func (s toggles) after(index uint64) (on bool) {
	for _, l := range s {
		if l.index <= index {
			on = l.on
		}
	}
	return on
}

func (s toggles) last() bool { return len(s) > 0 && s[len(s)-1].on }

// isPending reports whether the keyspace has not yet switched to this placement, so that no client can use
// it.
func (p *placement) isPending() bool { return p.from != nil && p.inCatalog.opened == never }

// isRestore reports whether the placement is the target of a restore. The target of a move is always in
// another group.
func (p *placement) isRestore() bool { return p.from != nil && p.from.group == p.group }

// keyspaceOn returns a member's copy of the keyspace at this placement, or nil if it is not usable there.
func (p *placement) keyspaceOn(m *state.Machine) *state.Keyspace {
	if s := m.KeyspaceByID(p.id); s != nil && s.IsServable() {
		return s
	}
	return nil
}

// placementAt returns the placement that the catalog lists at an index of the first group.
func (k *keyspace) placementAt(index uint64) *placement {
	for _, p := range slices.Backward(k.placements[1:]) {
		if p.inCatalog.opened <= index {
			return p
		}
	}
	return k.placements[0]
}

// recordTarget records the target placement of a move or a restore. It returns nil if no client uses the
// keyspace.
func (t *groupOracle) recordTarget(w *world, s *state.Keyspace) *placement {
	i := s.Info()
	from := t.placements[i.ReplacesID]
	if from == nil {
		return nil
	}
	p := &placement{keyspace: from.keyspace, id: s.ID(), group: t, from: from, leases: from.leases}
	p.inGroup, p.inCatalog = &lifetime{opened: never, deleted: never}, &lifetime{seen: t.index, opened: never, deleted: never}
	if i.Group != 0 {
		p.group = t.group(i.Group)
	} else {
		p.inGroup.seen = t.index
	}
	if p.isRestore() {
		p.leases = newLeases()
		p.leases.inherit(w, from.leases)
	}
	t.placements[p.id] = p
	return p
}

// recordMove records a command that belongs to a move, unless the command has no effect.
func (t *groupOracle) recordMove(g *groupDriver, index uint64, c state.Command) {
	p := t.placementFor(c.Body)
	if p == nil {
		return
	}
	switch c.Kind {
	case state.KindKeyspaceFreeze:
		target, on := state.KeyspaceID(binary.BigEndian.Uint32(c.Body[4:])), c.Body[8] == 1
		usable, _ := p.inGroup.usable(index)
		if !usable || p.frozen.last() && p.target != target || g.r.w.skipsFreeze(t.placements[target]) {
			return
		}
		p.target, p.frozen = target, append(p.frozen, toggle{index, on})
	case state.KindKeyspaceSwitch:
		ready := p.group != t || p.inGroup.opened != never
		if p.isPending() && p.inCatalog.deleted == never && p.from.inCatalog.deleted == never && ready {
			t.recordSwitch(g, index, p, binary.BigEndian.Uint64(c.Body[4:]))
		}
	case state.KindImportAbort:
		unfinished := p.inCatalog.opened == never // This includes imports.
		if unfinished {
			p.inCatalog.deleted = min(p.inCatalog.deleted, index)
		}
		if p.group == t && (unfinished || p.inCatalog.deleted != never) {
			p.inGroup.deleted = min(p.inGroup.deleted, index)
		}
	}
}

// recordSwitch records that a move or a restore has switched a keyspace to a new placement.
func (t *groupOracle) recordSwitch(g *groupDriver, index uint64, p *placement, termBase uint64) {
	k, from := p.keyspace, p.from
	if from.inCatalog == from.inGroup { // The keys remain in the source group for a while.
		home := *from.inGroup
		from.inCatalog = &home
	}
	from.inCatalog.deleted, p.inCatalog.opened, p.termBase = index, index, termBase
	k.placement, k.placements = p, append(k.placements, p)
	if p.isRestore() {
		k.recordRestore(g.r.w)
	} else {
		p.noSpace = append(toggles{{0, from.noSpace.last()}}, p.noSpace...)
		g.r.w.stats[movedCount]++
		g.r.w.tracef("the keyspace%s has moved from group %d", k, from.group.id)
	}
	p.recordPublished(g, p.earlyEvents)
	p.earlyEvents = nil
}
