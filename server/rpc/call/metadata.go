package call

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"metastore.io/metastore/server/rpc/access"
	"metastore.io/metastore/server/rpc/callmetrics"
	"metastore.io/metastore/server/rpc/policy"
)

// Method is a gRPC method with its policy and metrics, which are resolved once, at registration.
type Method struct {
	policy.Row
	FullName string // "/package.Service/Method"
	IsStream bool
	// IsBidirectional is set if both sides stream.
	IsBidirectional bool
	// SlowThreshold is the duration above which a unary RPC is logged as slow.
	SlowThreshold time.Duration
	Metrics       *callmetrics.MethodMetrics
}

// Metadata holds the parsed gRPC metadata of a request. RPCs that are served inline (on the goroutine
// that reads the connection) share one Metadata if their header fields are identical.
type Metadata struct {
	Method *Method
	// KeyspaceName is the name of the keyspace that the RPC addresses. It is valid only if IsTenantKeyspace
	// is set.
	KeyspaceName     string
	IsTenantKeyspace bool
	// HasKeyspaceHeader is set if metastorepb.KeyspaceHeader selects the keyspace.
	HasKeyspaceHeader bool
	// RouteErr is not nil if the RPC cannot be routed to a keyspace, and is then returned to the client.
	RouteErr error
	// UnknownHost is set if the RPC may have reached the default keyspace by mistake.
	UnknownHost *UnknownHostCaller
	// RequestCounter counts requests for the client's API version. It is nil if that version is invalid.
	RequestCounter prometheus.Counter
	RequiresLeader bool
	// AllowsRedirects is set if a member that is cut off may send the client to another, and FollowsRedirects if the
	// client is known to retry then.
	AllowsRedirects, FollowsRedirects bool
	// PolicyAtLastCertCheck is the keyspace's access policy at the time the client's certificate was last
	// accepted. The certificate is checked again only after the policy changes.
	PolicyAtLastCertCheck atomic.Pointer[access.Policy]
	// User and Client cache who the caller is, for package recorder.
	User   OnceString
	Client atomic.Pointer[Client]
}

// RecordAndValidateRequest increments the client request metric for an RPC. It returns an error if the client's
// API version is invalid, or if the client requires a leader and there is none (leader is 0).
func (h *Metadata) RecordAndValidateRequest(hasLeader bool) error {
	if h.RequestCounter == nil {
		return rpctypes.ErrGRPCInvalidClientAPIVersion
	}
	h.RequestCounter.Inc()
	if h.RequiresLeader && !hasLeader {
		return rpctypes.ErrGRPCNoLeader
	}
	return nil
}

// HasTenantCredentials reports whether the caller's token and certificate belong to a tenant.
func (h *Metadata) HasTenantCredentials() bool { return h.IsTenantKeyspace && !h.HasKeyspaceHeader }

// AllowsInlineMessages reports whether a stream's handler may take messages directly from the connection. Those to a
// tenant must pass its limits, in RecvMsg.
func (h *Metadata) AllowsInlineMessages() bool { return !h.IsTenantKeyspace }

// UnknownHostCaller is a client that addresses the default keyspace under an unknown host.
type UnknownHostCaller struct {
	Host, RemoteAddr string
	// Reported spares the RPCs that share a Metadata a lock.
	Reported atomic.Bool
}

// streamMetadataContextKey is the key of the *Metadata in the context of a streaming RPC.
type streamMetadataContextKey struct{}

// WithMetadata returns the context of a streaming RPC.
func WithMetadata(ctx context.Context, h *Metadata) context.Context {
	return context.WithValue(ctx, streamMetadataContextKey{}, h)
}

// noMethod stands for the work that is not part of an RPC, such as an HTTP health check.
var noMethod Method

// MetadataFromContext returns the metadata of the RPC that ctx belongs to, or nil.
func MetadataFromContext(ctx context.Context) *Metadata {
	if c := UnaryFromContext(ctx); c != nil {
		return c.Metadata
	}
	h, _ := ctx.Value(streamMetadataContextKey{}).(*Metadata)
	return h
}

// MethodFromContext returns the method of the RPC that ctx belongs to, or noMethod.
func MethodFromContext(ctx context.Context) *Method {
	if h := MetadataFromContext(ctx); h != nil {
		return h.Method
	}
	return &noMethod
}
