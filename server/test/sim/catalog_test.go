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
type lifetime struct {
	// seen is an index at which some member had the keyspace.
	seen uint64
	// opened is the index of the command that makes the keyspace usable, by finishing its import or by
	// creating it in an additional group. Zero means some index before seen.
	opened uint64
	// deleted is the index of the first command that permanently deletes the keyspace.
	deleted uint64
	// softDeleted records the commands that soft-delete and undelete the keyspace.
	softDeleted toggles
}

// usable reports whether the keyspace accepts commands at an index. At the index that opens or deletes the
// keyspace, the result depends on the order within the entry, and sure is false.
func (l *lifetime) usable(index uint64) (usable, sure bool) {
	_, known := l.softDeleted.at(index)
	return index >= l.opened && index < l.deleted && !l.softDeleted.after(index), index != l.opened && index != l.deleted && known
}

// mustExist reports whether a member that has applied index must have the keyspace.
func (l *lifetime) mustExist(index uint64) bool {
	usable, _ := l.usable(index)
	return usable && index >= l.seen
}

// usable reports whether the keyspace is usable once all members have caught up.
func (k *keyspace) usable() bool {
	listed, _ := k.inCatalog.usable(k.group.groups[0].index)
	usable, _ := k.inGroup.usable(k.group.index)
	return listed && usable
}

// isDeleted reports whether the keyspace was permanently deleted.
func (k *keyspace) isDeleted() bool {
	return k.inCatalog.deleted != never || k.inGroup.deleted != never
}

// usableOn yields each keyspace that is usable on a member, as the oracle's placement and the member's copy.
// It skips keyspaces that only this member has ever listed, because no client uses them.
func (t *groupOracle) usableOn(m *state.Machine) iter.Seq2[*placement, *state.Keyspace] {
	return func(yield func(*placement, *state.Keyspace) bool) {
		if t.isFirst() && !yield(t.defaultKeyspace.placement, m.Keyspace) {
			return
		}
		for _, s := range m.Keyspaces() {
			if p := t.placements[s.ID()]; p != nil && !p.isPending() && s.IsServable() && !yield(p, s) {
				return
			}
		}
	}
}

// syncKeyspaces records the keyspaces at the newest index, and checks that no ID is reused.
func (t *groupOracle) syncKeyspaces(w *world, m *state.Machine) {
	if t.isFirst() {
		t.current = t.current[:0]
	}
	for _, s := range m.Keyspaces() {
		p, from := t.placements[s.ID()], s.Info().ReplacesID
		switch {
		case p != nil || !t.isFirst():
		case from != 0:
			p = t.recordTarget(w, s)
		default:
			p = t.discover(w, s).placement
		}
		if p == nil {
			continue // No client uses this keyspace.
		}
		l := p.inGroup
		if t.isFirst() && from != s.ID() {
			l = p.inCatalog
		}
		if t.isFirst() && from == 0 {
			t.current = append(t.current, p.keyspace)
		}
		if !t.isFirst() && p.group != t {
			w.failf("the keyspace%s is also in group %d", p.keyspace, t.id)
		}
		// An aborted move or restore leaves a keyspace behind, possibly under an earlier name. Its group may
		// have opened that keyspace before learning of the abort.
		remains := from != 0 || s.Info().FrozenForTargetID != 0 || !t.isFirst() && (s.Info().Importing || p.inCatalog.deleted != never)
		if l.deleted <= t.index {
			w.failf("the keyspace %q has the ID of %q, which was deleted at %d", s.Info().Name, p.keyspace.name, l.deleted)
		}
		if p.keyspace.name != s.Info().Name && !remains {
			w.failf("group %d has the keyspace%s as %+v", t.id, p.keyspace, *s.Info())
		}
	}
}

// discover records a keyspace that has appeared in the catalog.
func (t *groupOracle) discover(w *world, s *state.Keyspace) *keyspace {
	i := s.Info()
	if last := slices.Max(slices.Collect(maps.Keys(t.placements))); last > s.ID() {
		w.failf("the new keyspace %q has the ID %d after %d", i.Name, s.ID(), last)
	}
	k := newKeyspace(t, s.ID(), i.Name)
	if i.Group != 0 {
		k.group = t.group(i.Group)
		k.inGroup = &lifetime{opened: never, deleted: never}
		w.stats[placedCount]++
	}
	k.inCatalog.seen, k.termBase = t.index, i.RaftTermOffset
	if i.Importing {
		k.inCatalog.opened = never
	}
	t.keyspaces[k.id], t.placements[k.id] = k, k.placement
	if k.former = t.byName[k.name]; k.former != nil {
		w.stats[reusedCount]++
	}
	t.byName[k.name] = k
	w.stats[keyspacesCount]++
	w.watchKeyspace(k, "")
	return k
}

// recordLifecycle records the commands in an entry that open, delete or limit a keyspace.
func (t *groupOracle) recordLifecycle(g *groupDriver, index uint64, data []byte) {
	w := g.r.w
	_, _, commands, err := state.DecodeCommands(data)
	if err != nil {
		w.failf("decode entry %d: %v", index, err)
	}
	for _, c := range commands {
		switch c.Kind {
		case state.KindImportRows:
			if p := t.placementFor(c.Body); p != nil && p.inGroup.opened == never {
				p.compacted = max(p.compacted, compactedBy(c.Body))
			}
		case state.KindImportFinish:
			if p := t.placementFor(c.Body); p != nil {
				t.open(index, p)
			}
		case state.KindKeyspaceDelete, state.KindKeyspaceDeleteAtRev:
			// The keyspace has not moved away.
			if p := t.placementFor(c.Body); p != nil && p.inCatalog.deleted == never && !p.inCatalog.softDeleted.last() {
				p.inCatalog.deleted, t.lastDeleted = index, p.keyspace
				if p.group == t {
					p.inGroup.deleted = index
				}
			}
		case state.KindKeyspacePlace:
			t.place(w, index, c.Body)
		case state.KindPlacementRemove:
			t.placementFence = max(t.placementFence, binary.BigEndian.Uint64(c.Body))
			if p := t.placementFor(c.Body[8:]); p != nil {
				p.inGroup.deleted = min(p.inGroup.deleted, index)
			}
		case state.KindKeyspaceFreeze, state.KindKeyspaceSwitch, state.KindImportAbort:
			t.recordMove(g, index, c)
		case state.KindKeyspaceSoftDelete, state.KindKeyspaceUndelete, state.KindPlacementSoftDelete, state.KindKeyspacePurge:
			t.recordSoftDeleteCommand(w, index, c)
		case state.KindAlarm:
			r := &pb.AlarmRequest{}
			if err := proto.Unmarshal(c.Body, r); err != nil {
				w.failf("decode an alarm: %v", err)
			}
			p := t.placements[c.Keyspace]
			if !p.frozen.last() && !p.inGroup.softDeleted.last() {
				p.noSpace = append(p.noSpace, toggle{index, r.Action == pb.AlarmRequest_ACTIVATE})
			}
		}
	}
}

// open records a state.NewFinishImportCommand command.
func (t *groupOracle) open(index uint64, p *placement) {
	l := t.lifetimeOf(p)
	if p.group == t && p.from == nil && l.opened == never && p.compacted > p.keyspace.rev {
		p.keyspace.skipToRev(p.compacted) // Its name belonged to a deleted keyspace.
	}
	l.opened = min(l.opened, index)
}

// compactedBy returns the revision to which a state.NewImportRowsCommand command compacts a keyspace, or 0 if it does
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
func (t *groupOracle) place(w *world, index uint64, body []byte) {
	at, filling := binary.BigEndian.Uint64(body), body[12] != 0
	p := t.placementFor(body[8:])
	if p != nil && at >= t.placementFence && p.inGroup.softDeleted.last() && p.inGroup.deleted == never {
		if p.inGroup.recordUndelete(index) {
			p.leases.restartClocks()
			t.placementFence = at
		}
		return
	}
	if p == nil || at < t.placementFence || p.inGroup.seen != 0 {
		return
	}
	p.inGroup.seen = index
	if !filling {
		p.inGroup.opened = index
	}
}

// placementFor returns the placement whose ID is at the start of a command body, or nil if no member has seen
// it.
func (t *oracle) placementFor(body []byte) *placement {
	return t.placements[state.KeyspaceID(binary.BigEndian.Uint32(body))]
}

// lifetimeOf returns the lifetime that starts when this group applies a command that opens the keyspace.
func (t *groupOracle) lifetimeOf(p *placement) *lifetime {
	if p.group == t {
		return p.inGroup
	}
	return p.inCatalog
}
