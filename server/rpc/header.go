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

// callHeader is what the header fields of a call say. Inline calls of a connection that have the same fields
// share it.
type callHeader struct {
	method *callmetrics.Method
	// keyspace is the name of the keyspace, if named is set. routeErr refuses the call.
	keyspace string
	named    bool
	routeErr error
	// calls counts the calls of the client's version; nil: the version is not valid.
	calls       prometheus.Counter
	needsLeader bool
	// accepted are the rules of the keyspace that have last accepted the client's certificate.
	accepted atomic.Pointer[access.Rules]
}

// readHeader reads the fields of a call. kind is unary or stream.
func (s *Server) readHeader(ctx context.Context, method, kind string) *callHeader {
	h := &callHeader{method: s.methods.Method(method)}
	h.keyspace, h.named, h.routeErr = s.router.named(ctx)
	if version := metadata.ValueFromIncomingContext(ctx, rpctypes.MetadataClientAPIVersionKey); len(version) == 0 || utf8.ValidString(version[0]) {
		h.calls = s.calls.Counter(kind, version)
	}
	leader := metadata.ValueFromIncomingContext(ctx, rpctypes.MetadataRequireLeaderKey)
	h.needsLeader = len(leader) > 0 && leader[0] == rpctypes.MetadataHasLeader
	return h
}

// admit counts a call, and refuses it if its fields ask for that. leader is 0 if there is none.
func (h *callHeader) admit(leader uint64) error {
	if h.calls == nil {
		return rpctypes.ErrGRPCInvalidClientAPIVersion
	}
	h.calls.Inc()
	if h.needsLeader && leader == 0 {
		return rpctypes.ErrGRPCNoLeader
	}
	return nil
}
