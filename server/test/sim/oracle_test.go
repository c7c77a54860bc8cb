package sim

import (
	"fmt"
	"hash/fnv"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/state"
)

// oracle records what the members have applied and published. The first member to reach an index or a
// revision defines it, and all other members are compared with that.
type oracle struct {
	// groups has the per-group records, in order of group ID.
	groups []*groupOracle
	// defaultKeyspace is the default keyspace, and lastDeleted is the most recently deleted one. keyspaces
	// has every keyspace that has ever existed. current has the keyspaces at the newest index, except the
	// default one.
	defaultKeyspace, lastDeleted *keyspace
	keyspaces                    map[state.KeyspaceID]*keyspace
	current                      []*keyspace
	// byName maps each name to the newest keyspace that has or had it.
	byName map[string]*keyspace
	// placements has the placements of all keyspaces.
	placements map[state.KeyspaceID]*placement
	// leaving has the members that are marked for removal.
	leaving []uint64
	// values maps every value that was put to the logical time at which it was first applied.
	values map[string]int64
}

// groupOracle records what the members have applied in one group.
type groupOracle struct {
	*oracle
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
	// placementFence is state.Machine.MinPlacementIndex after the newest entry.
	placementFence uint64

	// placementLeases has the leases that existed before the entries being applied. leasesWithDeletes has the
	// leases whose keys these entries delete.
	leasesBefore      []placementLeases
	leasesWithDeletes []placementLease
	// syncedOn lists the members whose WALs have made an entry durable.
	syncedOn map[wal.Position][]uint64
}

type placementLeases struct {
	in  *placement
	ids []lease.ID
}

type placementLease struct {
	in *placement
	id lease.ID
}

// proposal identifies what a member proposed (invariant 6).
type proposal struct {
	origin state.ProposerID
	seq    uint64
}

// entryID identifies an entry's content.
type entryID struct {
	term   uint64
	kind   raftpb.EntryType
	digest uint64
}

func (t *oracle) init() {
	*t = oracle{values: map[string]int64{}, byName: map[string]*keyspace{}}
	t.defaultKeyspace = newKeyspace(t.group(firstGroup), state.DefaultKeyspace, "default")
	t.keyspaces = map[state.KeyspaceID]*keyspace{t.defaultKeyspace.id: t.defaultKeyspace}
	t.placements = map[state.KeyspaceID]*placement{t.defaultKeyspace.id: t.defaultKeyspace.placement}
}

// group returns the oracle of a group, creating it if necessary.
func (t *oracle) group(id state.GroupID) *groupOracle {
	for next := firstGroup + state.GroupID(len(t.groups)); next <= id; next++ {
		t.groups = append(t.groups, &groupOracle{
			oracle: t, id: next, entries: map[uint64]entryID{}, digests: map[uint64]uint64{},
			proposals: map[proposal]uint64{}, leaders: map[uint64]uint64{},
		})
	}
	return t.groups[id-firstGroup]
}

func (t *groupOracle) isFirst() bool { return t.id == firstGroup }

// recordLeader checks that a term has only one leader.
func (t *groupOracle) recordLeader(w *world, term, id uint64) {
	was, ok := t.leaders[term]
	if ok && was != id {
		w.failf("members %s and %d both lead in term %d", memberLabel(was, t.id), id, term)
	}
	if !ok {
		t.leaders[term] = id
		w.stats[leadersCount]++
		w.tracef("%s leads in term %d", memberLabel(id, t.id), term)
	}
}

// beforeApply checks that all members apply the same entries.
func (t *groupOracle) beforeApply(g *groupDriver, a *raftgroup.ApplyBatch) {
	w := g.r.w
	for _, e := range a.Entries {
		h := fnv.New64a()
		_, _ = h.Write(e.GetData()) // Writing to a hash never fails.
		id := entryID{e.GetTerm(), e.GetType(), h.Sum64()}
		was, ok := t.entries[e.GetIndex()]
		if ok && was != id {
			w.failf("member %s applies another entry at index %d: %+v, not %+v", g, e.GetIndex(), id, was)
		}
		g.checkDurableBeforeApply(e)
		t.entries[e.GetIndex()] = id
		if e.GetType() != raftpb.EntryNormal || len(e.GetData()) == 0 {
			continue
		}
		t.checkUniqueProposal(g, e)
		if !ok {
			t.recordLifecycle(g, e.GetIndex(), e.GetData())
		}
	}
	t.leasesBefore, t.leasesWithDeletes = t.leasesBefore[:0], nil
	for p, s := range t.usableOn(g.machine()) {
		t.leasesBefore = append(t.leasesBefore, placementLeases{p, s.Leases().ListIDs()})
	}
}

// checkUniqueProposal checks that no proposal ID is used twice.
func (t *groupOracle) checkUniqueProposal(g *groupDriver, e *raftpb.Entry) {
	origin, seq, ok := state.PeekProposerID(e.GetData())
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
func (t *groupOracle) afterApply(g *groupDriver, terms []uint64, done raftgroup.ApplyResult) {
	m, w := g.machine(), g.r.w
	g.durable.appliedIndex = max(g.durable.appliedIndex, done.AppliedIndex)
	if done.AppliedIndex > t.index {
		if !slices.Equal(t.conf.Voters, m.ConfState().Voters) {
			t.votersSince = done.AppliedIndex
		}
		t.index, t.conf = done.AppliedIndex, m.ConfState()
		t.syncKeyspaces(w, m)
		if t.isFirst() {
			t.leaving = m.LeavingMemberIDs()
		}
		t.checkMembers(w, m)
	}
	for _, before := range t.leasesBefore {
		s := before.in.keyspaceOn(m)
		for _, id := range before.ids {
			if s == nil {
				break // The keyspace was deleted.
			}
			if _, ok := s.Leases().Lookup(id); !ok {
				w.checkLeaseEnded(g, before.in, id, terms)
			}
		}
	}
	for _, d := range t.leasesWithDeletes {
		s := d.in.keyspaceOn(m)
		if s == nil {
			continue
		}
		if _, ok := s.Leases().Lookup(d.id); ok {
			w.failf("member %s deletes a key of lease %x%s, which goes on", g, d.id, d.in.keyspace)
		}
	}
	if done.AppliedIndex%4 == 0 {
		t.compare(g, done.AppliedIndex)
		w.checkAttached(g)
	}
}

func (t *groupOracle) afterSnapshotInstall(g *groupDriver, index uint64) {
	t.compare(g, index)
	g.r.w.checkAttached(g)
}

// compare checks that members have the same state at the same applied index: the membership, and each
// keyspace's keys, history, leases and alarms.
func (t *groupOracle) compare(g *groupDriver, index uint64) {
	m, w := g.machine(), g.r.w
	h := fnv.New64a()
	fmt.Fprint(h, m.ConfState(), m.ClusterID())
	if t.isFirst() {
		fmt.Fprint(h, m.Members(), m.LeavingMemberIDs(), m.AdditionalGroups())
	}
	for _, s := range slices.Concat([]*state.Keyspace{m.Keyspace}, m.Keyspaces(), m.SoftDeletedKeyspaces()) {
		fmt.Fprint(h, *s.Info())
		if !s.IsServable() {
			continue
		}
		hash, _, _, err := s.KV().HashKV(0)
		if err != nil {
			w.failf("member %s: hash of the keys: %v", g, err)
		}
		fmt.Fprint(h, hash, s.KV().Rev(), s.KV().CompactRev(), s.Leases().ListIDs(), s.Alarms())
	}
	digest := h.Sum64()
	if was, ok := t.digests[index]; ok && was != digest {
		w.failf("member %s has another state at index %d: digest %x, not %x", g, index, digest, was)
	}
	t.digests[index] = digest
}
