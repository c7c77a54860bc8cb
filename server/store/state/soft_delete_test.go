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
	if r := m.runAll(c).EntryResults[0].CommandResults[0]; !errors.Is(r.Err, want) {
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
			m.must(NewCreateKeyspaceCommand("one", KeyspaceSettings{MaxWatchers: 5}, false))
			k := m.KeyspaceByName("one")
			id := k.ID()
			m.fillSome(id)
			before := clientView(t, k)
			for i, as := range []string{"one", "other"} {
				m.must(NewSoftDeleteKeyspaceCommand(id, k.KV().Rev(), deletedAt))
				if m.KeyspaceByName(k.Info().Name) != nil || m.KeyspaceByID(id) != nil ||
					m.KeyspaceByOriginalID(id) != nil || !k.IsDeleted() || m.IsPermanentlyDeleted(id) {
					t.Error("readers find it, or it cannot come back")
				}
				if at, _ := m.AppliedIndexAndTerm(); m.SoftDeletedKeyspaceByID(id).SoftDeleteIndex() != at {
					t.Errorf("it was retired at %d, want %d", m.SoftDeletedKeyspaceByID(id).SoftDeleteIndex(), at)
				}
				c := command(t, KindPut, put("a", "x"))
				c.Keyspace = id
				m.wantError(c, ErrKeyspaceNotFound)
				m.settle()
				if i == 1 {
					m.must(NewCreateKeyspaceCommand("one", KeyspaceSettings{}, true))
					m.wantError(NewUndeleteKeyspaceCommand(id, "one"), ErrKeyspaceExists)
					if _, err := m.Flush(); err != nil {
						t.Fatal(err)
					}
					if err := m.Close(); err != nil {
						t.Fatal(err)
					}
					m = openMachineOf(t, opener, dir, Options{Group: FirstGroup})
				}
				if all := m.SoftDeletedKeyspaces(); len(all) != 1 || all[0].ID() != id ||
					all[0].Info().DeletedAtUnixMillis != deletedAt.UnixMilli() {
					t.Fatalf("retired: %v", all)
				}
				m.must(NewUndeleteKeyspaceCommand(id, as))
				if k = m.KeyspaceByName(as); k == nil || k.ID() != id || k.IsDeleted() ||
					k.Info().Settings.MaxWatchers != 5 || len(m.SoftDeletedKeyspaces()) != 0 {
					t.Fatalf("it comes back as %+v", k)
				}
				if now := clientView(t, k); now != before {
					t.Errorf("it had\n%s\nand has\n%s", before, now)
				}
			}
			if r := m.runIn(id, KindDeleteRange, &pb.DeleteRangeRequest{Key: []byte("a")}); r.Err != nil {
				t.Errorf("it takes no commands: %v", r.Err)
			}
			if size := m.nonDefaultKeyspaceBytes.Load(); size != k.Size().UsedBytes {
				t.Errorf("%d bytes are counted, and it has %d", size, k.Size().UsedBytes)
			}
		})
	}
}

// A purged keyspace cannot be undeleted, and its rows are removed. A purge applies only to the deletion that
// it was issued for.
func TestPurgeSoftDeletedKeyspace(t *testing.T) {
	m := newMachine(t)
	m.must(NewCreateKeyspaceCommand("one", KeyspaceSettings{}, false))
	id := m.KeyspaceByName("one").ID()
	m.fillSome(id)
	leases := m.KeyspaceByName("one").Leases()
	leases.Promote(time.Now(), 0)
	m.must(NewSoftDeleteKeyspaceCommand(id, 4, deletedAt))
	if leases.IsPrimary() {
		t.Error("its leases may expire")
	}
	m.settle()
	if m.nonDefaultKeyspaceBytes.Load() == 0 {
		t.Error("its rows do not count")
	}
	m.wantError(NewAbortImportCommand(id), ErrKeyspaceNotFound) // may arrive late, for a restore that has already ended
	m.wantError(NewPurgeKeyspaceCommand(&KeyspaceInfo{ID: id, DeletedAtUnixMillis: 999}), ErrKeyspaceNotFound)
	m.must(NewPurgeKeyspaceCommand(m.SoftDeletedKeyspaceByID(id).Info()))
	m.wantError(NewUndeleteKeyspaceCommand(id, "one"), ErrKeyspaceNotFound)
	m.settle()
	if n := m.nonDefaultKeyspaceBytes.Load(); n != 0 || !m.IsPermanentlyDeleted(id) || len(m.SoftDeletedKeyspaces()) != 0 {
		t.Errorf("%d bytes are counted, or it is still there", n)
	}
	from := engine.KeyPrefix(id).NewKey()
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
	m.must(NewCreateKeyspaceCommand("one", KeyspaceSettings{}, false))
	first := m.KeyspaceByName("one").ID()
	m.must(NewSoftDeleteKeyspaceCommand(first, 5, deletedAt))
	m.must(NewCreateKeyspaceCommand("one", KeyspaceSettings{}, true))
	second := m.KeyspaceByName("one").ID()
	m.must(NewFinishImportCommand(second))
	m.must(NewSoftDeleteKeyspaceCommand(second, 9, deletedAt))
	m.wantError(NewUndeleteKeyspaceCommand(first, "one"), ErrNameUsedByDeletedKeyspace)
	m.must(NewUndeleteKeyspaceCommand(second, "one"))
	m.must(NewUndeleteKeyspaceCommand(first, "another"))
	m.must(NewSoftDeleteKeyspaceCommand(first, 6, deletedAt))
	m.must(NewUndeleteKeyspaceCommand(first, "third"))
	m.must(NewSoftDeleteKeyspaceCommand(first, 7, deletedAt))
	check := func() {
		t.Helper()
		for name, want := range map[string]int64{"one": 9, "another": 6, "third": 7} {
			if got := m.LastRevOfDeletedKeyspace(name); got != want {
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
	m.must(NewCreateKeyspaceCommand("new", KeyspaceSettings{}, false))
	if id := m.KeyspaceByName("new").ID(); id != second+2 {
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
		m.must(NewCreateKeyspaceCommand(name, KeyspaceSettings{}, false))
		id := m.KeyspaceByName(name).ID()
		m.must(NewSoftDeleteKeyspaceCommand(id, 1, deletedAt))
		for _, r := range m.runAll(NewUndeleteKeyspaceCommand(id, name), NewDeleteKeyspaceCommand(id)).EntryResults[0].CommandResults {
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
	m.must(NewAddGroupCommand(2))
	m.must(NewCreateKeyspaceCommand("one", KeyspaceSettings{}, false))
	id := m.KeyspaceByName("one").ID()
	m.must(NewMoveKeyspaceCommand(id, 2))
	target := m.ReplacementKeyspace(id).ID()
	m.must(NewFreezeKeyspaceCommand(id, target, true))
	m.must(NewSoftDeleteKeyspaceCommand(id, 5, deletedAt))
	m.must(NewUndeleteKeyspaceCommand(id, "one"))
	m.wantError(NewSwitchKeyspaceCommand(target, 0), ErrKeyspaceNotFound)
	if r := m.runIn(id, KindPut, put("a", "x")); r.Err != nil {
		t.Errorf("it takes no puts: %v", r.Err)
	}
}

// In the Raft group that stores it, a keyspace is soft-deleted or undeleted according to the newest catalog
// state that the group has seen.
func TestSoftDeletePlacement(t *testing.T) {
	m := newMachine(t)
	i := &KeyspaceInfo{ID: firstKeyspace, Name: "one"}
	m.must(NewPlaceKeyspaceCommand(5, i))
	m.fillSome(i.ID)
	before := clientView(t, m.KeyspaceByName("one"))
	deleted := *i
	deleted.DeletedAtUnixMillis = 7
	m.must(NewSoftDeletePlacementCommand(10, &deleted))
	if m.KeyspaceByName("one") != nil || m.SoftDeletedKeyspaceByID(i.ID) == nil {
		t.Error("it is not retired")
	}
	m.wantError(NewPlaceKeyspaceCommand(9, i), ErrStalePlacement)
	i.Name = "other"
	m.must(NewPlaceKeyspaceCommand(11, i))
	m.wantError(NewSoftDeletePlacementCommand(10, &deleted), ErrStalePlacement)
	if now := clientView(t, m.KeyspaceByName("other")); now != before {
		t.Errorf("it had\n%s\nand has\n%s", before, now)
	}
	m.must(NewSoftDeletePlacementCommand(12, &deleted))
	m.must(NewRemovePlacementCommand(13, i.ID))
	m.settle()
	if n := m.nonDefaultKeyspaceBytes.Load(); n != 0 || len(m.SoftDeletedKeyspaces()) != 0 {
		t.Errorf("%d bytes are left", n)
	}
}

// If one entry soft-deletes and undeletes a keyspace, the undelete is rejected, however the entries are
// batched.
func TestSoftDeleteAndUndeleteInOneEntry(t *testing.T) {
	m := newMachine(t)
	m.must(NewCreateKeyspaceCommand("one", KeyspaceSettings{}, false))
	id := m.KeyspaceByName("one").ID()
	write := command(t, KindPut, put("a", "x"))
	write.Keyspace = id
	out := m.runAll(write, NewSoftDeleteKeyspaceCommand(id, 2, deletedAt), NewUndeleteKeyspaceCommand(id, "one"))
	if err := out.EntryResults[0].CommandResults[2].Err; !errors.Is(err, ErrKeyspaceMoving) {
		t.Errorf("got %v", err)
	}
	m.must(NewUndeleteKeyspaceCommand(id, "one"))
	index, term := m.AppliedIndexAndTerm()
	out = m.apply(
		Entry{Index: index + 1, Term: term, Commands: []Command{write, NewSoftDeleteKeyspaceCommand(id, 3, deletedAt)}},
		Entry{Index: index + 2, Term: term, Commands: []Command{NewUndeleteKeyspaceCommand(id, "one"), write}},
	)
	if err := out.EntryResults[1].CommandResults[1].Err; err != nil {
		t.Error(err)
	}
	if k := m.KeyspaceByName("one"); k == nil || k.KV().Rev() != 4 || m.nonDefaultKeyspaceBytes.Load() != k.Size().UsedBytes {
		t.Errorf("a write is lost, or not counted: %+v", k)
	}
}
