package auth

import (
	"fmt"
	"runtime"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"

	"metastore.io/metastore/server/store/engine"
)

const (
	read      = authpb.Permission_READ
	write     = authpb.Permission_WRITE
	readWrite = authpb.Permission_READWRITE
)

// open is the range end that means unbounded.
const open = "\x00"

func perm(t authpb.Permission_Type, key, end string) *authpb.Permission {
	return &authpb.Permission{PermType: t, Key: []byte(key), RangeEnd: []byte(end)}
}

// A request needs permission for every key of its range.
func TestPermissionMustCoverWholeRange(t *testing.T) {
	type ask struct {
		key, end string
		allowed  bool
	}
	for _, c := range []struct {
		name  string
		perms []*authpb.Permission
		asks  []ask
	}{
		{"nothing", nil, []ask{{"a", "", false}, {"a", "b", false}, {"\x00", open, false}}},
		{"one key", []*authpb.Permission{perm(read, "b", "")}, []ask{
			{"b", "", true}, {"a", "", false}, {"b\x00", "", false}, {"ba", "", false},
			{"b", "b\x00", true}, {"b", "b\x00\x00", false}, {"b", "c", false}, {"a", "c", false}, {"b", open, false},
		}},
		{"a range", []*authpb.Permission{perm(read, "b", "d")}, []ask{
			{"b", "", true}, {"c", "", true}, {"d", "", false}, {"czz", "", true}, {"a", "", false},
			{"b", "d", true}, {"b", "c", true}, {"c", "d", true}, {"c", "d\x00", false},
			{"a", "c", false}, {"a", "z", false}, {"b", "z", false}, {"b", open, false}, {"\x00", open, false},
		}},
		{"from a key on", []*authpb.Permission{perm(read, "m", open)}, []ask{
			{"m", "", true}, {"\xff\xff", "", true}, {"l\xff", "", false},
			{"m", open, true}, {"n", open, true}, {"l", open, false}, {"m", "z", true}, {"l", "z", false},
		}},
		{"everything", []*authpb.Permission{perm(read, "\x00", open)}, []ask{
			{"\x00", open, true}, {"a", "b", true}, {"\xff", "", true},
		}},
		{"ranges that touch", []*authpb.Permission{perm(read, "c", "e"), perm(read, "a", "c")}, []ask{
			{"a", "e", true}, {"b", "d", true}, {"a", "e\x00", false},
		}},
		{"ranges that overlap", []*authpb.Permission{perm(read, "a", "m"), perm(read, "c", "d"), perm(read, "k", "z")}, []ask{
			{"a", "z", true}, {"d", "y", true}, {"a", "zz", false},
		}},
		{"ranges with a gap", []*authpb.Permission{perm(read, "a", "c"), perm(read, "c\x00", "e")}, []ask{
			{"a", "e", false}, {"a", "c", true}, {"c\x00", "e", true}, {"c", "", false}, {"b", "d", false},
		}},
		{"a key that closes a gap", []*authpb.Permission{perm(read, "a", "c"), perm(read, "c", ""), perm(read, "c\x00", "e")}, []ask{
			{"a", "e", true}, {"c", "", true},
		}},
		{"an open range swallows later ones", []*authpb.Permission{perm(read, "b", open), perm(read, "c", "d"), perm(read, "x", "")}, []ask{
			{"c", open, true}, {"e", "f", true},
		}},
		{"a reversed range asks for its start", []*authpb.Permission{perm(read, "b", "d")}, []ask{
			{"c", "a", true}, {"c", "c", true}, {"e", "c", false}, {"a", "\x01", false},
		}},
	} {
		u := &authpb.User{Roles: []string{"r", "missing"}}
		p := mergeUserKeyRanges(u, map[string]*roleKeyRanges{"r": newRoleKeyRanges(&authpb.Role{KeyPermission: c.perms})})
		for _, a := range c.asks {
			if got := p.readable.covers(newKeyRange([]byte(a.key), []byte(a.end))); got != a.allowed {
				t.Errorf("%s: [%q, %q) is allowed: %v", c.name, a.key, a.end, got)
			}
			if p.writable.covers(newKeyRange([]byte(a.key), []byte(a.end))) {
				t.Errorf("%s: [%q, %q) may be written", c.name, a.key, a.end)
			}
		}
	}
}

// The permissions of all roles are merged, separately for reading and writing.
func TestRolePermissionsAreMerged(t *testing.T) {
	roles := map[string]*roleKeyRanges{
		"one": newRoleKeyRanges(&authpb.Role{KeyPermission: []*authpb.Permission{perm(readWrite, "a", "c"), perm(write, "x", "")}}),
		"two": newRoleKeyRanges(&authpb.Role{KeyPermission: []*authpb.Permission{perm(read, "c", "e")}}),
	}
	p := mergeUserKeyRanges(&authpb.User{Roles: []string{"one", "two"}}, roles)
	for _, c := range []struct {
		key, end string
		r, w     bool
	}{
		{"a", "e", true, false}, {"a", "c", true, true}, {"x", "", false, true}, {"d", "", true, false},
	} {
		s := newKeyRange([]byte(c.key), []byte(c.end))
		if p.readable.covers(s) != c.r || p.writable.covers(s) != c.w {
			t.Errorf("[%q, %q): read %v, write %v", c.key, c.end, p.readable.covers(s), p.writable.covers(s))
		}
	}
}

func TestPermissionRangeValidation(t *testing.T) {
	for _, c := range []struct {
		key, end string
		valid    bool
	}{
		{"", "", false}, {"", "b", false}, {"", open, false},
		{"a", "", true}, {"a", "b", true}, {"a", open, true}, {"\x00", open, true},
		{"a", "a", false}, {"b", "a", false}, {"a", "\x00\x00", false},
	} {
		if got := isValidPermissionRange([]byte(c.key), []byte(c.end)); got != c.valid {
			t.Errorf("[%q, %q) is valid: %v", c.key, c.end, got)
		}
	}
}

// Users share the keys of their roles, which may be long.
func TestUsersShareTheKeysOfTheirRoles(t *testing.T) {
	s := newState(0)
	e := s.newEditor(engine.NewBatch())
	const users, keyBytes = 1000, 1 << 20
	for i := range users {
		e.putUser(&authpb.User{Name: fmt.Append(nil, i), Roles: []string{"r"}})
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	e.putRole(&authpb.Role{
		Name: []byte("r"), KeyPermission: []*authpb.Permission{{PermType: authpb.Permission_READWRITE, Key: make([]byte, keyBytes)}},
	})
	runtime.ReadMemStats(&after)
	if got := after.TotalAlloc - before.TotalAlloc; got > 20*keyBytes {
		t.Errorf("a permission with a key of %d bytes took %d bytes for %d users", keyBytes, got, users)
	}
}
