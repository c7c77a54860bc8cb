package state

import (
	"errors"
	"reflect"
	"testing"

	"metastore.io/metastore/server/store/engine"
)

// A new Raft group starts with the members that are not leaving, also after a restart.
func TestAddGroup(t *testing.T) {
	for name, opener := range testEngines() {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			m := openMachineOf(t, opener, dir, Options{Group: FirstGroup})
			m.bootstrap()
			m.change(MemberChange{Kind: AddLearner, Member: Member{ID: 25, PeerURLs: []string{"http://25"}}})
			m.must(NewMemberLeaveCommand(30))
			if r := m.runAll(NewAddGroupCommand(3)).EntryResults[0].CommandResults[0]; !errors.Is(r.Err, ErrGroupExists) {
				t.Errorf("group 3 comes before group 2: %v", r.Err)
			}
			m.must(NewAddGroupCommand(2))
			m.must(NewAddGroupCommand(3))
			m.must(NewCreateKeyspaceInGroupCommand(2, "there", KeyspaceSettings{QuotaBytes: 5}, true))
			if r := m.runAll(NewCreateKeyspaceInGroupCommand(4, "nowhere", KeyspaceSettings{}, false)).
				EntryResults[0].CommandResults[0]; !errors.Is(r.Err, ErrGroupNotFound) {
				t.Errorf("a keyspace in a group that is missing: %v", r.Err)
			}
			check := func(m *testMachine) {
				t.Helper()
				var first []Member
				for _, v := range m.Members() {
					if v.ID != 30 {
						first = append(first, Member{ID: v.ID, Learner: v.Learner})
					}
				}
				if want := []GroupInfo{{2, first}, {3, first}}; !reflect.DeepEqual(m.AdditionalGroups(), want) {
					t.Errorf("got the groups %+v, want %+v", m.AdditionalGroups(), want)
				}
				if l := m.LeavingMemberIDs(); !reflect.DeepEqual(l, []uint64{30}) {
					t.Errorf("leaving: %x", l)
				}
				k := m.KeyspaceByName("there")
				if i := k.Info(); i.Group != 2 || !i.Importing || i.Settings.QuotaBytes != 5 || k.IsServable() {
					t.Errorf("the keyspace is %+v", i)
				}
				if r := m.runIn(k.ID(), KindPut, put("a", "b")); !errors.Is(r.Err, ErrKeyspaceNotFound) {
					t.Errorf("a put to a keyspace of another group: %v", r.Err)
				}
			}
			check(m)
			if _, err := m.Flush(); err != nil {
				t.Fatal(err)
			}
			if err := m.Close(); err != nil {
				t.Fatal(err)
			}
			m = openMachineOf(t, opener, dir, Options{Group: FirstGroup})
			check(m)
			m.must(NewFinishImportCommand(m.KeyspaceByName("there").ID()))
			if m.KeyspaceByName("there").Info().Importing {
				t.Error("it is still being filled")
			}
			if r := m.change(MemberChange{Kind: RemoveMember, Member: Member{ID: 20}}); !errors.Is(r.Err, ErrMemberStillInOtherGroups) {
				t.Errorf("a member is removed that other groups have: %v", r.Err)
			}
			m.change(MemberChange{Kind: RemoveMember, Member: Member{ID: 30}})
			if l := m.LeavingMemberIDs(); len(l) > 0 {
				t.Errorf("a removed member is still leaving: %x", l)
			}
			m.must(NewMemberLeaveCommand(10))
			for id, want := range map[uint64]error{10: nil, 20: ErrLastVoter, 25: nil} {
				if err := m.CheckMemberChange(MemberChange{Kind: RemoveMember, Member: Member{ID: id}}); !errors.Is(err, want) {
					t.Errorf("removing %d while the voter 10 leaves: %v, want %v", id, err, want)
				}
			}
			for _, id := range []uint64{20, 25} {
				m.must(NewMemberLeaveCommand(id))
				if r := m.change(MemberChange{Kind: RemoveMember, Member: Member{ID: id}}); r.Err != nil {
					t.Error(r.Err)
				}
			}
			if l := m.LeavingMemberIDs(); len(l) > 0 {
				t.Errorf("the last member is still leaving: %x", l)
			}
		})
	}
}

// A Raft group stores the keyspaces that are assigned to it. A leader with a stale catalog cannot recreate a
// removed keyspace.
func TestPlacement(t *testing.T) {
	for name, opener := range testEngines() {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			home := newMachine(t)
			open := func() *testMachine {
				return openMachineOf(t, opener, dir, Options{Group: 2, FirstGroupMachine: func() *Machine { return home.Machine }})
			}
			m := open()
			m.bootstrap()
			one := &KeyspaceInfo{ID: KeyspaceID(engine.FirstKeyspacePrefix) + 7, Name: "one"}
			m.must(NewPlaceKeyspaceCommand(10, one))
			m.must(NewPlaceKeyspaceCommand(11, one)) // a retry after a lost response
			if r := m.runIn(one.ID, KindPut, put("a", "b")); r.Err != nil {
				t.Fatal(r.Err)
			}
			m.must(NewRemovePlacementCommand(20, one.ID))
			for range 2 {
				if r := m.runAll(NewPlaceKeyspaceCommand(19, one)).EntryResults[0].CommandResults[0]; !errors.Is(r.Err,
					ErrStalePlacement) || m.KeyspaceByID(one.ID) != nil {
					t.Errorf("a keyspace that was taken away came back: %v", r.Err)
				}
				m.must(NewPlaceKeyspaceCommand(20, &KeyspaceInfo{ID: one.ID + 1, Name: "two"}))
				if k := m.KeyspaceByName("two"); k == nil || !k.IsServable() || m.MinPlacementIndex() != 20 {
					t.Fatalf("the next keyspace is %+v, displaced at %d", k, m.MinPlacementIndex())
				}
				if _, err := m.Flush(); err != nil {
					t.Fatal(err)
				}
				if err := m.Close(); err != nil {
					t.Fatal(err)
				}
				m = open()
			}
			home.runAll(Command{Kind: KindClusterVersion, Body: []byte("3.7.0")})
			if v := m.KeyspaceByName("two").ClusterVersion(); v != "3.7.0" {
				t.Errorf("the cluster's version is %q in the second group", v)
			}
		})
	}
}
