package auth

import (
	"encoding/base64"
	"slices"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/store/engine"
)

// AddUser adds a user. The request must contain the password hash; see HashPassword.
func (s *State) AddUser(b *engine.Batch, r *pb.AuthUserAddRequest) (*State, error) {
	if r.Name == "" {
		return nil, ErrUserEmpty
	}
	if _, ok := s.usersByName[r.Name]; ok {
		return nil, ErrUserAlreadyExist
	}
	u := &authpb.User{Name: []byte(r.Name), Options: &authpb.UserAddOptions{NoPassword: r.GetOptions().GetNoPassword()}}
	if err := setPassword(u, r.HashedPassword); err != nil {
		return nil, err
	}
	e := s.newEditor(b)
	e.putUser(u)
	return e.commit(), nil
}

// setPassword sets a user's password hash, unless the user has the NoPassword option.
func setPassword(u *authpb.User, hash string) error {
	u.Password = nil
	if u.Options.GetNoPassword() {
		return nil
	}
	decoded, err := base64.StdEncoding.DecodeString(hash)
	if err != nil {
		return ErrNoPasswordUser
	}
	u.Password = decoded
	return nil
}

// DeleteUser deletes a user. The root user cannot be deleted while authentication is enabled.
func (s *State) DeleteUser(b *engine.Batch, r *pb.AuthUserDeleteRequest) (*State, error) {
	if s.enabled && r.Name == rootUser {
		return nil, ErrInvalidAuthMgmt
	}
	if _, ok := s.usersByName[r.Name]; !ok {
		return nil, ErrUserNotFound
	}
	e := s.newEditor(b)
	e.deleteUser(r.Name)
	return e.commit(), nil
}

// ChangePassword replaces the hash of a user's password.
func (s *State) ChangePassword(b *engine.Batch, r *pb.AuthUserChangePasswordRequest) (*State, error) {
	old, ok := s.usersByName[r.Name]
	if !ok {
		return nil, ErrUserNotFound
	}
	u := withRoles(old, old.Roles)
	if err := setPassword(u, r.HashedPassword); err != nil {
		return nil, err
	}
	e := s.newEditor(b)
	e.putUser(u)
	return e.commit(), nil
}

// GrantRole grants a role to a user. The root role can be granted even if it does not exist. If the user
// already has the role, the auth revision does not change.
func (s *State) GrantRole(b *engine.Batch, r *pb.AuthUserGrantRoleRequest) (*State, error) {
	u, ok := s.usersByName[r.User]
	if !ok {
		return nil, ErrUserNotFound
	}
	if _, ok := s.rolesByName[r.Role]; !ok && r.Role != rootRole {
		return nil, ErrRoleNotFound
	}
	i, ok := slices.BinarySearch(u.Roles, r.Role)
	if ok {
		return s, nil
	}
	e := s.newEditor(b)
	e.putUser(withRoles(u, slices.Insert(slices.Clone(u.Roles), i, r.Role)))
	return e.commit(), nil
}

// RevokeRole revokes a role from a user. The root user cannot lose the root role while authentication is
// enabled.
func (s *State) RevokeRole(b *engine.Batch, r *pb.AuthUserRevokeRoleRequest) (*State, error) {
	if s.enabled && r.Name == rootUser && r.Role == rootRole {
		return nil, ErrInvalidAuthMgmt
	}
	u, ok := s.usersByName[r.Name]
	if !ok {
		return nil, ErrUserNotFound
	}
	if !hasRole(u, r.Role) {
		return nil, ErrRoleNotGranted
	}
	e := s.newEditor(b)
	e.putUser(withRoles(u, withoutRole(u.Roles, r.Role)))
	return e.commit(), nil
}
