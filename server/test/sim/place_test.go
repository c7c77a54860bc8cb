package sim

import (
	"encoding/binary"
	"slices"

	"metastore.io/metastore/server/store/state"
)

// place is where a keyspace is, was or is to be. A keyspace that moves gets another place, with
// an ID of its own. All else that is known of the keyspace stays the same.
type place struct {
	in *keyspace
	id state.KeyspaceID
	// group has the keys. The keyspace is there during life, and in the catalogue of the first
	// group during home. Both are the same where the first group has the keys, until a move.
	group *groupTruth
	life  *life
	home  *life
	// from is the place that it has moved from, or is to move from; nil: this is the first one.
	from *place
	// full has the commands that switch the NOSPACE alarm, and frozen the commands that begin or
	// end a time in which the keyspace refuses others. target is the place it then moves to.
	full, frozen switches
	target       state.KeyspaceID
	// termBase is added to the terms of the group.
	termBase uint64
	// leases has the leases of the clients. A move keeps them, and a restore replaces them.
	leases *leases
	// compacted is the revision to which the keyspace was compacted while it was filled; 0: it was not.
	compacted int64
	// retiredAt is state.KeyspaceInfo.DeletedAt of its last deletion.
	retiredAt uint64
	// restored is what it is filled with if it is to replace an earlier place by a restore.
	restored *earlierState
	// early are events that were published before the keyspace was here.
	early []state.RevisionEvents
}

// switches are the commands that switch something on or off.
type switches []switched

type switched struct {
	index uint64
	on    bool
}

// at tells what was on at an index. At the index of a switch, that depends on the order within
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

// after tells what is on after an index.
func (s switches) after(index uint64) (on bool) {
	for _, l := range s {
		if l.index <= index {
			on = l.on
		}
	}
	return on
}

func (s switches) last() bool { return len(s) > 0 && s[len(s)-1].on }

// filling tells whether the keyspace has not moved here yet. Nobody can use the place.
func (p *place) filling() bool { return p.from != nil && p.home.opened == never }

// restores tells whether the place is for a restored keyspace. A move always goes to another group.
func (p *place) restores() bool { return p.from != nil && p.from.group == p.group }

// of returns the keyspace as a member has it at this place; nil: it cannot be used there.
func (p *place) of(m *state.Machine) *state.Keyspace {
	if s := m.FindID(p.id); s != nil && s.Ready() {
		return s
	}
	return nil
}

// placeAt returns the place that the catalogue has at an index of the first group.
func (k *keyspace) placeAt(index uint64) *place {
	for _, p := range slices.Backward(k.places[1:]) {
		if p.home.opened <= index {
			return p
		}
	}
	return k.places[0]
}

// target notes the place to which a keyspace is to move; nil: nobody uses the keyspace.
func (t *groupTruth) target(w *world, s *state.Keyspace) *place {
	i := s.Info()
	from := t.places[i.From]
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

// noteMove notes a command of a move, unless it has no effect.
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
	case state.KindKeyspaceAbandon:
		unfinished := p.home.opened == never // also an import
		if unfinished {
			p.home.deleted = min(p.home.deleted, index)
		}
		if p.group == t && (unfinished || p.home.deleted != never) {
			p.life.deleted = min(p.life.deleted, index)
		}
	}
}

// moved notes that a keyspace has moved to a place, or was restored there.
func (t *groupTruth) moved(g *groupHost, index uint64, p *place, termBase uint64) {
	k, from := p.in, p.from
	if from.home == from.life { // its keys stay for a while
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
