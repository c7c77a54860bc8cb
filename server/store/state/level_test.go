package state

import (
	"errors"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/engine/memory"
)

func TestLevel(t *testing.T) {
	dir := t.TempDir()
	m := openMachine(t, memory.Opener{}, dir)
	m.bootstrap()
	raise := func(to FeatureLevel, members ...uint64) error {
		return m.runAll(NewRaiseFeatureLevelCommand(to, members)).EntryResults[0].CommandResults[0].Err
	}
	before := m.hash()
	if err := raise(MaxSupportedFeatureLevel, 10, 20); !errors.Is(err, ErrMembersChanged) {
		t.Errorf("with a member that was not asked: %v", err)
	}
	if m.FeatureLevel() != FeatureLevelInitial || m.hash() != before {
		t.Errorf("a refused change changed the state: level %d", m.FeatureLevel())
	}
	if err := raise(MaxSupportedFeatureLevel, 30, 10, 20); err != nil || m.FeatureLevel() != MaxSupportedFeatureLevel {
		t.Errorf("raised to %d, %v", m.FeatureLevel(), err)
	}
	if err := raise(FeatureLevelInitial, 10, 20, 30); err != nil || m.FeatureLevel() != MaxSupportedFeatureLevel {
		t.Errorf("it went back to %d, %v", m.FeatureLevel(), err)
	}
	if _, err := m.Flush(); err != nil {
		t.Fatal(err)
	}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	m = openMachine(t, memory.Opener{}, dir)
	if m.FeatureLevel() != MaxSupportedFeatureLevel {
		t.Errorf("level %d after a restart", m.FeatureLevel())
	}
	if _, err := m.Apply([]Entry{
		m.entry(NewRaiseFeatureLevelCommand(MaxSupportedFeatureLevel+1, []uint64{10, 20, 30})),
	}); !errors.Is(err, ErrUnknownCommand) {
		t.Errorf("a level that nobody knows: %v", err)
	}
}

// State from a newer version is distinguished from corrupt state, whatever other rows it has.
func TestNewerLevel(t *testing.T) {
	m := newMachine(t)
	b := engine.NewBatch()
	b.Put(engine.MetaSpace, rowKey(testGroup.Prefix(), "a row that comes later"), []byte{9})
	putFeatureLevel(b, testGroup.Prefix(), MaxSupportedFeatureLevel+1)
	if err := m.engine.Apply(b); err != nil {
		t.Fatal(err)
	}
	_, err := Open(Options{Engine: m.engine, Group: testGroup})
	if !errors.Is(err, ErrUnsupportedFeatureLevel) || errors.Is(err, engine.ErrCorrupt) {
		t.Errorf("got %v", err)
	}
}

// Granting a permission replaces only the role's first permission for that key, as in etcd, so it may fail to
// remove access. KindRoleReplacePermission replaces all of them.
func TestReplacePermission(t *testing.T) {
	m := newMachine(t)
	m.do(KindRoleAdd, &pb.AuthRoleAddRequest{Name: "r"})
	grant := func(k CommandKind, end string, p authpb.Permission_Type) {
		m.do(k, &pb.AuthRoleGrantPermissionRequest{
			Name: "r", Perm: &authpb.Permission{Key: []byte("a"), RangeEnd: []byte(end), PermType: p},
		})
	}
	grant(KindRoleGrantPermission, "b", authpb.READWRITE)
	grant(KindRoleGrantPermission, "c", authpb.READWRITE)
	for _, end := range []string{"b", "c"} {
		grant(KindRoleReplacePermission, end, authpb.READ)
	}
	perms, err := m.Auth().RolePermissions("r")
	if err != nil || len(perms) != 2 {
		t.Fatalf("got %v, %v", perms, err)
	}
	for _, p := range perms {
		if p.PermType != authpb.READ {
			t.Errorf("a right stays that was taken back: %v", p)
		}
	}
	if r := m.run(KindRoleReplacePermission, &pb.AuthRoleGrantPermissionRequest{Name: "nobody", Perm: perms[0]}); r.Err == nil {
		t.Error("a role that is not there got a permission")
	}
}
