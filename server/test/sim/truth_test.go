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

// truth has what the members have applied and published. The first member to reach an
// index or a revision sets it, and all others are compared with it.
type truth struct {
	// groups has what belongs to one group each, the first one first.
	groups []*groupTruth
	// first is the default keyspace. keyspaces has all keyspaces that ever existed. current
	// has the keyspaces at the newest index, except the default one. gone is one that was
	// deleted.
	first, gone *keyspace
	keyspaces   map[state.KeyspaceID]*keyspace
	current     []*keyspace
	// named has the newest keyspace that has or had a name.
	named map[string]*keyspace
	// places are the places of all keyspaces.
	places map[state.KeyspaceID]*place
	// leaving are the members that are to be removed.
	leaving []uint64
	// values has all values ever put, and when each was first applied.
	values map[string]int64
}

// groupTruth has what the members have applied of a group.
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
	// index is the highest applied one, conf the membership after it. ackedIndex is the
	// highest one at which a client's write was acknowledged.
	index, ackedIndex uint64
	conf              state.ConfState
	// votersSince is the index from which on the group has its present voters.
	votersSince uint64
	// displacedAt is state.Machine.DisplacedAt after the newest entry.
	displacedAt uint64

	// before has the leases as they were before the entries that are being applied.
	// leasesGone has the leases whose keys these entries delete.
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

// group returns the truth of a group.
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

// leads checks that a term has only one leader.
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

// applying asserts that all members apply the same entries.
func (t *groupTruth) applying(g *groupHost, a *replica.Apply) {
	w := g.r.w
	for _, e := range a.Entries {
		h := fnv.New64a()
		_, _ = h.Write(e.GetData()) // a hash does not fail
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

// once asserts that no identity of a proposal is used twice.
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

// applied checks what has to hold after each apply.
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
				break // the keyspace was deleted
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

// compare checks that members have the same state at the same applied index: members, and
// the keyspaces with their keys and history, leases and alarms.
func (t *groupTruth) compare(g *groupHost, index uint64) {
	m, w := g.machine(), g.r.w
	h := fnv.New64a()
	fmt.Fprint(h, m.ConfState(), m.ClusterID())
	if t.isFirst() {
		fmt.Fprint(h, m.Members(), m.Leaving(), m.Groups())
	}
	for _, s := range slices.Concat([]*state.Keyspace{m.Keyspace}, m.Keyspaces(), m.Retired()) {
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
