// Package dispatch is an RPC's way in. Whether unary, inline or streaming, an RPC is routed to a keyspace
// (routing.go), passes that keyspace's Gate, and is admitted by its method's policy (admission.go). Only then does its
// handler run. The package knows no service.
package dispatch

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"metastore.io/metastore/server/rpc/budget"
	"metastore.io/metastore/server/rpc/call"
	"metastore.io/metastore/server/rpc/callmetrics"
	"metastore.io/metastore/server/rpc/codec"
	"metastore.io/metastore/server/rpc/grpcserver"
	"metastore.io/metastore/server/rpc/policy"
	"metastore.io/metastore/server/rpc/recorder"
)

// Options configures a Dispatcher. rpc.Options documents the fields that it shares.
type Options struct {
	// ResolveTenant returns the named tenant, or the error for its client. If it is nil, every RPC reaches the
	// default keyspace.
	ResolveTenant        func(ctx context.Context, name string) (*Keyspace, error)
	KeyspaceDomains      []string
	DefaultKeyspaceHosts []string
	RejectUnknownHosts   bool
	HasTenants           func() bool

	RedirectClients      bool
	LeaderLossTimeout    time.Duration
	SlowRequestThreshold time.Duration

	Codec          *codec.Codec
	ResponseBudget *budget.Budget
	GRPCMetrics    *callmetrics.GRPCMetrics
	RequestMetrics *callmetrics.RequestMetrics
	Recorder       *recorder.Recorder
	Logger         *slog.Logger
}

// Dispatcher receives the RPCs of all keyspaces of a member. It is safe for concurrent use.
type Dispatcher struct {
	opts Options
	// keyspaceDomains holds Options.KeyspaceDomains, each with a leading dot. They are sorted longest first,
	// because one domain may be nested in another.
	keyspaceDomains     []string
	unknownHostWarnings unknownHostWarnings
}

// New returns a member's Dispatcher.
func New(o Options) *Dispatcher {
	d := &Dispatcher{opts: o}
	for _, domain := range o.KeyspaceDomains {
		d.keyspaceDomains = append(d.keyspaceDomains, "."+strings.Trim(domain, "."))
	}
	slices.SortFunc(d.keyspaceDomains, func(a, b string) int { return len(b) - len(a) })
	return d
}

// ConfigureMethod puts a method behind the checks of its policy, and panics if the method has none. The transport
// has the services of defaultKeyspace, where every RPC starts.
func (d *Dispatcher) ConfigureMethod(defaultKeyspace *Keyspace, desc grpcserver.MethodDesc) grpcserver.MethodOptions {
	m := d.newMethod(desc)
	o := grpcserver.MethodOptions{
		HasSendTimeout: m.SendTimeout,
		UnaryInterceptor: func(ctx context.Context, r any, _ *grpc.UnaryServerInfo, h grpc.UnaryHandler) (any, error) {
			return call.ServeUnary(ctx, defaultKeyspace, d.parseMetadata(ctx, m), r, h)
		},
		StreamInterceptor: func(srv any, ss grpc.ServerStream, _ *grpc.StreamServerInfo, h grpc.StreamHandler) error {
			return m.Metrics.ServeAndCountStream(ss, func(ss grpc.ServerStream) error {
				return d.serveStream(defaultKeyspace, m, srv, ss, h)
			})
		},
	}
	if m.CanRunInline() {
		h := bindUnaryHandler(desc.UnaryHandler, desc.Service)
		o.InlineFactory = func(ctx context.Context) grpcserver.InlineHandler {
			return call.NewInlineHandler(ctx, defaultKeyspace, d.parseMetadata(ctx, m), h, d.opts.Codec)
		}
	}
	return o
}

func (d *Dispatcher) newMethod(desc grpcserver.MethodDesc) *call.Method {
	row := policy.ByMethod[desc.FullName()]
	if row == nil {
		panic(fmt.Sprintf("rpc: cannot register %s, because it has no row in policy.ByMethod", desc.FullName()))
	}
	if row.Audit.Level == 0 {
		row = &policy.Row{Audit: policy.AuditAdmin}
	}
	return &call.Method{
		Row:             *row,
		FullName:        desc.FullName(),
		IsStream:        desc.IsClientStream || desc.IsServerStream,
		IsBidirectional: desc.IsClientStream && desc.IsServerStream,
		SlowThreshold:   d.opts.SlowRequestThreshold,
		Metrics:         d.opts.GRPCMetrics.ForMethod(desc.ServiceName, desc.MethodInfo),
	}
}

func (d *Dispatcher) parseMetadata(ctx context.Context, m *call.Method) *call.Metadata {
	h := &call.Metadata{Method: m}
	if d.opts.ResolveTenant != nil {
		h.KeyspaceName, h.IsTenantKeyspace, h.RouteErr = d.keyspaceNameFromHost(ctx)
		routeByKeyspaceHeader(ctx, h)
		if !h.IsTenantKeyspace && h.RouteErr == nil && m.Data != policy.NoData {
			h.UnknownHost = d.findUnknownHostCaller(ctx)
		}
	}
	kind := "unary"
	if m.IsStream {
		kind = "stream"
	}
	version := metadata.ValueFromIncomingContext(ctx, rpctypes.MetadataClientAPIVersionKey)
	if len(version) == 0 || utf8.ValidString(version[0]) {
		h.RequestCounter = d.opts.RequestMetrics.RequestCounter(kind, version)
	}
	leader := metadata.ValueFromIncomingContext(ctx, rpctypes.MetadataRequireLeaderKey)
	h.RequiresLeader = len(leader) > 0 && leader[0] == rpctypes.MetadataHasLeader
	isGoClient := len(version) > 0
	h.AllowsRedirects = d.opts.RedirectClients
	h.FollowsRedirects = h.AllowsRedirects && isGoClient
	return h
}
