package state

import (
	"google.golang.org/protobuf/proto"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/engine"
)

// applyAuthChange decodes body into r, applies it to the auth state, and returns resp on success.
func applyAuthChange[R proto.Message](
	a *applier, body []byte, r R, change func(*auth.State, *engine.Batch, R) (*auth.State, error), resp proto.Message,
) (proto.Message, error) {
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

func (a *applier) applyUserAdd(body []byte) (proto.Message, error) {
	resp := &pb.AuthUserAddResponse{Header: a.newResponseHeader()}
	return applyAuthChange(a, body, &pb.AuthUserAddRequest{}, (*auth.State).AddUser, resp)
}

func (a *applier) applyUserGrantRole(body []byte) (proto.Message, error) {
	resp := &pb.AuthUserGrantRoleResponse{Header: a.newResponseHeader()}
	return applyAuthChange(a, body, &pb.AuthUserGrantRoleRequest{}, (*auth.State).GrantRole, resp)
}

func (a *applier) applyUserRevokeRole(body []byte) (proto.Message, error) {
	resp := &pb.AuthUserRevokeRoleResponse{Header: a.newResponseHeader()}
	return applyAuthChange(a, body, &pb.AuthUserRevokeRoleRequest{}, (*auth.State).RevokeRole, resp)
}

func (a *applier) applyRoleAdd(body []byte) (proto.Message, error) {
	resp := &pb.AuthRoleAddResponse{Header: a.newResponseHeader()}
	return applyAuthChange(a, body, &pb.AuthRoleAddRequest{}, (*auth.State).AddRole, resp)
}

func (a *applier) applyRoleDelete(body []byte) (proto.Message, error) {
	resp := &pb.AuthRoleDeleteResponse{Header: a.newResponseHeader()}
	return applyAuthChange(a, body, &pb.AuthRoleDeleteRequest{}, (*auth.State).DeleteRole, resp)
}

func (a *applier) applyRoleGrantPermission(body []byte) (proto.Message, error) {
	resp := &pb.AuthRoleGrantPermissionResponse{Header: a.newResponseHeader()}
	return applyAuthChange(a, body, &pb.AuthRoleGrantPermissionRequest{}, (*auth.State).GrantPermission, resp)
}

func (a *applier) applyRoleReplacePermission(body []byte) (proto.Message, error) {
	resp := &pb.AuthRoleGrantPermissionResponse{Header: a.newResponseHeader()}
	return applyAuthChange(a, body, &pb.AuthRoleGrantPermissionRequest{}, (*auth.State).ReplacePermission, resp)
}

func (a *applier) applyRoleRevokePermission(body []byte) (proto.Message, error) {
	resp := &pb.AuthRoleRevokePermissionResponse{Header: a.newResponseHeader()}
	return applyAuthChange(a, body, &pb.AuthRoleRevokePermissionRequest{}, (*auth.State).RevokePermission, resp)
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
	resp, err := applyAuthChange(a, body, r, (*auth.State).ChangePassword,
		&pb.AuthUserChangePasswordResponse{Header: a.newResponseHeader()})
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
