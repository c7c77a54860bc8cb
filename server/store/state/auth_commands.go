package state

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/engine"
)

// changesAuth reports whether commands of this kind change users, roles or permissions.
func (k CommandKind) changesAuth() bool {
	return k >= KindAuthEnable && k <= KindRoleRevokePermission && k != KindAuthenticate || k == KindRoleReplacePermission
}

// AddsAuthData reports whether commands of this kind can increase the size of the stored users and roles.
func (k CommandKind) AddsAuthData() bool {
	switch k {
	case KindUserAdd, KindUserChangePassword, KindUserGrantRole, KindRoleAdd, KindRoleGrantPermission, KindRoleReplacePermission:
		return true
	}
	return false
}

// applyAuthCommand changes users or roles, or issues a token. Everything except issuing a token requires the root
// role, which is checked before the body is decoded.
func (a *applier) applyAuthCommand(c Command) (proto.Message, error) {
	if c.Kind == KindAuthenticate {
		return a.applyAuthenticate(c.Body)
	}
	if err := a.authState.CheckAdmin(a.callerIdentity); err != nil {
		return nil, err
	}
	switch c.Kind {
	case KindAuthEnable:
		return a.applyAuthEnable(c.Body)
	case KindAuthDisable:
		return a.applyAuthDisable(c.Body)
	case KindUserAdd:
		return applyAuthChange(a, c.Body, &pb.AuthUserAddRequest{}, (*auth.State).AddUser, &pb.AuthUserAddResponse{Header: a.newResponseHeader()})
	case KindUserDelete:
		return a.applyUserDelete(c.Body)
	case KindUserChangePassword:
		return a.applyUserChangePassword(c.Body)
	case KindUserGrantRole:
		return applyAuthChange(a, c.Body, &pb.AuthUserGrantRoleRequest{}, (*auth.State).GrantRole, &pb.AuthUserGrantRoleResponse{Header: a.newResponseHeader()})
	case KindUserRevokeRole:
		return applyAuthChange(a, c.Body, &pb.AuthUserRevokeRoleRequest{}, (*auth.State).RevokeRole, &pb.AuthUserRevokeRoleResponse{Header: a.newResponseHeader()})
	case KindRoleAdd:
		return applyAuthChange(a, c.Body, &pb.AuthRoleAddRequest{}, (*auth.State).AddRole, &pb.AuthRoleAddResponse{Header: a.newResponseHeader()})
	case KindRoleDelete:
		return applyAuthChange(a, c.Body, &pb.AuthRoleDeleteRequest{}, (*auth.State).DeleteRole, &pb.AuthRoleDeleteResponse{Header: a.newResponseHeader()})
	case KindRoleGrantPermission:
		return applyAuthChange(a, c.Body, &pb.AuthRoleGrantPermissionRequest{}, (*auth.State).GrantPermission, &pb.AuthRoleGrantPermissionResponse{Header: a.newResponseHeader()})
	case KindRoleReplacePermission:
		return applyAuthChange(a, c.Body, &pb.AuthRoleGrantPermissionRequest{}, (*auth.State).ReplacePermission, &pb.AuthRoleGrantPermissionResponse{Header: a.newResponseHeader()})
	case KindRoleRevokePermission:
		return applyAuthChange(a, c.Body, &pb.AuthRoleRevokePermissionRequest{}, (*auth.State).RevokePermission, &pb.AuthRoleRevokePermissionResponse{Header: a.newResponseHeader()})
	}
	return nil, fmt.Errorf("command kind %d: %w", c.Kind, ErrUnknownCommand)
}

// applyAuthChange decodes body into r, applies it to the auth state, and returns resp on success.
func applyAuthChange[R proto.Message](a *applier, body []byte, r R, change func(*auth.State, *engine.Batch, R) (*auth.State, error), resp proto.Message) (proto.Message, error) {
	if err := decodeCommandBody(body, r); err != nil {
		return nil, err
	}
	next, err := change(a.authState, a.engineBatch, r)
	if err != nil {
		return nil, err
	}
	a.authState = next
	return resp, nil
}

func (a *applier) applyAuthEnable(body []byte) (proto.Message, error) {
	enable := func(s *auth.State, b *engine.Batch, _ *pb.AuthEnableRequest) (*auth.State, error) { return s.Enable(b) }
	return applyAuthChange(a, body, &pb.AuthEnableRequest{}, enable, &pb.AuthEnableResponse{Header: a.newResponseHeader()})
}

// applyAuthDisable disables authentication and invalidates all tokens.
func (a *applier) applyAuthDisable(body []byte) (proto.Message, error) {
	disable := func(s *auth.State, b *engine.Batch, _ *pb.AuthDisableRequest) (*auth.State, error) {
		if s.Enabled() {
			a.tokens.Clear()
		}
		return s.Disable(b), nil
	}
	return applyAuthChange(a, body, &pb.AuthDisableRequest{}, disable, &pb.AuthDisableResponse{Header: a.newResponseHeader()})
}

// applyUserDelete deletes a user and invalidates the user's tokens.
func (a *applier) applyUserDelete(body []byte) (proto.Message, error) {
	r := &pb.AuthUserDeleteRequest{}
	resp, err := applyAuthChange(a, body, r, (*auth.State).DeleteUser, &pb.AuthUserDeleteResponse{Header: a.newResponseHeader()})
	if err == nil {
		a.tokens.InvalidateUser(r.Name)
	}
	return resp, err
}

// applyUserChangePassword changes a password and invalidates the user's tokens.
func (a *applier) applyUserChangePassword(body []byte) (proto.Message, error) {
	r := &pb.AuthUserChangePasswordRequest{}
	resp, err := applyAuthChange(a, body, r, (*auth.State).ChangePassword, &pb.AuthUserChangePasswordResponse{Header: a.newResponseHeader()})
	if err == nil {
		a.tokens.InvalidateUser(r.Name)
	}
	return resp, err
}

// applyAuthenticate issues a simple token to a user whose password the proposer has verified. Every member learns
// the token by applying the command.
func (a *applier) applyAuthenticate(body []byte) (proto.Message, error) {
	r := &pb.InternalAuthenticateRequest{}
	if err := decodeCommandBody(body, r); err != nil {
		return nil, err
	}
	if err := a.authState.CheckMayIssueToken(r.Name); err != nil {
		return nil, err
	}
	token := auth.FormatSimpleToken(r.SimpleToken, a.entryIndex)
	a.tokens.AddToken(token, a.authState.SnapshotUser(r.Name))
	return &pb.AuthenticateResponse{Header: a.newResponseHeader(), Token: token}, nil
}
