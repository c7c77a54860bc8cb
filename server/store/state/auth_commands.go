package state

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/engine"
)

// changesAuth reports whether commands of this kind change users, roles or permissions.
func (k Kind) changesAuth() bool {
	return k >= KindAuthEnable && k <= KindRoleRevokePermission && k != KindAuthenticate || k == KindRoleReplacePermission
}

// GrowsAuthState reports whether commands of this kind can increase the size of the stored users and roles.
func (k Kind) GrowsAuthState() bool {
	switch k {
	case KindUserAdd, KindUserChangePassword, KindUserGrantRole, KindRoleAdd, KindRoleGrantPermission, KindRoleReplacePermission:
		return true
	}
	return false
}

// authCommand changes users or roles, or issues a token. Everything except issuing a token requires the root
// role, which is checked before the body is decoded.
func (a *applier) authCommand(c Command) (proto.Message, error) {
	if c.Kind == KindAuthenticate {
		return a.authenticate(c.Body)
	}
	if err := a.auth.CheckAdmin(a.caller); err != nil {
		return nil, err
	}
	switch c.Kind {
	case KindAuthEnable:
		return a.authEnable(c.Body)
	case KindAuthDisable:
		return a.authDisable(c.Body)
	case KindUserAdd:
		return applyAuthChange(a, c.Body, &pb.AuthUserAddRequest{}, (*auth.State).AddUser, &pb.AuthUserAddResponse{Header: a.header()})
	case KindUserDelete:
		return a.userDelete(c.Body)
	case KindUserChangePassword:
		return a.userChangePassword(c.Body)
	case KindUserGrantRole:
		return applyAuthChange(a, c.Body, &pb.AuthUserGrantRoleRequest{}, (*auth.State).GrantRole, &pb.AuthUserGrantRoleResponse{Header: a.header()})
	case KindUserRevokeRole:
		return applyAuthChange(a, c.Body, &pb.AuthUserRevokeRoleRequest{}, (*auth.State).RevokeRole, &pb.AuthUserRevokeRoleResponse{Header: a.header()})
	case KindRoleAdd:
		return applyAuthChange(a, c.Body, &pb.AuthRoleAddRequest{}, (*auth.State).AddRole, &pb.AuthRoleAddResponse{Header: a.header()})
	case KindRoleDelete:
		return applyAuthChange(a, c.Body, &pb.AuthRoleDeleteRequest{}, (*auth.State).DeleteRole, &pb.AuthRoleDeleteResponse{Header: a.header()})
	case KindRoleGrantPermission:
		return applyAuthChange(a, c.Body, &pb.AuthRoleGrantPermissionRequest{}, (*auth.State).GrantPermission, &pb.AuthRoleGrantPermissionResponse{Header: a.header()})
	case KindRoleReplacePermission:
		return applyAuthChange(a, c.Body, &pb.AuthRoleGrantPermissionRequest{}, (*auth.State).ReplacePermission, &pb.AuthRoleGrantPermissionResponse{Header: a.header()})
	case KindRoleRevokePermission:
		return applyAuthChange(a, c.Body, &pb.AuthRoleRevokePermissionRequest{}, (*auth.State).RevokePermission, &pb.AuthRoleRevokePermissionResponse{Header: a.header()})
	}
	return nil, fmt.Errorf("kind %d: %w", c.Kind, ErrUnknownCommand)
}

// applyAuthChange decodes body into r, applies it to the auth state, and returns resp on success.
func applyAuthChange[R proto.Message](a *applier, body []byte, r R, change func(*auth.State, *engine.Batch, R) (*auth.State, error), resp proto.Message) (proto.Message, error) {
	if err := decode(body, r); err != nil {
		return nil, err
	}
	next, err := change(a.auth, a.batch, r)
	if err != nil {
		return nil, err
	}
	a.auth = next
	return resp, nil
}

func (a *applier) authEnable(body []byte) (proto.Message, error) {
	enable := func(s *auth.State, b *engine.Batch, _ *pb.AuthEnableRequest) (*auth.State, error) { return s.Enable(b) }
	return applyAuthChange(a, body, &pb.AuthEnableRequest{}, enable, &pb.AuthEnableResponse{Header: a.header()})
}

// authDisable disables authentication and invalidates all tokens.
func (a *applier) authDisable(body []byte) (proto.Message, error) {
	disable := func(s *auth.State, b *engine.Batch, _ *pb.AuthDisableRequest) (*auth.State, error) {
		if s.Enabled() {
			a.tokens.Clear()
		}
		return s.Disable(b), nil
	}
	return applyAuthChange(a, body, &pb.AuthDisableRequest{}, disable, &pb.AuthDisableResponse{Header: a.header()})
}

// userDelete deletes a user and invalidates the user's tokens.
func (a *applier) userDelete(body []byte) (proto.Message, error) {
	r := &pb.AuthUserDeleteRequest{}
	resp, err := applyAuthChange(a, body, r, (*auth.State).DeleteUser, &pb.AuthUserDeleteResponse{Header: a.header()})
	if err == nil {
		a.tokens.InvalidateUser(r.Name)
	}
	return resp, err
}

// userChangePassword changes a password and invalidates the user's tokens.
func (a *applier) userChangePassword(body []byte) (proto.Message, error) {
	r := &pb.AuthUserChangePasswordRequest{}
	resp, err := applyAuthChange(a, body, r, (*auth.State).ChangePassword, &pb.AuthUserChangePasswordResponse{Header: a.header()})
	if err == nil {
		a.tokens.InvalidateUser(r.Name)
	}
	return resp, err
}

// authenticate issues a simple token to a user whose password the proposer has verified. Every member learns
// the token by applying the command.
func (a *applier) authenticate(body []byte) (proto.Message, error) {
	r := &pb.InternalAuthenticateRequest{}
	if err := decode(body, r); err != nil {
		return nil, err
	}
	if err := a.auth.CheckAuthenticated(r.Name); err != nil {
		return nil, err
	}
	token := auth.SimpleToken(r.SimpleToken, a.index)
	a.tokens.Assign(token, a.auth.Account(r.Name))
	return &pb.AuthenticateResponse{Header: a.header(), Token: token}, nil
}
