package auth

import (
	"maps"
	"slices"

	"go.etcd.io/etcd/api/v3/authpb"

	"metastore.io/metastore/server/store/engine"
)

// edit is a mutable copy of a State. Each change stages its row immediately, so a request must finish all
// validation before it creates a stateEditor.
type edit struct {
	*State
	b *engine.Batch
}

func (s *State) edit(b *engine.Batch) edit {
	next := *s
	next.users, next.roles = maps.Clone(s.users), maps.Clone(s.roles)
	next.ranges, next.allowed = maps.Clone(s.ranges), maps.Clone(s.allowed)
	return edit{&next, b}
}

// commit increments the auth revision and returns the new State.
func (e edit) commit() *State {
	e.revision++
	putStatus(e.b, e.prefix, e.enabled, e.revision)
	return e.State
}

func (e edit) putUser(u *authpb.User) {
	name := string(u.Name)
	e.users[name] = u
	e.allowed[name] = userPermissions(u, e.ranges)
	putUser(e.b, e.prefix, u)
}

func (e edit) deleteUser(name string) {
	delete(e.users, name)
	delete(e.allowed, name)
	e.b.Delete(engine.Meta, rowKey(e.prefix, rowUser, name))
}

func (e edit) putRole(r *authpb.Role) {
	name := string(r.Name)
	e.roles[name], e.ranges[name] = r, newRoleRanges(r)
	for user, u := range e.users {
		if hasRole(u, name) {
			e.allowed[user] = userPermissions(u, e.ranges)
		}
	}
	putRole(e.b, e.prefix, r)
}

// deleteRole deletes a role and revokes it from all users, in name order for determinism.
func (e edit) deleteRole(name string) {
	delete(e.roles, name)
	delete(e.ranges, name)
	e.b.Delete(engine.Meta, rowKey(e.prefix, rowRole, name))
	for _, user := range sortedNames(e.users) {
		if u := e.users[user]; hasRole(u, name) {
			e.putUser(withRoles(u, without(u.Roles, name)))
		}
	}
}

// withRoles returns a copy of u with the given roles.
func withRoles(u *authpb.User, roles []string) *authpb.User {
	return &authpb.User{Name: u.Name, Password: u.Password, Options: u.Options, Roles: roles}
}

func without(roles []string, name string) []string {
	return slices.DeleteFunc(slices.Clone(roles), func(r string) bool { return r == name })
}

// Enable enables authentication, which requires a root user with the root role. It does not change the auth
// revision.
func (s *State) Enable(b *engine.Batch) (*State, error) {
	if s.enabled {
		return s, nil
	}
	root, ok := s.users[rootUser]
	if !ok {
		return nil, ErrRootUserNotExist
	}
	if !hasRole(root, rootRole) {
		return nil, ErrRootRoleNotExist
	}
	next := *s
	next.enabled = true
	putStatus(b, s.prefix, true, s.revision)
	return &next, nil
}

// Disable disables authentication.
func (s *State) Disable(b *engine.Batch) *State {
	if !s.enabled {
		return s
	}
	e := s.edit(b)
	e.enabled = false
	return e.commit()
}
