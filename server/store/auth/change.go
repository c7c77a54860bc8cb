package auth

import (
	"maps"
	"slices"

	"go.etcd.io/etcd/api/v3/authpb"

	"metastore.io/metastore/server/store/engine"
)

// edit is a copy of a state that is being changed. Each change stages its row, so a
// request makes an edit only when nothing can fail any more.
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

// commit gives the copy a new revision and returns it.
func (e edit) commit() *State {
	e.revision++
	putStatus(e.b, e.prefix, e.enabled, e.revision)
	return e.State
}

func (e edit) putUser(u *authpb.User) {
	name := string(u.Name)
	e.users[name] = u
	e.allowed[name] = permissionsOf(u, e.ranges)
	putUser(e.b, e.prefix, u)
}

func (e edit) deleteUser(name string) {
	delete(e.users, name)
	delete(e.allowed, name)
	e.b.Delete(engine.Meta, rowKey(e.prefix, rowUser, name))
}

func (e edit) putRole(r *authpb.Role) {
	name := string(r.Name)
	e.roles[name], e.ranges[name] = r, rangesOf(r)
	for user, u := range e.users {
		if hasRole(u, name) {
			e.allowed[user] = permissionsOf(u, e.ranges)
		}
	}
	putRole(e.b, e.prefix, r)
}

// deleteRole also takes the role from every user, in the order of their names.
func (e edit) deleteRole(name string) {
	delete(e.roles, name)
	delete(e.ranges, name)
	e.b.Delete(engine.Meta, rowKey(e.prefix, rowRole, name))
	for _, user := range names(e.users) {
		if u := e.users[user]; hasRole(u, name) {
			e.putUser(withRoles(u, without(u.Roles, name)))
		}
	}
}

// withRoles is a copy of the user with other roles.
func withRoles(u *authpb.User, roles []string) *authpb.User {
	return &authpb.User{Name: u.Name, Password: u.Password, Options: u.Options, Roles: roles}
}

func without(roles []string, name string) []string {
	return slices.DeleteFunc(slices.Clone(roles), func(r string) bool { return r == name })
}

// Enable turns authentication on. There must be a root user with the root role. The
// revision stays.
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

// Disable turns authentication off.
func (s *State) Disable(b *engine.Batch) *State {
	if !s.enabled {
		return s
	}
	e := s.edit(b)
	e.enabled = false
	return e.commit()
}
