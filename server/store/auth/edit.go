package auth

import (
	"maps"
	"slices"

	"go.etcd.io/etcd/api/v3/authpb"

	"metastore.io/metastore/server/store/engine"
)

// stateEditor is a mutable copy of a State. Each change is added to the engine batch immediately and cannot
// be undone, so a request must finish all validation before it creates a stateEditor.
type stateEditor struct {
	*State
	batch *engine.Batch
}

func (s *State) newEditor(b *engine.Batch) stateEditor {
	next := *s
	next.usersByName = maps.Clone(s.usersByName)
	next.rolesByName = maps.Clone(s.rolesByName)
	next.keyRangesByRole = maps.Clone(s.keyRangesByRole)
	next.keyRangesByUser = maps.Clone(s.keyRangesByUser)
	return stateEditor{&next, b}
}

// commit increments the auth revision and returns the new State.
func (e stateEditor) commit() *State {
	e.revision++
	putAuthStatus(e.batch, e.prefix, e.enabled, e.revision)
	return e.State
}

func (e stateEditor) putUser(u *authpb.User) {
	name := string(u.Name)
	e.usersByName[name] = u
	e.keyRangesByUser[name] = mergeUserKeyRanges(u, e.keyRangesByRole)
	putUser(e.batch, e.prefix, u)
}

func (e stateEditor) deleteUser(name string) {
	delete(e.usersByName, name)
	delete(e.keyRangesByUser, name)
	e.batch.Delete(engine.MetaSpace, rowKey(e.prefix, userRowPrefix, name))
}

func (e stateEditor) putRole(r *authpb.Role) {
	name := string(r.Name)
	e.rolesByName[name] = r
	e.keyRangesByRole[name] = newRoleKeyRanges(r)
	for user, u := range e.usersByName {
		if hasRole(u, name) {
			e.keyRangesByUser[user] = mergeUserKeyRanges(u, e.keyRangesByRole)
		}
	}
	putRole(e.batch, e.prefix, r)
}

// deleteRole deletes a role and revokes it from all users. It visits the users in name order, so that every
// member produces the same batch.
func (e stateEditor) deleteRole(name string) {
	delete(e.rolesByName, name)
	delete(e.keyRangesByRole, name)
	e.batch.Delete(engine.MetaSpace, rowKey(e.prefix, roleRowPrefix, name))
	for _, user := range sortedNames(e.usersByName) {
		if u := e.usersByName[user]; hasRole(u, name) {
			e.putUser(withRoles(u, withoutRole(u.Roles, name)))
		}
	}
}

// withRoles returns a copy of u with the given roles.
func withRoles(u *authpb.User, roles []string) *authpb.User {
	return &authpb.User{Name: u.Name, Password: u.Password, Options: u.Options, Roles: roles}
}

func withoutRole(roles []string, name string) []string {
	return slices.DeleteFunc(slices.Clone(roles), func(r string) bool { return r == name })
}

// Enable enables authentication, which requires a root user with the root role. It does not change the auth
// revision.
func (s *State) Enable(b *engine.Batch) (*State, error) {
	if s.enabled {
		return s, nil
	}
	root, ok := s.usersByName[rootUser]
	if !ok {
		return nil, ErrRootUserNotExist
	}
	if !hasRole(root, rootRole) {
		return nil, ErrRootRoleNotExist
	}
	next := *s
	next.enabled = true
	putAuthStatus(b, s.prefix, true, s.revision)
	return &next, nil
}

// Disable disables authentication.
func (s *State) Disable(b *engine.Batch) *State {
	if !s.enabled {
		return s
	}
	e := s.newEditor(b)
	e.enabled = false
	return e.commit()
}
