package state

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/engine/memory"
)

// fillSome gives a keyspace keys with history, a lease with a key, a user and an alarm.
func (m *testMachine) fillSome(id KeyspaceID) {
	m.t.Helper()
	for _, c := range []Command{
		command(m.t, KindPut, put("a", "1")), command(m.t, KindPut, put("a", "2")),
		command(m.t, KindLeaseGrant, &pb.LeaseGrantRequest{ID: 7, TTL: 60}),
		command(m.t, KindPut, &pb.PutRequest{Key: []byte("leased"), Lease: 7}),
		command(m.t, KindUserAdd, &pb.AuthUserAddRequest{Name: "u", HashedPassword: "b25l"}),
		command(m.t, KindAlarm, &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_NOSPACE, MemberID: 10}),
	} {
		c.Keyspace = id
		m.must(c)
	}
}

func (m *testMachine) wantError(c Command, want error) {
	m.t.Helper()
	if r := m.runAll(c).Entries[0].Results[0]; !errors.Is(r.Err, want) {
		m.t.Errorf("got %v, want %v", r.Err, want)
	}
}

var deletedAt = time.UnixMilli(1_000)

// An undeleted keyspace has all its data, also after a restart, and can use another name if its own is taken.
func TestUndeleteKeyspace(t *testing.T) {
	for name, opener := range testEngines() {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			m := openMachineOf(t, opener, dir, Options{Group: FirstGroup})
			m.bootstrap()
			m.must(CreateKeyspace("one", KeyspaceSettings{Watchers: 5}, false))
			k := m.Find("one")
			id := k.ID()
			m.fillSome(id)
			before := clientView(t, k)
			for i, as := range []string{"one", "other"} {
				m.must(SoftDeleteKeyspace(id, k.KV().Rev(), deletedAt))
				if m.Find(k.Info().Name) != nil || m.FindID(id) != nil || m.FindByOrigin(id) != nil || !k.IsDeleted() || m.Deleted(id) {
					t.Error("readers find it, or it cannot come back")
				}
				if at, _ := m.Applied(); m.FindSoftDeleted(id).SoftDeleteIndex() != at {
					t.Errorf("it was retired at %d, want %d", m.FindSoftDeleted(id).SoftDeleteIndex(), at)
				}
				c := command(t, KindPut, put("a", "x"))
				c.Keyspace = id
				m.wantError(c, ErrKeyspaceNotFound)
				m.settle()
				if i == 1 {
					m.must(CreateKeyspace("one", KeyspaceSettings{}, true))
					m.wantError(UndeleteKeyspace(id, "one"), ErrKeyspaceExists)
					if _, err := m.Flush(); err != nil {
						t.Fatal(err)
					}
					if err := m.Close(); err != nil {
						t.Fatal(err)
					}
					m = openMachineOf(t, opener, dir, Options{Group: FirstGroup})
				}
				if all := m.SoftDeleted(); len(all) != 1 || all[0].ID() != id || all[0].Info().DeletedAt != deletedAt.UnixMilli() {
					t.Fatalf("retired: %v", all)
				}
				m.must(UndeleteKeyspace(id, as))
				if k = m.Find(as); k == nil || k.ID() != id || k.IsDeleted() || k.Info().Settings.Watchers != 5 || len(m.SoftDeleted()) != 0 {
					t.Fatalf("it comes back as %+v", k)
				}
				if now := clientView(t, k); now != before {
					t.Errorf("it had\n%s\nand has\n%s", before, now)
				}
			}
			if r := m.runIn(id, KindDeleteRange, &pb.DeleteRangeRequest{Key: []byte("a")}); r.Err != nil {
				t.Errorf("it takes no commands: %v", r.Err)
			}
			if size := m.keyspaceBytes.Load(); size != k.Size().UsedBytes {
				t.Errorf("%d bytes are counted, and it has %d", size, k.Size().UsedBytes)
			}
		})
	}
}

// A purged keyspace cannot be undeleted, and its rows are removed. A purge applies only to the deletion that
// it was issued for.
func TestPurgeSoftDeletedKeyspace(t *testing.T) {
	m := newMachine(t)
	m.must(CreateKeyspace("one", KeyspaceSettings{}, false))
	id := m.Find("one").ID()
	m.fillSome(id)
	leases := m.Find("one").Leases()
	leases.Promote(time.Now(), 0)
	m.must(SoftDeleteKeyspace(id, 4, deletedAt))
	if leases.IsPrimary() {
		t.Error("its leases may expire")
	}
	m.settle()
	if m.keyspaceBytes.Load() == 0 {
		t.Error("its rows do not count")
	}
	m.wantError(AbortImport(id), ErrKeyspaceNotFound) // may arrive late, for a restore that has already ended
	m.wantError(PurgeKeyspace(&KeyspaceInfo{ID: id, DeletedAt: 999}), ErrKeyspaceNotFound)
	m.must(PurgeKeyspace(m.FindSoftDeleted(id).Info()))
	m.wantError(UndeleteKeyspace(id, "one"), ErrKeyspaceNotFound)
	m.settle()
	if n := m.keyspaceBytes.Load(); n != 0 || !m.Deleted(id) || len(m.SoftDeleted()) != 0 {
		t.Errorf("%d bytes are counted, or it is still there", n)
	}
	from := engine.Prefix(id).Key()
	for s := engine.Space(0); s < engine.SpaceCount; s++ {
		if err := m.engine.Scan(s, from, engine.PrefixEnd(from), func(key, _ []byte) (bool, error) {
			t.Errorf("row %x is left", key)
			return true, nil
		}); err != nil {
			t.Error(err)
		}
	}
}

// Clients of a name may have seen revisions of every keyspace that had it, so only the last one may be
// undeleted under it.
func TestUndeleteRejectsReusedName(t *testing.T) {
	dir := t.TempDir()
	m := openMachine(t, memory.Opener{}, dir)
	m.bootstrap()
	m.must(CreateKeyspace("one", KeyspaceSettings{}, false))
	first := m.Find("one").ID()
	m.must(SoftDeleteKeyspace(first, 5, deletedAt))
	m.must(CreateKeyspace("one", KeyspaceSettings{}, true))
	second := m.Find("one").ID()
	m.must(FinishImport(second))
	m.must(SoftDeleteKeyspace(second, 9, deletedAt))
	m.wantError(UndeleteKeyspace(first, "one"), ErrFormerName)
	m.must(UndeleteKeyspace(second, "one"))
	m.must(UndeleteKeyspace(first, "another"))
	m.must(SoftDeleteKeyspace(first, 6, deletedAt))
	m.must(UndeleteKeyspace(first, "third"))
	m.must(SoftDeleteKeyspace(first, 7, deletedAt))
	check := func() {
		t.Helper()
		for name, want := range map[string]int64{"one": 9, "another": 6, "third": 7} {
			if got := m.FormerRev(name); got != want {
				t.Errorf("%s was at revision %d, want %d", name, got, want)
			}
		}
	}
	check()
	if _, err := m.Flush(); err != nil {
		t.Fatal(err)
	}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	m = openMachine(t, memory.Opener{}, dir)
	check()
	m.must(CreateKeyspace("new", KeyspaceSettings{}, false))
	if id := m.Find("new").ID(); id != second+2 {
		t.Errorf("a new keyspace has the ID %d", id)
	}
}

// If one entry undeletes a keyspace and deletes it again, readers never see it.
func TestUndeleteThenDeleteIsNeverVisible(t *testing.T) {
	m := newMachine(t)
	var seen atomic.Bool
	var reader sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	defer reader.Wait()
	defer stop()
	reader.Go(func() {
		for ctx.Err() == nil {
			if slices.ContainsFunc(m.Keyspaces(), func(k *Keyspace) bool { return k.UndeleteIndex() != 0 }) {
				seen.Store(true)
			}
		}
	})
	for round := 0; round < 500 && !seen.Load(); round++ {
		name := fmt.Sprint("k", round)
		m.must(CreateKeyspace(name, KeyspaceSettings{}, false))
		id := m.Find(name).ID()
		m.must(SoftDeleteKeyspace(id, 1, deletedAt))
		for _, r := range m.runAll(UndeleteKeyspace(id, name), DeleteKeyspace(id)).Entries[0].Results {
			if r.Err != nil {
				t.Fatal(r.Err)
			}
		}
	}
	if seen.Load() {
		t.Error("a reader has found it")
	}
}

// A move does not complete after the keyspace was deleted and undeleted.
func TestSoftDeleteAbortsMove(t *testing.T) {
	m := openMachineOf(t, testEngines()["memory"], t.TempDir(), Options{Group: FirstGroup})
	m.bootstrap()
	m.must(AddGroup(2))
	m.must(CreateKeyspace("one", KeyspaceSettings{}, false))
	id := m.Find("one").ID()
	m.must(MoveKeyspace(id, 2))
	target := m.Target(id).ID()
	m.must(FreezeKeyspace(id, target, true))
	m.must(SoftDeleteKeyspace(id, 5, deletedAt))
	m.must(UndeleteKeyspace(id, "one"))
	m.wantError(SwitchKeyspace(target, 0), ErrKeyspaceNotFound)
	if r := m.runIn(id, KindPut, put("a", "x")); r.Err != nil {
		t.Errorf("it takes no puts: %v", r.Err)
	}
}

// In its own Raft group, a keyspace follows the newest state of the first group seen so far.
func TestSoftDeletePlacement(t *testing.T) {
	m := newMachine(t)
	i := &KeyspaceInfo{ID: firstKeyspace, Name: "one"}
	m.must(PlaceKeyspace(5, i))
	m.fillSome(i.ID)
	before := clientView(t, m.Find("one"))
	deleted := *i
	deleted.DeletedAt = 7
	m.must(SoftDeletePlacement(10, &deleted))
	if m.Find("one") != nil || m.FindSoftDeleted(i.ID) == nil {
		t.Error("it is not retired")
	}
	m.wantError(PlaceKeyspace(9, i), ErrStalePlacement)
	i.Name = "other"
	m.must(PlaceKeyspace(11, i))
	m.wantError(SoftDeletePlacement(10, &deleted), ErrStalePlacement)
	if now := clientView(t, m.Find("other")); now != before {
		t.Errorf("it had\n%s\nand has\n%s", before, now)
	}
	m.must(SoftDeletePlacement(12, &deleted))
	m.must(RemovePlacement(13, i.ID))
	m.settle()
	if n := m.keyspaceBytes.Load(); n != 0 || len(m.SoftDeleted()) != 0 {
		t.Errorf("%d bytes are left", n)
	}
}

// If one entry soft-deletes and undeletes a keyspace, the undelete is rejected, however the entries are
// batched.
func TestSoftDeleteAndUndeleteInOneEntry(t *testing.T) {
	m := newMachine(t)
	m.must(CreateKeyspace("one", KeyspaceSettings{}, false))
	id := m.Find("one").ID()
	write := command(t, KindPut, put("a", "x"))
	write.Keyspace = id
	out := m.runAll(write, SoftDeleteKeyspace(id, 2, deletedAt), UndeleteKeyspace(id, "one"))
	if err := out.Entries[0].Results[2].Err; !errors.Is(err, ErrKeyspaceMoving) {
		t.Errorf("got %v", err)
	}
	m.must(UndeleteKeyspace(id, "one"))
	index, term := m.Applied()
	out = m.apply(
		Entry{Index: index + 1, Term: term, Commands: []Command{write, SoftDeleteKeyspace(id, 3, deletedAt)}},
		Entry{Index: index + 2, Term: term, Commands: []Command{UndeleteKeyspace(id, "one"), write}},
	)
	if err := out.Entries[1].Results[1].Err; err != nil {
		t.Error(err)
	}
	if k := m.Find("one"); k == nil || k.KV().Rev() != 4 || m.keyspaceBytes.Load() != k.Size().UsedBytes {
		t.Errorf("a write is lost, or not counted: %+v", k)
	}
}
