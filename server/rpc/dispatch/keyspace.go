package dispatch

import (
	"context"
	"fmt"
	"path"
	"strings"

	"google.golang.org/grpc"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/rpc/authz"
	"metastore.io/metastore/server/rpc/call"
)

// Backend is the part of service.Backend that says whether the member can serve a keyspace.
type Backend interface {
	Status() raftgroup.Status
	IsCaughtUp() bool
	CaughtUp() <-chan struct{}
	LeaderChanged() <-chan struct{}
}

// Gate applies a keyspace's own limits and client CAs. It is safe for concurrent use, and returns gRPC status errors.
type Gate interface {
	// BudgetID returns the ID under which the memory budgets track the keyspace.
	BudgetID() uint32
	// AdmitUnary may suspend an inline RPC, and is then called again.
	AdmitUnary(c *call.Unary) error
	// FinishUnary returns the RPC's final outcome. It must not block.
	FinishUnary(c *call.Unary, response any, err error) (any, error)
	// AdmitStream returns the stream that the handler must use.
	AdmitStream(ctx context.Context, ss grpc.ServerStream) (grpc.ServerStream, error)
}

// Keyspace admits the RPCs of one keyspace, and passes them to the services that are registered with it.
type Keyspace struct {
	dispatcher *Dispatcher
	backend    Backend
	authorizer *authz.Authorizer
	gate       Gate
	// setStatusHeaders serves policy.FailWithStatusHeaders.
	setStatusHeaders func(context.Context)
	streamMonitors   streamMonitors

	// These maps are complete before the first RPC.
	serviceByName        map[string]any
	unaryHandlerByMethod map[string]grpc.UnaryHandler
}

// NewKeyspace returns a Keyspace without services.
func (d *Dispatcher) NewKeyspace(b Backend, a *authz.Authorizer, g Gate, setStatusHeaders func(context.Context)) *Keyspace {
	return &Keyspace{
		dispatcher:           d,
		backend:              b,
		authorizer:           a,
		gate:                 g,
		setStatusHeaders:     setStatusHeaders,
		streamMonitors:       newStreamMonitors(b, d.opts.LeaderLossTimeout),
		serviceByName:        map[string]any{},
		unaryHandlerByMethod: map[string]grpc.UnaryHandler{},
	}
}

// RegisterService implements grpc.ServiceRegistrar.
func (k *Keyspace) RegisterService(d *grpc.ServiceDesc, service any) {
	k.serviceByName[d.ServiceName] = service
	for _, m := range d.Methods {
		k.unaryHandlerByMethod["/"+d.ServiceName+"/"+m.MethodName] = bindUnaryHandler(m.Handler, service)
	}
}

// ServiceOf returns the registered service that has the method with this full name, or nil.
func (k *Keyspace) ServiceOf(method string) any {
	return k.serviceByName[strings.TrimPrefix(path.Dir(method), "/")]
}

// bindUnaryHandler converts a generated gRPC method handler into a grpc.UnaryHandler that takes an already
// decoded request. It does so by calling m once with an interceptor that captures the handler.
func bindUnaryHandler(m grpc.MethodHandler, service any) (bound grpc.UnaryHandler) {
	decode := func(any) error { return nil }
	capture := func(_ context.Context, _ any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
		bound = handler
		return nil, nil
	}
	if _, err := m(service, context.Background(), decode, capture); err != nil {
		// Generated handlers only return errors from decode and capture, which never fail.
		panic(fmt.Sprintf("rpc: failed to bind method handler: %v", err))
	}
	return bound
}
