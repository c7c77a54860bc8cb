package service

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/rpc/authz"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/auth"
)

// readAuthState performs a linearizable read of the auth store and returns it with a response header. It
// fails if check denies the caller access.
func (s *authServer) readAuthState(ctx context.Context, check authz.PermissionCheck) (*auth.State, *pb.ResponseHeader, error) {
	m, err := s.KeyspaceForRead(ctx, false)
	if err != nil {
		return nil, nil, err
	}
	identity, err := s.authorizer.IdentifyCaller(ctx)
	if err != nil {
		return nil, nil, rpcerr.ToGRPC(err)
	}
	users := s.backend.Keyspace().Auth()
	if err := check(users, identity); err != nil {
		return nil, nil, rpcerr.ToGRPC(err)
	}
	return users, s.newResponseHeaderAt(m.KV().Rev()), nil
}

func allowAnyCaller(*auth.State, auth.Identity) error { return nil }

func (s *authServer) AuthStatus(ctx context.Context, _ *pb.AuthStatusRequest) (*pb.AuthStatusResponse, error) {
	users, header, err := s.readAuthState(ctx, allowAnyCaller)
	if err != nil {
		return nil, err
	}
	return &pb.AuthStatusResponse{Header: header, Enabled: users.Enabled(), AuthRevision: users.Revision()}, nil
}

// UserGet is allowed for admins and for the requested user.
func (s *authServer) UserGet(ctx context.Context, r *pb.AuthUserGetRequest) (*pb.AuthUserGetResponse, error) {
	users, header, err := s.readAuthState(ctx, func(users *auth.State, identity auth.Identity) error {
		if identity.User == r.Name {
			return nil
		}
		return users.CheckAdmin(identity)
	})
	if err != nil {
		return nil, err
	}
	roles, err := users.UserRoles(r.Name)
	if err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	return &pb.AuthUserGetResponse{Header: header, Roles: roles}, nil
}

func (s *authServer) UserList(ctx context.Context, _ *pb.AuthUserListRequest) (*pb.AuthUserListResponse, error) {
	users, header, err := s.readAuthState(ctx, (*auth.State).CheckAdmin)
	if err != nil {
		return nil, err
	}
	return &pb.AuthUserListResponse{Header: header, Users: users.UserNames()}, nil
}

// RoleGet is allowed for admins and for users who have the requested role.
func (s *authServer) RoleGet(ctx context.Context, r *pb.AuthRoleGetRequest) (*pb.AuthRoleGetResponse, error) {
	users, header, err := s.readAuthState(ctx, func(users *auth.State, identity auth.Identity) error {
		if users.HasRole(identity.User, r.Role) {
			return nil
		}
		return users.CheckAdmin(identity)
	})
	if err != nil {
		return nil, err
	}
	perms, err := users.RolePermissions(r.Role)
	if err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	return &pb.AuthRoleGetResponse{Header: header, Perm: perms}, nil
}

func (s *authServer) RoleList(ctx context.Context, _ *pb.AuthRoleListRequest) (*pb.AuthRoleListResponse, error) {
	users, header, err := s.readAuthState(ctx, (*auth.State).CheckAdmin)
	if err != nil {
		return nil, err
	}
	return &pb.AuthRoleListResponse{Header: header, Roles: users.RoleNames()}, nil
}
