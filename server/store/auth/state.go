package auth

import (
	"slices"

	"go.etcd.io/etcd/api/v3/authpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/engine"
)

// keyRangeOverheadBytes is the memory used by one keyRange struct. It excludes the bytes of the keys, which
// all users of a role share.
const keyRangeOverheadBytes = 40

const (
	rootUser = "root"
	rootRole = "root"
	// initialAuthRevision is the auth revision of a keyspace whose users and roles have never been changed.
	initialAuthRevision = 1
)

// State holds the users and roles of one keyspace at one auth revision. It is immutable, as are the protobuf
// messages in it; a change replaces them.
type State struct {
	prefix      engine.KeyPrefix
	enabled     bool
	revision    uint64
	usersByName map[string]*authpb.User // each user's Roles field is sorted
	rolesByName map[string]*authpb.Role // each role's KeyPermission field is sorted by key
	// keyRangesByRole holds the key ranges that each role may read and write.
	keyRangesByRole map[string]*roleKeyRanges
	// keyRangesByUser holds the key ranges that each user may read and write, merged across the user's roles.
	// The ranges share their key strings with keyRangesByRole.
	keyRangesByUser map[string]*userKeyRanges
}

func newState(prefix engine.KeyPrefix) *State {
	return &State{
		prefix: prefix, revision: initialAuthRevision,
		usersByName: map[string]*authpb.User{}, rolesByName: map[string]*authpb.Role{},
		keyRangesByRole: map[string]*roleKeyRanges{}, keyRangesByUser: map[string]*userKeyRanges{},
	}
}

// Enabled reports whether authentication is enabled.
func (s *State) Enabled() bool { return s.enabled }

// Revision returns the auth revision, which increases with every change to users or roles and when
// authentication is disabled.
func (s *State) Revision() uint64 { return s.revision }

// Users returns all users, sorted by name. The caller must not modify them.
func (s *State) Users() []*authpb.User { return sortedValues(s.usersByName) }

// Roles returns all roles, sorted by name. The caller must not modify them.
func (s *State) Roles() []*authpb.Role { return sortedValues(s.rolesByName) }

// SizeBytes estimates the memory of the users and roles, including the ranges that each user inherits from
// each role.
func (s *State) SizeBytes() (n int) {
	for _, p := range s.keyRangesByUser {
		n += keyRangeOverheadBytes * p.unmergedRangeCount
	}
	for _, u := range s.usersByName {
		n += proto.Size(u)
	}
	for _, r := range s.rolesByName {
		n += proto.Size(r)
	}
	return n
}

func sortedValues[T any](m map[string]T) []T {
	out := make([]T, 0, len(m))
	for _, name := range sortedNames(m) {
		out = append(out, m[name])
	}
	return out
}

func sortedNames[T any](m map[string]T) []string {
	out := make([]string, 0, len(m))
	for name := range m {
		out = append(out, name)
	}
	slices.Sort(out)
	return out
}

// UserNames returns the names of all users, sorted.
func (s *State) UserNames() []string { return sortedNames(s.usersByName) }

// RoleNames returns the names of all roles, sorted.
func (s *State) RoleNames() []string { return sortedNames(s.rolesByName) }

// UserRoles returns the roles of a user.
func (s *State) UserRoles(name string) ([]string, error) {
	u, ok := s.usersByName[name]
	if !ok {
		return nil, ErrUserNotFound
	}
	return slices.Clone(u.Roles), nil
}

// RolePermissions returns the permissions of a role. For the root role, it returns read-write access to all
// keys.
func (s *State) RolePermissions(name string) ([]*authpb.Permission, error) {
	r, ok := s.rolesByName[name]
	switch {
	case !ok:
		return nil, ErrRoleNotFound
	case name == rootRole:
		return []*authpb.Permission{{PermType: authpb.Permission_READWRITE, Key: []byte{}, RangeEnd: []byte{0}}}, nil
	}
	return slices.Clone(r.KeyPermission), nil
}

// HasRole reports whether the user exists and has the role.
func (s *State) HasRole(user, role string) bool {
	u, ok := s.usersByName[user]
	return ok && hasRole(u, role)
}

func hasRole(u *authpb.User, role string) bool {
	_, ok := slices.BinarySearch(u.Roles, role)
	return ok
}
