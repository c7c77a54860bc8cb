package state

import (
	"testing"
)

func (a *survivor) removeOtherMembers() {
	a.t.Helper()
	a.forceNewCluster()
	for _, m := range append([]*testMachine{a.testMachine}, a.others...) {
		if _, err := m.RemoveOtherMembers(10); err != nil {
			a.t.Fatal(err)
		}
	}
}

func TestRemovingVotersBumpsEveryKeyspaceOnceExceptReplicas(t *testing.T) {
	t.Parallel()
	a := newSurvivor(t)
	in := a.others[0]
	live, deleted, frozen := a.make("live", in, false), a.make("deleted", in, false), a.make("frozen", in, false)
	fenced, replica := a.make("fenced", in, false), a.make("replica", in, false)
	a.must(NewSoftDeleteKeyspaceCommand(deleted, 2, deletedAt))
	in.must(NewSoftDeletePlacementCommand(1, a.SoftDeletedKeyspaceByID(deleted).Info()))
	in.must(NewFreezeKeyspaceCommand(frozen, 999, true))
	for id, r := range map[KeyspaceID]*Replication{
		fenced: {Fences: []uint64{7}}, replica: {Phase: PhaseFollowing, Source: &ReplicaSource{}},
	} {
		c := NewSetReplicationCommand(r, 0)
		c.Keyspace = id
		in.must(c)
	}
	a.must(NewCreateKeyspaceCommand("local", KeyspaceSettings{}, false))
	a.must(NewCreateKeyspaceInGroupCommand(in.group, "unplaced", KeyspaceSettings{}, false))
	a.mustPut(DefaultKeyspace)
	for range 3 {
		in.mustPut(live)
	}
	for range 2 {
		a.removeOtherMembers()
		for name, c := range map[string]struct {
			k   *Keyspace
			rev int64
		}{
			"default": {a.Keyspace, 2}, "live": {in.KeyspaceByID(live), 5}, "frozen": {in.KeyspaceByID(frozen), 2},
			"deleted": {in.SoftDeletedKeyspaceByID(deleted), 2}, "fenced": {in.KeyspaceByID(fenced), 2},
			// These two are bumped twice, to reach the default keyspace's revision.
			"local":    {a.KeyspaceByName("local"), 1 + ForcedClusterRevisionBump},
			"unplaced": {in.KeyspaceByName("unplaced"), 1 + ForcedClusterRevisionBump},
		} {
			if kv, want := c.k.KV(), c.rev+ForcedClusterRevisionBump; kv.Rev() != want || kv.CompactRev() != want {
				t.Errorf("%s is at revision %d and compacted to %d, want %d", name, kv.Rev(), kv.CompactRev(), want)
			}
			bumps, err := c.k.KV().RevisionBumps()
			if len(bumps) != 1 || bumps[0].FromRev != c.rev%ForcedClusterRevisionBump || bumps[0].ToRev != c.k.KV().Rev() {
				t.Errorf("%s has recorded the bumps %v, %v", name, bumps, err)
			}
		}
		if rev := in.KeyspaceByID(replica).KV().Rev(); rev != 2 {
			t.Errorf("the replica is at revision %d, which its source does not have", rev)
		}
		if rev := a.PreRestoreMaxRev(); rev != a.KV().Rev() {
			t.Errorf("new keyspaces start after revision %d", rev)
		}
	}
}

func TestRevisionsLostInBump(t *testing.T) {
	const bump = ForcedClusterRevisionBump
	for _, c := range []struct{ rev, compactRev, want int64 }{
		{100, -1, 0}, {100, 50, 0}, {100, 5_000_000, 0}, {100 + bump, 50, 0},
		{100, 100 + bump, 0}, {100, 150 + bump, 0},
		{100, 97 + bump, 3}, {100, 99 + 2*bump, 1}, {100 + bump, 97 + 2*bump, 3},
	} {
		if got := RevisionsLostInBump(c.rev, c.compactRev); got != c.want {
			t.Errorf("revision %d, compacted to %d: got %d, want %d", c.rev, c.compactRev, got, c.want)
		}
	}
}

func TestRemovingOnlyLearnersKeepsTheHistory(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	m.change(MemberChange{Kind: RemoveMember, Member: Member{ID: 20}})
	m.change(MemberChange{Kind: RemoveMember, Member: Member{ID: 30}})
	m.change(MemberChange{Kind: AddLearner, Member: Member{ID: 40, PeerURLs: []string{"http://learner:2380"}}})
	if bumped, err := m.RemoveOtherMembers(10); bumped || err != nil || m.KV().Rev() != 1 || len(m.Members()) != 1 {
		t.Errorf("bumped %t, revision %d, members %v, %v", bumped, m.KV().Rev(), m.Members(), err)
	}
}

// After a crash, the target of an aborted move may have been bumped above its source, which has the newer writes.
func TestPartialBumpDoesNotCompleteAnAbortedMove(t *testing.T) {
	t.Parallel()
	a := newSurvivor(t)
	from, to := a.others[1], a.others[0]
	source := a.make("moved", from, false)
	m := &mover{t: t, home: a.testMachine, from: from, to: to, source: source, partBytes: 300}
	m.begin(to.group)
	m.copyAll()
	from.must(NewFreezeKeyspaceCommand(source, m.target, false))
	from.mustPut(source)
	a.forceNewCluster()
	for _, g := range []*testMachine{a.testMachine, to} {
		if _, err := g.RemoveOtherMembers(10); err != nil {
			t.Fatal(err)
		}
	}
	a.removeOtherMembers()
	if k := a.KeyspaceByName("moved"); k == nil || k.id != source {
		t.Errorf("the catalog has %+v, want the ID %d", k.Info(), source)
	}
}
