package auth

import (
	"bytes"
	"slices"
	"sort"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/store/engine"
)

// AddRole adds a role without permissions.
func (s *State) AddRole(b *engine.Batch, r *pb.AuthRoleAddRequest) (*State, error) {
	if r.Name == "" {
		return nil, ErrRoleEmpty
	}
	if _, ok := s.rolesByName[r.Name]; ok {
		return nil, ErrRoleAlreadyExist
	}
	e := s.newEditor(b)
	e.putRole(&authpb.Role{Name: []byte(r.Name)})
	return e.commit(), nil
}

// DeleteRole deletes a role and revokes it from its users. The root role cannot be deleted while
// authentication is enabled.
func (s *State) DeleteRole(b *engine.Batch, r *pb.AuthRoleDeleteRequest) (*State, error) {
	if s.enabled && r.Role == rootRole {
		return nil, ErrInvalidAuthMgmt
	}
	if _, ok := s.rolesByName[r.Role]; !ok {
		return nil, ErrRoleNotFound
	}
	e := s.newEditor(b)
	e.deleteRole(r.Role)
	return e.commit(), nil
}

// GrantPermission grants a role a permission for a key range. If the role already has a permission for that
// range, the permission's type (read, write or both) is replaced.
func (s *State) GrantPermission(b *engine.Batch, r *pb.AuthRoleGrantPermissionRequest) (*State, error) {
	return s.grantPermission(b, r, func(perms []*authpb.Permission) []*authpb.Permission { return perms })
}

// ReplacePermission is like GrantPermission, but also removes all other permissions that the role has for
// exactly the same range.
func (s *State) ReplacePermission(b *engine.Batch, r *pb.AuthRoleGrantPermissionRequest) (*State, error) {
	return s.grantPermission(b, r, func(perms []*authpb.Permission) []*authpb.Permission {
		return withoutPermissionsForRange(perms, r.Perm.Key, r.Perm.RangeEnd)
	})
}

// grantPermission adds the requested permission to a role. The keep function selects which of the role's
// existing permissions are retained.
func (s *State) grantPermission(
	b *engine.Batch, r *pb.AuthRoleGrantPermissionRequest, keep func([]*authpb.Permission) []*authpb.Permission,
) (*State, error) {
	if r.Perm == nil {
		return nil, ErrPermissionNotGiven
	}
	if !isValidPermissionRange(r.Perm.Key, r.Perm.RangeEnd) {
		return nil, ErrInvalidAuthMgmt
	}
	old, ok := s.rolesByName[r.Name]
	if !ok {
		return nil, ErrRoleNotFound
	}
	e := s.newEditor(b)
	e.putRole(&authpb.Role{Name: old.Name, KeyPermission: withPermission(keep(old.KeyPermission), r.Perm)})
	return e.commit(), nil
}

// withPermission returns a copy of perms in which p is added, or replaces the permission for the same range.
//
// It reproduces two quirks of etcd that clients can observe. It sorts by start key only, with an unstable
// sort, and it replaces only the first permission that has p's start key; see GrantWouldDuplicatePermission.
func withPermission(perms []*authpb.Permission, p *authpb.Permission) []*authpb.Permission {
	given := &authpb.Permission{PermType: p.PermType, Key: p.Key, RangeEnd: p.RangeEnd}
	out := slices.Clone(perms)
	if i := indexOfPermissionWithKey(out, p.Key); i < len(out) && hasSameRange(out[i], p.Key, p.RangeEnd) {
		out[i] = given
		return out
	}
	out = append(out, given)
	sort.Sort(permissionsByKey(out))
	return out
}

func indexOfPermissionWithKey(perms []*authpb.Permission, key []byte) int {
	return sort.Search(len(perms), func(i int) bool { return bytes.Compare(perms[i].Key, key) >= 0 })
}

// GrantWouldDuplicatePermission reports whether GrantPermission would add p to the role without replacing its
// existing permission for the same range. This happens if another permission with the same start key sorts
// first. The role would then keep access that p is meant to remove.
//
// ReplacePermission does not have this problem, but the first MetaStore release cannot apply it. While
// members of that release may be in the cluster, the caller revokes the old permission first.
func (s *State) GrantWouldDuplicatePermission(role string, p *authpb.Permission) bool {
	r, ok := s.rolesByName[role]
	if !ok || p == nil {
		return false
	}
	first := indexOfPermissionWithKey(r.KeyPermission, p.Key)
	for i, o := range r.KeyPermission {
		if i != first && hasSameRange(o, p.Key, p.RangeEnd) {
			return true
		}
	}
	return false
}

func withoutPermissionsForRange(perms []*authpb.Permission, key, end []byte) []*authpb.Permission {
	return slices.DeleteFunc(slices.Clone(perms), func(p *authpb.Permission) bool { return hasSameRange(p, key, end) })
}

type permissionsByKey []*authpb.Permission

func (p permissionsByKey) Len() int           { return len(p) }
func (p permissionsByKey) Less(i, j int) bool { return bytes.Compare(p[i].Key, p[j].Key) < 0 }
func (p permissionsByKey) Swap(i, j int)      { p[i], p[j] = p[j], p[i] }

func hasSameRange(p *authpb.Permission, key, end []byte) bool {
	return bytes.Equal(p.Key, key) && bytes.Equal(p.RangeEnd, end)
}

// RevokePermission removes every permission of a role for exactly this range.
func (s *State) RevokePermission(b *engine.Batch, r *pb.AuthRoleRevokePermissionRequest) (*State, error) {
	old, ok := s.rolesByName[r.Role]
	if !ok {
		return nil, ErrRoleNotFound
	}
	remaining := withoutPermissionsForRange(old.KeyPermission, r.Key, r.RangeEnd)
	if len(remaining) == len(old.KeyPermission) {
		return nil, ErrPermissionNotGranted
	}
	e := s.newEditor(b)
	e.putRole(&authpb.Role{Name: old.Name, KeyPermission: remaining})
	return e.commit(), nil
}
