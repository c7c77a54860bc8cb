package rpc

import (
	"context"
	"errors"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/auth"
)

// Every RPC, whether unary, inline or streaming, passes through route and then admit, which enforce its method's
// policy. The request that they take is nil for a stream.

// catchUpTimeout is how long a unary RPC waits for a restarted member to catch up. It matches how long etcd waits
// for a leader.
const catchUpTimeout = 7 * time.Second

// route returns the tenant that an RPC addresses, or nil for the default keyspace, whose Server s must be.
func (s *Server) route(ctx context.Context, h *callMetadata, request any) (*tenantAPI, error) {
	if h.unknownHostCaller != nil {
		return nil, s.keyspaceRouter.admitUnknownHostCaller(h.unknownHostCaller, request)
	}
	if h.routeErr != nil || !h.isTenantKeyspace {
		return nil, h.routeErr
	}
	api, err := s.keyspaceRouter.resolveTenant(ctx, h.keyspaceName)
	if err == nil && !h.method.tenants {
		return nil, status.Errorf(codes.PermissionDenied, "%s is for the default keyspace only",
			strings.TrimPrefix(h.method.fullName, "/"))
	}
	return api, err
}

// admit returns an error unless the member can serve an RPC and the caller may make it. s is the Server that the
// RPC was routed to. The order of the errors is etcd's.
//
// A unary RPC first waits for a restarted member to catch up. A stream waits without a time limit, so it first gets
// the errors that make its client try another member.
func (s *Server) admit(ctx context.Context, h *callMetadata, request any) error {
	m := h.method
	if !m.isStream {
		if err := s.awaitCatchUp(ctx, m); err != nil {
			return err
		}
	}
	st := s.backend.Status()
	if st.IsLearner && !m.learner.matches(request) {
		return rpctypes.ErrGRPCNotSupportedForLearner
	}
	// Without a leader, the RPC may wait a long time. Move it to its own goroutine, where its deadline is
	// enforced.
	if st.LeaderID == 0 {
		if err := suspendIfInline(ctx); err != nil {
			return err
		}
	}
	if err := h.recordAndValidateRequest(st.LeaderID); err != nil {
		return err
	}
	if m.isStream {
		if err := s.awaitCatchUp(ctx, m); err != nil {
			return err
		}
	}
	return s.checkCaller(ctx, &m.methodPolicy, request)
}

// awaitCatchUp applies the method's catchUpRule.
func (s *Server) awaitCatchUp(ctx context.Context, m *registeredMethod) error {
	if s.backend.IsCaughtUp() {
		return nil
	}
	switch m.beforeCatchUp {
	case serveAtOnce:
		return nil
	case failWithStatusHeaders:
		s.setStatusHeaders(ctx)
		return rpctypes.ErrGRPCNoLeader
	case waitForCatchUp:
	}
	if err := suspendIfInline(ctx); err != nil {
		return err
	}
	var timeout <-chan time.Time
	if !m.isStream {
		timeout = time.After(catchUpTimeout)
	}
	select {
	case <-s.backend.CaughtUp():
		return nil
	case <-timeout:
	case <-ctx.Done():
		if errors.Is(ctx.Err(), context.Canceled) {
			return rpcerr.ToGRPC(ctx.Err())
		}
	}
	return rpctypes.ErrGRPCNoLeader
}

// checkCaller applies the policy's callerRule.
func (s *Server) checkCaller(ctx context.Context, p *methodPolicy, request any) error {
	rule := p.caller
	if p.anyUserIf.matches(request) {
		rule = anyUser
	}
	switch rule {
	case anyone, checkedByHandler, checkedOnApply:
		return nil
	case anyUser:
		_, err := s.authorize(ctx, (*auth.State).CheckCallerAuthenticated)
		return err
	case rootRole:
		return s.authorizeAdmin(ctx)
	case nobody:
	}
	return rpctypes.ErrGRPCPermissionDenied
}
