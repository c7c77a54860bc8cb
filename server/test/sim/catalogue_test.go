package sim

import (
	"bytes"
	"encoding/binary"
	"iter"
	"maps"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/state"
)

// lifetime is the range of indexes in a group's Raft log in which a keyspace is usable in that group.
type life struct {
	// seen is an index at which some member had the keyspace.
	seen uint64
	// opened is the index of the command that makes the keyspace usable, by finishing its import or by
	// creating it in an additional group. Zero means some index before seen.
	opened uint64
	// deleted is the index of the first command that permanently deletes the keyspace.
	deleted uint64
	// softDeleted records the commands that soft-delete and undelete the keyspace.
	away switches
}

// usable reports whether the keyspace accepts commands at an index. At the index that opens or deletes the
// keyspace, the result depends on the order within the entry, and sure is false.
func (l *life) usable(index uint64) (usable, sure bool) {
	_, known := l.away.at(index)
	return index >= l.opened && index < l.deleted && !l.away.after(index), index != l.opened && index != l.deleted && known
}

// mustExist reports whether a member that has applied index must have the keyspace.
func (l *life) mustBe(index uint64) bool {
	usable, _ := l.usable(index)
	return usable && index >= l.seen
}

// usable reports whether the keyspace is usable once all members have caught up.
func (k *keyspace) usable() bool {
	listed, _ := k.home.usable(k.group.groups[0].index)
	usable, _ := k.life.usable(k.group.index)
	return listed && usable
}

// isDeleted reports whether the keyspace was permanently deleted.
func (k *keyspace) over() bool { return k.home.deleted != never || k.life.deleted != never }

// usableOn yields each keyspace that is usable on a member, as the oracle's placement and the member's copy.
// It skips keyspaces that only this member has ever listed, because no client uses them.
func (t *groupTruth) on(m *state.Machine) iter.Seq2[*place, *state.Keyspace] {
	return func(yield func(*place, *state.Keyspace) bool) {
		if t.isFirst() && !yield(t.first.place, m.Keyspace) {
			return
		}
		for _, s := range m.Keyspaces() {
			if p := t.places[s.ID()]; p != nil && !p.filling() && s.Ready() && !yield(p, s) {
				return
			}
		}
	}
}

// syncKeyspaces records the keyspaces at the newest index, and checks that no ID is reused.
func (t *groupTruth) list(w *world, m *state.Machine) {
	if t.isFirst() {
		t.current = t.current[:0]
	}
	for _, s := range m.Keyspaces() {
		p, from := t.places[s.ID()], s.Info().Replaces
		switch {
		case p != nil || !t.isFirst():
		case from != 0:
			p = t.target(w, s)
		default:
			p = t.discover(w, s).place
		}
		if p == nil {
			continue // No client uses this keyspace.
		}
		l := p.life
		if t.isFirst() && from != s.ID() {
			l = p.home
		}
		if t.isFirst() && from == 0 {
			t.current = append(t.current, p.in)
		}
		if !t.isFirst() && p.group != t {
			w.failf("the keyspace%s is also in group %d", p.in, t.id)
		}
		// An aborted move or restore leaves a keyspace behind, possibly under an earlier name. Its group may
		// have opened that keyspace before learning of the abort.
		remains := from != 0 || s.Info().FrozenFor != 0 || !t.isFirst() && (s.Info().Importing || p.home.deleted != never)
		if l.deleted <= t.index {
			w.failf("the keyspace %q has the ID of %q, which was deleted at %d", s.Info().Name, p.in.name, l.deleted)
		}
		if p.in.name != s.Info().Name && !remains {
			w.failf("group %d has the keyspace%s as %+v", t.id, p.in, *s.Info())
		}
	}
}

// discover records a keyspace that has appeared in the catalog.
func (t *groupTruth) discover(w *world, s *state.Keyspace) *keyspace {
	i := s.Info()
	if last := slices.Max(slices.Collect(maps.Keys(t.places))); last > s.ID() {
		w.failf("the new keyspace %q has the ID %d after %d", i.Name, s.ID(), last)
	}
	k := newKeyspace(t, s.ID(), i.Name)
	if i.Group != 0 {
		k.group = t.group(i.Group)
		k.life = &life{opened: never, deleted: never}
		w.stats[placedCount]++
	}
	k.home.seen, k.termBase = t.index, i.TermBase
	if i.Importing {
		k.home.opened = never
	}
	t.keyspaces[k.id], t.places[k.id] = k, k.place
	if k.former = t.named[k.name]; k.former != nil {
		w.stats[reusedCount]++
	}
	t.named[k.name] = k
	w.stats[keyspacesCount]++
	w.watchKeyspace(k, "")
	return k
}

// recordLifecycle records the commands in an entry that open, delete or limit a keyspace.
func (t *groupTruth) noteLife(g *groupHost, index uint64, data []byte) {
	w := g.r.w
	_, _, commands, err := state.DecodeCommands(data)
	if err != nil {
		w.failf("decode entry %d: %v", index, err)
	}
	for _, c := range commands {
		switch c.Kind {
		case state.KindImportRows:
			if p := t.placeIn(c.Body); p != nil && p.life.opened == never {
				p.compacted = max(p.compacted, compactedBy(c.Body))
			}
		case state.KindImportFinish:
			if p := t.placeIn(c.Body); p != nil {
				t.open(index, p)
			}
		case state.KindKeyspaceDelete, state.KindKeyspaceDeleteAtRev:
			if p := t.placeIn(c.Body); p != nil && p.home.deleted == never && !p.home.away.last() { // The keyspace has not moved away.
				p.home.deleted, t.gone = index, p.in
				if p.group == t {
					p.life.deleted = index
				}
			}
		case state.KindKeyspacePlace:
			t.place(w, index, c.Body)
		case state.KindPlacementRemove:
			t.displacedAt = max(t.displacedAt, binary.BigEndian.Uint64(c.Body))
			if p := t.placeIn(c.Body[8:]); p != nil {
				p.life.deleted = min(p.life.deleted, index)
			}
		case state.KindKeyspaceFreeze, state.KindKeyspaceSwitch, state.KindImportAbort:
			t.noteMove(g, index, c)
		case state.KindKeyspaceSoftDelete, state.KindKeyspaceUndelete, state.KindPlacementSoftDelete, state.KindKeyspacePurge:
			t.noteRetirement(w, index, c)
		case state.KindAlarm:
			r := &pb.AlarmRequest{}
			if err := proto.Unmarshal(c.Body, r); err != nil {
				w.failf("decode an alarm: %v", err)
			}
			p := t.places[c.Keyspace]
			if !p.frozen.last() && !p.life.away.last() {
				p.full = append(p.full, switched{index, r.Action == pb.AlarmRequest_ACTIVATE})
			}
		}
	}
}

// open records a state.FinishImport command.
func (t *groupTruth) open(index uint64, p *place) {
	l := t.lifeOf(p)
	if p.group == t && p.from == nil && l.opened == never && p.compacted > p.in.rev {
		p.in.goesOn(p.compacted) // Its name belonged to a deleted keyspace.
	}
	l.opened = min(l.opened, index)
}

// compactedBy returns the revision to which a state.ImportRows command compacts a keyspace, or 0 if it does
// not compact. The row's value starts with its length and its version.
func compactedBy(body []byte) int64 {
	_, value, ok := bytes.Cut(body, []byte("mvcc/compact-scheduled"))
	if !ok {
		return 0
	}
	return int64(binary.BigEndian.Uint64(value[2:]))
}

// place records a command that places a keyspace in a group. The command has no effect if it is older than a
// deletion, or if the keyspace is already there. A keyspace that is being imported is opened later.
func (t *groupTruth) place(w *world, index uint64, body []byte) {
	at, filling := binary.BigEndian.Uint64(body), body[12] != 0
	p := t.placeIn(body[8:])
	if p != nil && at >= t.displacedAt && p.life.away.last() && p.life.deleted == never {
		if p.life.cameBack(index) {
			p.leases.restartClocks()
			t.displacedAt = at
		}
		return
	}
	if p == nil || at < t.displacedAt || p.life.seen != 0 {
		return
	}
	p.life.seen = index
	if !filling {
		p.life.opened = index
	}
}

// placementFor returns the placement whose ID is at the start of a command body, or nil if no member has seen
// it.
func (t *truth) placeIn(body []byte) *place {
	return t.places[state.KeyspaceID(binary.BigEndian.Uint32(body))]
}

// lifetimeOf returns the lifetime that starts when this group applies a command that opens the keyspace.
func (t *groupTruth) lifeOf(p *place) *life {
	if p.group == t {
		return p.life
	}
	return p.home
}
