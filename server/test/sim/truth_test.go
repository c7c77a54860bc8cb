package sim

import (
	"fmt"
	"hash/fnv"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/state"
)

// oracle records what the members have applied and published. The first member to reach an index or a
// revision defines it, and all other members are compared with that.
type truth struct {
	// groups has the per-group records, in order of group ID.
	groups []*groupTruth
	// defaultKeyspace is the default keyspace, and findSoftDeleted is the most recently deleted one. keyspaces
	// has every keyspace that has ever existed. current has the keyspaces at the newest index, except the
	// default one.
	first, gone *keyspace
	keyspaces   map[state.KeyspaceID]*keyspace
	current     []*keyspace
	// byName maps each name to the newest keyspace that has or had it.
	named map[string]*keyspace
	// placements has the placements of all keyspaces.
	places map[state.KeyspaceID]*place
	// leaving has the members that are marked for removal.
	leaving []uint64
	// values maps every value that was put to the logical time at which it was first applied.
	values map[string]int64
}

// groupOracle records what the members have applied in one group.
type groupTruth struct {
	*truth
	id state.GroupID
	// entries are the applied entries by index.
	entries map[uint64]entryID
	// digests are the digests of the state, by applied index.
	digests map[uint64]uint64
	// proposals has the index at which each proposal was applied.
	proposals map[proposal]uint64
	// leaders has the leaders by term.
	leaders map[uint64]uint64
	// index is the highest applied index, and conf is the membership at that index. ackedIndex is the highest
	// index of an acknowledged client write.
	index, ackedIndex uint64
	conf              state.ConfState
	// votersSince is the index since which the group has had its current voters.
	votersSince uint64
	// placementFence is state.Machine.PlacementFence after the newest entry.
	displacedAt uint64

	// leasesBefore has the leases that existed before the entries being applied. leasesWithDeletes has the
	// leases whose keys these entries delete.
	before     []leasesBefore
	leasesGone []goneLease
}

type leasesBefore struct {
	in  *place
	ids []lease.ID
}

type goneLease struct {
	in *place
	id lease.ID
}

// proposal identifies what a member proposed (invariant 6).
type proposal struct {
	origin state.Origin
	seq    uint64
}

// entryID identifies an entry's content.
type entryID struct {
	term   uint64
	kind   raftpb.EntryType
	digest uint64
}

func (t *truth) init() {
	*t = truth{values: map[string]int64{}, named: map[string]*keyspace{}}
	t.first = newKeyspace(t.group(firstGroup), state.DefaultKeyspace, "default")
	t.keyspaces = map[state.KeyspaceID]*keyspace{t.first.id: t.first}
	t.places = map[state.KeyspaceID]*place{t.first.id: t.first.place}
}

// group returns the oracle of a group, creating it if necessary.
func (t *truth) group(id state.GroupID) *groupTruth {
	for next := firstGroup + state.GroupID(len(t.groups)); next <= id; next++ {
		t.groups = append(t.groups, &groupTruth{
			truth: t, id: next, entries: map[uint64]entryID{}, digests: map[uint64]uint64{},
			proposals: map[proposal]uint64{}, leaders: map[uint64]uint64{},
		})
	}
	return t.groups[id-firstGroup]
}

func (t *groupTruth) isFirst() bool { return t.id == firstGroup }

// recordLeader checks that a term has only one leader.
func (t *groupTruth) leads(w *world, term, id uint64) {
	was, ok := t.leaders[term]
	if ok && was != id {
		w.failf("members %s and %d both lead in term %d", nameIn(was, t.id), id, term)
	}
	if !ok {
		t.leaders[term] = id
		w.stats[leadersCount]++
		w.tracef("%s leads in term %d", nameIn(id, t.id), term)
	}
}

// beforeApply checks that all members apply the same entries.
func (t *groupTruth) applying(g *groupHost, a *replica.Apply) {
	w := g.r.w
	for _, e := range a.Entries {
		h := fnv.New64a()
		_, _ = h.Write(e.GetData()) // Writing to a hash never fails.
		id := entryID{e.GetTerm(), e.GetType(), h.Sum64()}
		was, ok := t.entries[e.GetIndex()]
		if ok && was != id {
			w.failf("member %s applies another entry at index %d: %+v, not %+v", g, e.GetIndex(), id, was)
		}
		t.entries[e.GetIndex()] = id
		if e.GetType() != raftpb.EntryNormal || len(e.GetData()) == 0 {
			continue
		}
		t.once(g, e)
		if !ok {
			t.noteLife(g, e.GetIndex(), e.GetData())
		}
	}
	t.before, t.leasesGone = t.before[:0], nil
	for p, s := range t.on(g.machine()) {
		t.before = append(t.before, leasesBefore{p, s.Leases().List()})
	}
}

// checkUniqueProposal checks that no proposal ID is used twice.
func (t *groupTruth) once(g *groupHost, e *raftpb.Entry) {
	origin, seq, ok := state.PeekOrigin(e.GetData())
	if !ok {
		g.r.w.failf("member %s applies index %d, which nobody proposed", g, e.GetIndex())
	}
	p := proposal{origin, seq}
	if at, ok := t.proposals[p]; ok && at != e.GetIndex() {
		g.r.w.failf("the proposal %+v is in the log at index %d and at %d", p, at, e.GetIndex())
	}
	t.proposals[p] = e.GetIndex()
}

// afterApply checks the invariants that must hold after each apply.
func (t *groupTruth) applied(g *groupHost, terms []uint64, done replica.Applied) {
	m, w := g.machine(), g.r.w
	g.durable.appliedIndex = max(g.durable.appliedIndex, done.Index)
	if done.Index > t.index {
		if !slices.Equal(t.conf.Voters, m.ConfState().Voters) {
			t.votersSince = done.Index
		}
		t.index, t.conf = done.Index, m.ConfState()
		t.list(w, m)
		if t.isFirst() {
			t.leaving = m.Leaving()
		}
		t.checkMembers(w, m)
	}
	for _, before := range t.before {
		s := before.in.of(m)
		for _, id := range before.ids {
			if s == nil {
				break // The keyspace was deleted.
			}
			if _, ok := s.Leases().Lookup(id); !ok {
				w.leaseEnded(g, before.in, id, terms)
			}
		}
	}
	for _, d := range t.leasesGone {
		s := d.in.of(m)
		if s == nil {
			continue
		}
		if _, ok := s.Leases().Lookup(d.id); ok {
			w.failf("member %s deletes a key of lease %x%s, which goes on", g, d.id, d.in.in)
		}
	}
	if done.Index%4 == 0 {
		t.compare(g, done.Index)
		w.checkAttached(g)
	}
}

func (t *groupTruth) installed(g *groupHost, index uint64) {
	t.compare(g, index)
	g.r.w.checkAttached(g)
}

// compare checks that members have the same state at the same applied index: the membership, and each
// keyspace's keys, history, leases and alarms.
func (t *groupTruth) compare(g *groupHost, index uint64) {
	m, w := g.machine(), g.r.w
	h := fnv.New64a()
	fmt.Fprint(h, m.ConfState(), m.ClusterID())
	if t.isFirst() {
		fmt.Fprint(h, m.Members(), m.Leaving(), m.Groups())
	}
	for _, s := range slices.Concat([]*state.Keyspace{m.Keyspace}, m.Keyspaces(), m.SoftDeleted()) {
		fmt.Fprint(h, *s.Info())
		if !s.Ready() {
			continue
		}
		hash, _, _, err := s.KV().HashKV(0)
		if err != nil {
			w.failf("member %s: hash of the keys: %v", g, err)
		}
		fmt.Fprint(h, hash, s.KV().Rev(), s.KV().CompactRev(), s.Leases().List(), s.Alarms())
	}
	digest := h.Sum64()
	if was, ok := t.digests[index]; ok && was != digest {
		w.failf("member %s has another state at index %d: digest %x, not %x", g, index, digest, was)
	}
	t.digests[index] = digest
}
