package rpc

import (
	"context"
	"sync/atomic"
	"unicode/utf8"

	"github.com/prometheus/client_golang/prometheus"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/metadata"

	"metastore.io/metastore/server/rpc/access"
	"metastore.io/metastore/server/rpc/callmetrics"
)

// callMetadata holds the parsed request metadata of an RPC. Inline calls with identical header fields on one
// connection share a callMetadata.
type callMetadata struct {
	methodMetrics *callmetrics.MethodMetrics
	// keyspaceName is the requested keyspace, and is valid only if isTenantKeyspace is set. A non-nil
	// routeErr rejects the RPC.
	keyspaceName     string
	isTenantKeyspace bool
	routeErr         error
	// requestCounter counts requests for the client's API version. It is nil if that version is invalid.
	requestCounter prometheus.Counter
	requiresLeader bool
	// certAcceptedByPolicy is the access policy that last accepted the client's certificate.
	certAcceptedByPolicy atomic.Pointer[access.Policy]
}

// parseCallMetadata parses the metadata of an RPC. kind is "unary" or "stream".
func (s *Server) parseCallMetadata(ctx context.Context, method, kind string) *callMetadata {
	h := &callMetadata{methodMetrics: s.grpcMetrics.ForMethod(method)}
	h.keyspaceName, h.isTenantKeyspace, h.routeErr = s.keyspaceRouter.keyspaceName(ctx)
	if version := metadata.ValueFromIncomingContext(ctx, rpctypes.MetadataClientAPIVersionKey); len(version) == 0 || utf8.ValidString(version[0]) {
		h.requestCounter = s.requestMetrics.RequestCounter(kind, version)
	}
	leader := metadata.ValueFromIncomingContext(ctx, rpctypes.MetadataRequireLeaderKey)
	h.requiresLeader = len(leader) > 0 && leader[0] == rpctypes.MetadataHasLeader
	return h
}

// countAndValidateCall counts an RPC. It rejects the RPC if the client's API version is invalid, or if the client requires a
// leader and leader is 0.
func (h *callMetadata) countAndValidateCall(leader uint64) error {
	if h.requestCounter == nil {
		return rpctypes.ErrGRPCInvalidClientAPIVersion
	}
	h.requestCounter.Inc()
	if h.requiresLeader && leader == 0 {
		return rpctypes.ErrGRPCNoLeader
	}
	return nil
}
