package service

import (
	"context"
	"encoding/base64"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/rpc/requests"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/state"
)

// authServer implements etcd's Auth service. Permissions for a change are checked when the change is applied.
// Passwords are hashed before they are proposed.
type authServer struct {
	*Keyspace
	pb.UnsafeAuthServer
}

// checkAuthStoreSize rejects a change that would grow the users and roles beyond their limit.
func (s *authServer) checkAuthStoreSize(kind state.CommandKind, r proto.Message) error {
	if p, ok := r.(*pb.AuthUserChangePasswordRequest); ok && len(p.HashedPassword) < 200 {
		return nil // a user must be able to replace a leaked password even if the auth store is full
	}
	limit := s.limits.MaxAuthStoreBytes()
	if limit < 0 || !kind.AddsAuthData() || s.backend.Keyspace().Auth().SizeBytes()+proto.Size(r) <= limit {
		return nil
	}
	return status.Errorf(codes.ResourceExhausted,
		"etcdserver: the users and roles of a keyspace must not exceed %d bytes", limit)
}

// proposeAuthChange proposes a change to the auth store and returns its typed response.
func proposeAuthChange[R proto.Message](ctx context.Context, s *authServer, kind state.CommandKind, r proto.Message) (R, error) {
	if err := s.checkAuthStoreSize(kind, r); err != nil {
		var none R
		return none, err
	}
	m, err := s.propose(ctx, kind, r)
	resp, _ := m.(R)
	return resp, err
}

func (s *authServer) AuthEnable(ctx context.Context, r *pb.AuthEnableRequest) (*pb.AuthEnableResponse, error) {
	return proposeAuthChange[*pb.AuthEnableResponse](ctx, s, state.KindAuthEnable, r)
}

func (s *authServer) AuthDisable(ctx context.Context, r *pb.AuthDisableRequest) (*pb.AuthDisableResponse, error) {
	return proposeAuthChange[*pb.AuthDisableResponse](ctx, s, state.KindAuthDisable, r)
}

// Authenticate verifies a password and returns a token. If the auth store changed while the token was being
// issued, the password is verified again.
func (s *authServer) Authenticate(ctx context.Context, r *pb.AuthenticateRequest) (*pb.AuthenticateResponse, error) {
	if err := s.backend.ReadBarrier(ctx); err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	for {
		var users *auth.State
		err := s.passwordLimiter.runHash(ctx, func() error {
			users = s.backend.Keyspace().Auth()
			return users.CheckPassword(r.Name, r.Password)
		})
		if err != nil {
			return nil, rpcerr.ToGRPC(err)
		}
		resp, err := s.issueToken(ctx, r.Name, users.Revision())
		if err != nil {
			return nil, err
		}
		if s.backend.Keyspace().Auth().Revision() == users.Revision() {
			return resp, nil
		}
		if ctx.Err() != nil {
			return nil, rpcerr.ToGRPC(ctx.Err())
		}
	}
}

// issueToken returns a new token for a user. A simple token is replicated through Raft so that every member
// knows it. A JWT needs no proposal, because members verify its signature.
func (s *authServer) issueToken(ctx context.Context, user string, rev uint64) (*pb.AuthenticateResponse, error) {
	scheme := s.member.Auth.TokenScheme
	if scheme.TokensDisabled {
		return nil, rpcerr.ToGRPC(auth.ErrAuthFailed)
	}
	if scheme.JWT != nil {
		token, err := s.authorizer.SignJWT(user, rev)
		if err != nil {
			return nil, rpcerr.ToGRPC(err)
		}
		return &pb.AuthenticateResponse{Header: s.newResponseHeaderAt(s.backend.Keyspace().KV().Rev()), Token: token}, nil
	}
	r := &pb.InternalAuthenticateRequest{Name: user, SimpleToken: auth.NewTokenSecret()}
	m, err := s.proposeAs(ctx, auth.Identity{}, state.KindAuthenticate, r)
	resp, _ := m.(*pb.AuthenticateResponse)
	return resp, err
}

func (s *authServer) hashPassword(ctx context.Context, password string) (hash string, err error) {
	err = s.passwordLimiter.runHash(ctx, func() (err error) {
		hash, err = auth.HashPassword(password, auth.BcryptCostOrDefault(s.member.Auth.BcryptCost))
		return err
	})
	return hash, err
}

func (s *authServer) UserAdd(ctx context.Context, r *pb.AuthUserAddRequest) (*pb.AuthUserAddResponse, error) {
	if err := requests.CheckUserOrRoleName(r.Name); err != nil {
		return nil, err
	}
	if !r.GetOptions().GetNoPassword() {
		var err error
		if r.HashedPassword, err = s.hashPassword(ctx, r.Password); err != nil {
			return nil, rpcerr.ToGRPC(err)
		}
	}
	r.Password = ""
	return proposeAuthChange[*pb.AuthUserAddResponse](ctx, s, state.KindUserAdd, r)
}

// UserChangePassword accepts either a password or, as etcd does, a hash computed by the client.
func (s *authServer) UserChangePassword(
	ctx context.Context, r *pb.AuthUserChangePasswordRequest,
) (*pb.AuthUserChangePasswordResponse, error) {
	if r.Password != "" {
		var err error
		if r.HashedPassword, err = s.hashPassword(ctx, r.Password); err != nil {
			return nil, rpcerr.ToGRPC(err)
		}
	} else if hash, err := base64.StdEncoding.DecodeString(r.HashedPassword); err == nil {
		// A hash that is not valid base64 is rejected later.
		if err := s.CheckPasswordHash(r.Name, hash); err != nil {
			return nil, err
		}
	}
	r.Password = ""
	return proposeAuthChange[*pb.AuthUserChangePasswordResponse](ctx, s, state.KindUserChangePassword, r)
}

func (s *authServer) UserDelete(ctx context.Context, r *pb.AuthUserDeleteRequest) (*pb.AuthUserDeleteResponse, error) {
	return proposeAuthChange[*pb.AuthUserDeleteResponse](ctx, s, state.KindUserDelete, r)
}

func (s *authServer) UserGrantRole(ctx context.Context, r *pb.AuthUserGrantRoleRequest) (*pb.AuthUserGrantRoleResponse, error) {
	return proposeAuthChange[*pb.AuthUserGrantRoleResponse](ctx, s, state.KindUserGrantRole, r)
}

func (s *authServer) UserRevokeRole(ctx context.Context, r *pb.AuthUserRevokeRoleRequest) (*pb.AuthUserRevokeRoleResponse, error) {
	return proposeAuthChange[*pb.AuthUserRevokeRoleResponse](ctx, s, state.KindUserRevokeRole, r)
}

func (s *authServer) RoleAdd(ctx context.Context, r *pb.AuthRoleAddRequest) (*pb.AuthRoleAddResponse, error) {
	if err := requests.CheckUserOrRoleName(r.Name); err != nil {
		return nil, err
	}
	return proposeAuthChange[*pb.AuthRoleAddResponse](ctx, s, state.KindRoleAdd, r)
}

func (s *authServer) RoleDelete(ctx context.Context, r *pb.AuthRoleDeleteRequest) (*pb.AuthRoleDeleteResponse, error) {
	return proposeAuthChange[*pb.AuthRoleDeleteResponse](ctx, s, state.KindRoleDelete, r)
}

// RoleGrantPermission grants a permission, replacing the role's earlier grants for the same range. Below
// state.FeatureLevelReplacePermission, the cluster may contain old members that cannot replace a grant. The
// earlier grant is then revoked in a separate proposal first.
func (s *authServer) RoleGrantPermission(
	ctx context.Context, r *pb.AuthRoleGrantPermissionRequest,
) (*pb.AuthRoleGrantPermissionResponse, error) {
	m, err := s.KeyspaceForRead(ctx, false)
	if err != nil {
		return nil, err
	}
	if m.FeatureLevel() >= state.FeatureLevelReplacePermission {
		return proposeAuthChange[*pb.AuthRoleGrantPermissionResponse](ctx, s, state.KindRoleReplacePermission, r)
	}
	if m.Auth().GrantWouldDuplicatePermission(r.Name, r.Perm) {
		revoke := &pb.AuthRoleRevokePermissionRequest{Role: r.Name, Key: r.Perm.Key, RangeEnd: r.Perm.RangeEnd}
		_, err := s.RoleRevokePermission(ctx, revoke)
		if err != nil && !errors.Is(err, rpctypes.ErrGRPCPermissionNotGranted) {
			return nil, err
		}
	}
	return proposeAuthChange[*pb.AuthRoleGrantPermissionResponse](ctx, s, state.KindRoleGrantPermission, r)
}

func (s *authServer) RoleRevokePermission(
	ctx context.Context, r *pb.AuthRoleRevokePermissionRequest,
) (*pb.AuthRoleRevokePermissionResponse, error) {
	return proposeAuthChange[*pb.AuthRoleRevokePermissionResponse](ctx, s, state.KindRoleRevokePermission, r)
}
