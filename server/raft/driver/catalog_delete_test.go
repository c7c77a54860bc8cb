package driver

import (
	"errors"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/engine/memory"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// newDriverWithSecondGroup returns the first group's driver of a member that also has a second group.
func newDriverWithSecondGroup(t *testing.T) *Driver {
	t.Helper()
	d := newDriver(t, memdisk.New(1), 1, 1)
	groups := d.cfg.Groups
	groups.openGroup = func(i state.GroupInfo) (*Driver, error) {
		other, err := newGroupDriver(t, d, i)
		if err == nil {
			other.Start(&noPeers{}, nil)
			t.Cleanup(other.Close)
		}
		return other, err
	}
	d.Start(&noPeers{}, nil)
	t.Cleanup(d.Close)
	for _, c := range []state.Command{
		state.NewRaiseFeatureLevelCommand(state.MaxSupportedFeatureLevel, []uint64{1}), state.NewAddGroupCommand(2),
	} {
		if err := d.proposeAndCheckResult(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	if err := groups.OpenMissingGroups(); err != nil {
		t.Fatal(err)
	}
	return d
}

// newGroupDriver creates the driver of another group on the same member.
func newGroupDriver(t *testing.T, d *Driver, i state.GroupInfo) (*Driver, error) {
	fs := memdisk.New(2)
	engines, e, err := raftgroup.OpenEngines(fs, "/engine", memory.Opener{FS: fs})
	if err != nil {
		return nil, err
	}
	m, err := state.Open(state.Options{Engine: e, Group: i.ID, FirstGroupMachine: d.cfg.Groups.Machine})
	if err != nil {
		return nil, err
	}
	t.Cleanup(func() { _ = m.Close() }) // nothing needs to be persisted, so the error is ignored
	c := d.cfg
	c.GroupID, c.Engines, c.StateMachine, c.WatchHub, c.EventSink = i.ID, engines, m, watch.NewHub(m.KV(), watch.Options{}), nil
	start := state.BootstrapEntry
	err = errors.Join(m.Bootstrap(7, i.InitialMembers), d.cfg.Log.Append([]wal.Write{{
		GroupID: raftgroup.GroupLog(d.cfg.Log, i.ID).ID(), ResetTo: &wal.Position{Index: start.Index, Term: start.Term},
		HardState: &raftpb.HardState{Term: &start.Term, Commit: &start.Index},
	}}))
	if err != nil {
		return nil, err
	}
	return New(c)
}

// A member may apply an undelete before it has propagated the deletion to the keyspace's group. The keyspace
// must survive.
func TestLateDeletionSparesUndeletedKeyspace(t *testing.T) {
	d := newDriverWithSecondGroup(t)
	groups, caller := d.cfg.Groups, auth.Identity{}
	if err := d.proposeAndCheckResult(t.Context(),
		state.NewCreateKeyspaceInGroupCommand(2, "one", state.KeyspaceSettings{}, false)); err != nil {
		t.Fatal(err)
	}
	k, err := groups.catalog.ensureKeyspaceInGroup(t.Context(), d.Machine().KeyspaceByName("one"))
	if err != nil {
		t.Fatal(err)
	}
	id, write := k.ID(), put(t, "k")
	if r, _, err := groups.KeyspaceHandle(k).Propose(t.Context(), write); err != nil || r.Err != nil {
		t.Fatal(err, r.Err)
	}
	if _, err := groups.Catalog().SoftDeleteKeyspace(t.Context(), caller, id); err != nil {
		t.Fatal(err)
	}
	if _, err := groups.Catalog().UndeleteKeyspace(t.Context(), caller, id, "one"); err != nil {
		t.Fatal(err)
	}
	err = groups.catalog.commitStep(t.Context(), groups.DriverByID(2), id, stepSoftDelete, stepRemove)
	if !errors.Is(err, state.ErrKeyspaceNotFound) {
		t.Errorf("got %v", err)
	}
	if k := groups.DriverByID(2).Machine().KeyspaceByID(id); k == nil || k.KV().Rev() != 2 {
		t.Fatal("the keyspace was deleted")
	}
	if err := groups.Catalog().DeleteKeyspace(t.Context(), caller, id); err != nil {
		t.Fatal(err)
	}
	if groups.DriverByID(2).Machine().KeyspaceByID(id) != nil {
		t.Error("it is still there after it was deleted for good")
	}
}

// A soft-deleted keyspace is purged after its retention. A clock that is briefly wrong does not shorten the
// retention.
func TestSoftDeletedKeyspacesExpire(t *testing.T) {
	d := newDriver(t, memdisk.New(1), 1, 1)
	clock := &advanceableClock{}
	d.cfg.Runtime = clock
	d.Start(&noPeers{}, nil)
	defer d.Close()
	raiseToNewestLevel(t, d)
	day := SoftDeleteRetention
	for name, age := range map[string]time.Duration{"dated too early": day, "young": day - 8*time.Hour, "dated too late": -10 * day} {
		name = strings.ReplaceAll(name, " ", "-")
		if err := d.proposeAndCheckResult(t.Context(), state.NewCreateKeyspaceCommand(name, state.KeyspaceSettings{}, false)); err != nil {
			t.Fatal(err)
		}
		if err := d.proposeAndCheckResult(t.Context(),
			state.NewSoftDeleteKeyspaceCommand(d.Machine().KeyspaceByName(name).ID(), 1, clock.Now().Add(-age))); err != nil {
			t.Fatal(err)
		}
	}
	for _, step := range []struct {
		later time.Duration
		left  int
	}{
		{0, 3}, {minSoftDeleteAgeBeforePurge - time.Minute, 3}, {time.Minute, 2}, {time.Hour, 2}, {time.Hour, 1},
		{day - 9*time.Hour, 1}, {time.Hour, 0},
	} {
		clock.ahead.Add(int64(step.later))
		for range 3 {
			if _, err := d.cfg.Groups.Catalog().PurgeSoftDeleted(t.Context(), false); err != nil {
				t.Fatal(err)
			}
		}
		if left := d.cfg.Groups.Catalog().SoftDeletedKeyspaces(); len(left) != step.left {
			t.Errorf("after another %v, left are %v, want %d", step.later, left, step.left)
		}
	}
}

// A deletion with a timestamp a year in the future also expires after the retention, even if other keyspaces
// are deleted every day.
func TestFutureDatedDeletionExpires(t *testing.T) {
	d := newDriver(t, memdisk.New(1), 1, 1)
	clock := &advanceableClock{}
	d.cfg.Runtime = clock
	d.Start(&noPeers{}, nil)
	defer d.Close()
	raiseToNewestLevel(t, d)
	for _, step := range []struct {
		name  string
		ahead time.Duration
	}{{"ahead", 365 * SoftDeleteRetention}, {"young", 0}} {
		if err := d.proposeAndCheckResult(t.Context(),
			state.NewCreateKeyspaceCommand(step.name, state.KeyspaceSettings{}, false)); err != nil {
			t.Fatal(err)
		}
		if err := d.proposeAndCheckResult(t.Context(),
			state.NewSoftDeleteKeyspaceCommand(d.Machine().KeyspaceByName(step.name).ID(), 1, clock.Now().Add(step.ahead))); err != nil {
			t.Fatal(err)
		}
		if ended, err := d.cfg.Groups.Catalog().PurgeSoftDeleted(t.Context(), false); ended || err != nil {
			t.Fatal(ended, err)
		}
		clock.ahead.Add(int64(SoftDeleteRetention / 2))
	}
	ended, err := d.cfg.Groups.Catalog().PurgeSoftDeleted(t.Context(), false)
	if left := d.cfg.Groups.Catalog().SoftDeletedKeyspaces(); !ended || err != nil || len(left) != 1 || left[0].Name != "young" {
		t.Errorf("left are %v, %v", left, err)
	}
}

// The leader may first see a keyspace after it was deleted and undeleted. It must restart lease expiry, which
// the deletion stopped.
func TestLeaseClocksStartAfterAnUndelete(t *testing.T) {
	d := newDriver(t, memdisk.New(1), 1, 1)
	d.Start(&noPeers{}, nil)
	defer d.Close()
	raiseToNewestLevel(t, d)
	runs := func(name string) {
		t.Helper()
		for end := time.Now().Add(30 * time.Second); !d.Machine().KeyspaceByName(name).Leases().IsPrimary(); time.Sleep(time.Millisecond) {
			if time.Now().After(end) {
				t.Fatalf("the clocks of the leases in %s stand still", name)
			}
		}
	}
	for _, name := range []string{"one", "two"} {
		if err := d.proposeAndCheckResult(t.Context(), state.NewCreateKeyspaceCommand(name, state.KeyspaceSettings{}, false)); err != nil {
			t.Fatal(err)
		}
		runs(name)
		d.Machine().KeyspaceByName("one").Leases().Demote() // stop lease expiry, as a deletion does
	}
	// Creating another keyspace makes the leader check the catalog again.
	if err := d.proposeAndCheckResult(t.Context(), state.NewCreateKeyspaceCommand("three", state.KeyspaceSettings{}, false)); err != nil {
		t.Fatal(err)
	}
	runs("three")
	runs("one")
}

// A deletion may be proposed during an import, and be applied after clients have used the keyspace. It must
// then be retried; otherwise their revisions would not be recorded, and the keyspace could not be undeleted.
func TestDeletionRacesWithImport(t *testing.T) {
	d := newDriverWithSecondGroup(t)
	groups, caller := d.cfg.Groups, auth.Identity{}
	defer groups.Catalog().BeginImport("one")()
	k, err := groups.Catalog().CreateKeyspace(t.Context(), caller, state.KeyspaceInfo{Name: "one", Importing: true})
	if err != nil {
		t.Fatal(err)
	}
	late := groups.catalog.newDeleteKeyspaceCommand(k, time.Time{})
	if err := groups.catalog.finishKeyspaceImport(t.Context(), caller, k, 0); err != nil {
		t.Fatal(err)
	}
	if err := d.proposeAndCheckResult(t.Context(), late); !errors.Is(err, state.ErrKeyspaceNotFound) ||
		d.Machine().KeyspaceByName("one") == nil {
		t.Errorf("the late deletion: %v; want that it fails, and that the keyspace stays", err)
	}
}

// Writes are ordered only by the Raft group that stores the keyspace, so a member with an outdated catalog
// can serve them until that group has committed the deletion. Before that, the deletion must not be
// acknowledged.
func TestDeleteFailsUnlessTheGroupCommitsIt(t *testing.T) {
	for name, keptSince := range map[string]time.Time{"permanent": {}, "recoverable": time.Unix(1, 0)} {
		t.Run(name, func(t *testing.T) {
			d := newDriverWithSecondGroup(t)
			groups := d.cfg.Groups
			if err := d.proposeAndCheckResult(t.Context(),
				state.NewCreateKeyspaceInGroupCommand(2, "one", state.KeyspaceSettings{}, false)); err != nil {
				t.Fatal(err)
			}
			k, err := groups.catalog.ensureKeyspaceInGroup(t.Context(), d.Machine().KeyspaceByName("one"))
			if err != nil {
				t.Fatal(err)
			}
			groups.DriverByID(2).raftGroup.Proposals.Stop()
			if _, err := groups.catalog.deleteKeyspace(t.Context(), auth.Identity{}, k.ID(),
				keptSince); !errors.Is(err, raftgroup.ErrStopped) {
				t.Errorf("got %v, want %v", err, raftgroup.ErrStopped)
			}
		})
	}
}
