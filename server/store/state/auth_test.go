package state

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/crypto/bcrypt"

	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/engine/memory"
)

// withUsers enables authentication, with root and a user u who may read and write the range [a, c).
func withUsers(t *testing.T, m *testMachine) {
	t.Helper()
	hash, err := auth.HashPassword("pw", bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	m.do(KindUserAdd, &pb.AuthUserAddRequest{Name: "root", HashedPassword: hash})
	m.do(KindUserGrantRole, &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"})
	m.do(KindUserAdd, &pb.AuthUserAddRequest{Name: "u", HashedPassword: hash})
	m.do(KindRoleAdd, &pb.AuthRoleAddRequest{Name: "r"})
	m.do(KindUserGrantRole, &pb.AuthUserGrantRoleRequest{User: "u", Role: "r"})
	m.do(KindRoleGrantPermission, &pb.AuthRoleGrantPermissionRequest{Name: "r", Perm: &authpb.Permission{
		PermType: authpb.Permission_READWRITE, Key: []byte("a"), RangeEnd: []byte("c")}})
	m.do(KindAuthEnable, &pb.AuthEnableRequest{})
}

func (m *testMachine) as(user string) auth.Identity {
	return auth.Identity{User: user, Revision: m.Auth().Revision()}
}

// commandAs returns a command issued by the given user.
func commandAs(t *testing.T, id auth.Identity, k CommandKind, body proto.Message) Command {
	c := command(t, k, body)
	c.Caller = id
	return c
}

func (m *testMachine) runAs(id auth.Identity, k CommandKind, body proto.Message) error {
	m.t.Helper()
	return m.runAll(commandAs(m.t.(*testing.T), id, k, body)).EntryResults[0].CommandResults[0].Err
}

// Permissions are checked when the command is applied.
func TestPermissionsAreCheckedAtApply(t *testing.T) {
	m := newMachine(t)
	withUsers(t, m)
	put := func(key string) *pb.PutRequest { return &pb.PutRequest{Key: []byte(key), Value: []byte("v")} }
	txn := &pb.TxnRequest{Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: put("z")}}}}
	u, root := m.as("u"), m.as("root")
	m.do(KindLeaseGrant, &pb.LeaseGrantRequest{ID: 1, TTL: 60})
	leased := put("z")
	leased.Lease = 1
	rev := m.KV().Rev()
	for _, c := range []struct {
		name string
		by   auth.Identity
		kind CommandKind
		body proto.Message
		want error
	}{
		{"nobody", auth.Identity{}, KindPut, put("a"), auth.ErrUserEmpty},
		{"beyond", u, KindPut, put("c"), auth.ErrPermissionDenied},
		{"range", u, KindDeleteRange, &pb.DeleteRangeRequest{Key: []byte("a"), RangeEnd: []byte{0}}, auth.ErrPermissionDenied},
		{"branch not taken", u, KindTxn, txn, auth.ErrPermissionDenied},
		{"admin", u, KindUserDelete, &pb.AuthUserDeleteRequest{Name: "root"}, auth.ErrPermissionDenied},
		{"nobody admin", auth.Identity{}, KindAuthDisable, &pb.AuthDisableRequest{}, auth.ErrUserEmpty},
		{"old", auth.Identity{User: "u", Revision: u.Revision - 1}, KindPut, put("a"), auth.ErrOldAuthRevision},
	} {
		if err := m.runAs(c.by, c.kind, c.body); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, err, c.want)
		}
	}
	if m.KV().Rev() != rev {
		t.Error("a refused command made a revision")
	}
	if err := m.runAs(root, KindPut, leased); err != nil {
		t.Fatal(err)
	}
	// A user may neither revoke nor use a lease that has a key outside the user's permissions.
	if err := m.runAs(u, KindLeaseRevoke, &pb.LeaseRevokeRequest{ID: 1}); !errors.Is(err, auth.ErrPermissionDenied) {
		t.Errorf("revoke: %v", err)
	}
	mine := put("a")
	mine.Lease = 1
	if err := m.runAs(u, KindPut, mine); !errors.Is(err, auth.ErrPermissionDenied) {
		t.Errorf("put with another's lease: %v", err)
	}
}

// Revoking a permission affects the next command, even within the same entry.
func TestRevokedBeforeApplied(t *testing.T) {
	m := newMachine(t)
	withUsers(t, m)
	u := m.as("u")
	put := commandAs(t, u, KindPut, &pb.PutRequest{Key: []byte("a")})
	revoke := commandAs(t, m.as("root"), KindUserRevokeRole, &pb.AuthUserRevokeRoleRequest{Name: "u", Role: "r"})
	results := m.runAll(put, revoke, put).EntryResults[0].CommandResults
	if results[0].Err != nil || results[1].Err != nil || !errors.Is(results[2].Err, auth.ErrOldAuthRevision) {
		t.Errorf("got %v, %v, %v", results[0].Err, results[1].Err, results[2].Err)
	}
	if err := m.runAs(m.as("u"), KindPut, &pb.PutRequest{Key: []byte("a")}); !errors.Is(err, auth.ErrPermissionDenied) {
		t.Errorf("with the new revision: %v", err)
	}
}

// watchedEngine calls a function before each batch.
type watchedEngine struct {
	engine.Engine
	before func()
}

func (e *watchedEngine) Apply(b *engine.Batch) error {
	e.before()
	return e.Engine.Apply(b)
}

// When an auth change becomes visible, readers see all writes before it and none after it, however the
// entries are batched.
func TestUsersChangeBetweenWrites(t *testing.T) {
	m := newMachine(t)
	withUsers(t, m)
	root := m.as("root")
	next := auth.Identity{User: "root", Revision: root.Revision + 1}
	put := func(id auth.Identity, value string) Command {
		return commandAs(t, id, KindPut, &pb.PutRequest{Key: []byte("a"), Value: []byte(value)})
	}
	entries := []Entry{
		m.entry(put(root, "before")),
		m.entry(commandAs(t, root, KindUserRevokeRole, &pb.AuthUserRevokeRoleRequest{Name: "u", Role: "r"})),
		m.entry(put(next, "after")),
	}
	for i := range entries {
		entries[i].Index += uint64(i)
	}
	var seen []string
	look := func() {
		r, err := m.Range(&pb.RangeRequest{Key: []byte("a")})
		if err != nil {
			t.Fatal(err)
		}
		value := "none"
		if len(r.Kvs) > 0 {
			value = string(r.Kvs[0].Value)
		}
		seen = append(seen, fmt.Sprint(value, ", u may read: ", m.Auth().CheckRead(m.as("u"), []byte("a"), nil) == nil))
	}
	m.groupState.engine = &watchedEngine{m.groupState.engine, look}
	for _, e := range m.apply(entries...).EntryResults {
		if err := e.CommandResults[0].Err; err != nil {
			t.Fatal(err)
		}
	}
	look()
	if want := []string{"none, u may read: true", "before, u may read: false", "after, u may read: false"}; !slices.Equal(seen, want) {
		t.Errorf("readers see %q, want %q", seen, want)
	}
}

// Users survive a restart, but tokens do not.
func TestUsersSurviveRestart(t *testing.T) {
	dir := t.TempDir()
	m := openMachine(t, memory.Opener{}, dir)
	m.bootstrap()
	withUsers(t, m)
	r := m.do(KindAuthenticate, &pb.InternalAuthenticateRequest{Name: "u", SimpleToken: "secret"}).(*pb.AuthenticateResponse)
	if user, ok := m.Tokens().LookupUser(r.Token, m.Auth()); !ok || user != "u" {
		t.Errorf("token %q stands for %q, %v", r.Token, user, ok)
	}
	hash, rev := m.hash(), m.Auth().Revision()
	if _, err := m.Flush(); err != nil {
		t.Fatal(err)
	}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	again := openMachine(t, memory.Opener{}, dir)
	if !again.Auth().Enabled() || again.Auth().Revision() != rev || again.hash() != hash {
		t.Errorf("opened with checking %v at revision %d", again.Auth().Enabled(), again.Auth().Revision())
	}
	if err := again.runAs(again.as("u"), KindPut, &pb.PutRequest{Key: []byte("z")}); !errors.Is(err, auth.ErrPermissionDenied) {
		t.Errorf("put beyond: %v", err)
	}
	if err := again.Auth().CheckPassword("u", "pw"); err != nil {
		t.Error(err)
	}
	if _, ok := again.Tokens().LookupUser(r.Token, again.Auth()); ok {
		t.Error("a token outlived the machine")
	}
}

// Deleting a user, changing the password or disabling authentication invalidates tokens.
func TestAuthChangesInvalidateTokens(t *testing.T) {
	for name, end := range map[string]func(m *testMachine) error{
		"deleted": func(m *testMachine) error {
			return m.runAs(m.as("root"), KindUserDelete, &pb.AuthUserDeleteRequest{Name: "u"})
		},
		"password": func(m *testMachine) error {
			return m.runAs(m.as("root"), KindUserChangePassword, &pb.AuthUserChangePasswordRequest{Name: "u"})
		},
		"disabled": func(m *testMachine) error { return m.runAs(m.as("root"), KindAuthDisable, &pb.AuthDisableRequest{}) },
	} {
		m := newMachine(t)
		withUsers(t, m)
		r := m.do(KindAuthenticate, &pb.InternalAuthenticateRequest{Name: "u", SimpleToken: "secret"}).(*pb.AuthenticateResponse)
		if err := end(m); err != nil {
			t.Fatal(err)
		}
		if _, ok := m.Tokens().LookupUser(r.Token, m.Auth()); ok {
			t.Errorf("%s: the token is good still", name)
		}
	}
}

// A put with a large lease does not recheck all its keys for a caller who has used it before, unless users or
// roles have changed.
func TestKeysOfALeaseAreCheckedOnce(t *testing.T) {
	m := newMachine(t)
	withUsers(t, m)
	m.do(KindLeaseGrant, &pb.LeaseGrantRequest{ID: 1, TTL: 60})
	put := func(user, key string) error {
		return m.runAs(m.as(user), KindPut, &pb.PutRequest{Key: []byte(key), Lease: 1})
	}
	for i := range maxUncachedLeaseKeys + 5 {
		if err := put("u", fmt.Sprintf("a%03d", i)); err != nil {
			t.Fatal(err)
		}
	}
	// wantKnown checks the cached result of whether user u may write the lease's keys.
	wantKnown := func(denied string) {
		t.Helper()
		m.applier.resetForBatch(&m.batchState, m.Keyspace, nil)
		m.applier.callerIdentity = m.as("u")
		if c := (leasePermissionCheck{
			m.applier.currentCaller(), denied,
		}); !slices.Contains(m.applier.keyspace.permissionChecksByLease[1], c) {
			t.Errorf("known are %v, want %v", m.applier.keyspace.permissionChecksByLease[1], c)
		}
	}
	wantKnown("")
	if err := put("root", "z"); err != nil {
		t.Fatal(err)
	}
	wantKnown("z")
	for range 2 {
		if err := put("u", "a4"); !errors.Is(err, auth.ErrPermissionDenied) {
			t.Errorf("a put with a lease that has another's key: %v", err)
		}
	}
	if err := m.runAs(m.as("root"), KindDeleteRange, &pb.DeleteRangeRequest{Key: []byte("z")}); err != nil {
		t.Fatal(err)
	}
	if err := put("u", "a4"); err != nil {
		t.Fatal(err)
	}
	wantKnown("")
	narrower := &pb.AuthRoleRevokePermissionRequest{Role: "r", Key: []byte("a"), RangeEnd: []byte("c")}
	if err := m.runAs(m.as("root"), KindRoleRevokePermission, narrower); err != nil {
		t.Fatal(err)
	}
	if err := m.runAs(m.as("root"), KindRoleGrantPermission, &pb.AuthRoleGrantPermissionRequest{Name: "r", Perm: &authpb.Permission{
		PermType: authpb.Permission_READWRITE, Key: []byte("a5")}}); err != nil {
		t.Fatal(err)
	}
	if err := put("u", "a5"); !errors.Is(err, auth.ErrPermissionDenied) {
		t.Errorf("a put with a lease whose other keys the user may not write any more: %v", err)
	}
}

// A key of a lease that the user may not write is found both by scanning the lease's keys and by scanning the
// key ranges that the user may not write.
func TestLeaseWithDeniedKey(t *testing.T) {
	for _, others := range []int{0, 100 * maxUncachedLeaseKeys} {
		for key, want := range map[string]error{"A": auth.ErrPermissionDenied, "b": nil, "c": auth.ErrPermissionDenied} {
			m := newMachine(t)
			m.do(KindLeaseGrant, &pb.LeaseGrantRequest{ID: 1, TTL: 60})
			puts := []Command{command(t, KindPut, putLeased(key, 1))}
			for i := range maxUncachedLeaseKeys {
				puts = append(puts, command(t, KindPut, putLeased(fmt.Sprint("a", i), 1)))
			}
			for i := range others {
				puts = append(puts, command(t, KindPut, put(fmt.Sprint("other", i), "")))
			}
			m.runAll(puts...)
			withUsers(t, m)
			if err := m.runAs(m.as("u"), KindPut, putLeased("a", 1)); !errors.Is(err, want) {
				t.Errorf("beside %d other keys, a put with the lease of %q: %v, want %v", others, key, err, want)
			}
		}
	}
}
