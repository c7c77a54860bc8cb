package rpc

import (
	"context"
	"net/http"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/rpc/admin"
	"metastore.io/metastore/server/rpc/call"
	"metastore.io/metastore/server/rpc/limits"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/rpc/service"
	"metastore.io/metastore/server/store/state"
)

// Keyspaces manages all keyspaces except the default one, across all Raft groups. It is safe for
// concurrent use.
type Keyspaces interface {
	admin.KeyspaceCatalog
	// BackendFor returns the Backend of a keyspace, which must be ready to serve requests.
	BackendFor(k *state.Keyspace) service.Backend
	// LastKeyspaceDeletionIndex returns the Raft index of the most recent keyspace deletion, or 0 if no keyspace has ever
	// been deleted.
	LastKeyspaceDeletionIndex() uint64
}

// tenant is a keyspace other than the default one. An idle tenant has no goroutines or timers.
type tenant struct {
	*keyspace
	limits *limits.Tenant
	// restoreLock is held while the tenant restores the keyspace through this member.
	restoreLock chan struct{}
	// httpHandler returns the handler for the HTTP endpoints other than the gateway. It is built on first use.
	httpHandler func() http.Handler
}

func (s *Server) newTenant(k *state.Keyspace) *tenant {
	b := s.opts.Keyspaces.BackendFor(k)
	t := &tenant{limits: limits.NewTenant(s.tenantLimits, b), restoreLock: make(chan struct{}, 1)}
	t.keyspace = s.newKeyspace(b, s.defaultKeyspace.authorizer.ForTenant(b), t.limits, tenantView{}, prometheus.NewRegistry())
	t.httpHandler = sync.OnceValue(t.endpoints.KeyspaceHandler)
	metastorepb.RegisterKeyspacesServer(t.target, tenantRestoreServer{keyspaces: s.keyspacesService, tenant: t})
	return t
}

// tenantCache holds the tenants that have been used.
type tenantCache struct {
	mu sync.RWMutex
	// byOriginalID is keyed by the ID that stays the same when a keyspace moves to another Raft group.
	byOriginalID map[state.KeyspaceID]*tenant
}

// findTenant returns the API of the named keyspace, or nil if the keyspace is unknown to this member or not ready.
func (s *Server) findTenant(name string) *tenant {
	k := s.opts.Keyspaces.FindKeyspace(name)
	if k == nil || !k.IsServable() {
		return nil
	}
	return s.getOrCreateTenant(k)
}

// getOrCreateTenant returns the API of a keyspace, creating it on first use.
func (s *Server) getOrCreateTenant(k *state.Keyspace) *tenant {
	origin := s.opts.Keyspaces.OriginalKeyspaceID(k.ID())
	s.tenants.mu.RLock()
	t := s.tenants.byOriginalID[origin]
	s.tenants.mu.RUnlock()
	if t != nil {
		return t
	}
	s.tenants.mu.Lock()
	defer s.tenants.mu.Unlock()
	if t = s.tenants.byOriginalID[origin]; t == nil {
		// Evict deleted keyspaces; a full scan is fine, because keyspaces are rarely created or deleted.
		for id, old := range s.tenants.byOriginalID {
			if old.backend.Keyspace().IsDeleted() {
				delete(s.tenants.byOriginalID, id)
			}
		}
		t = s.newTenant(k)
		s.tenants.byOriginalID[origin] = t
	}
	return t
}

// rejectedRequestCount returns how many requests and watchers this member has rejected because of the keyspace's
// limits. It returns 0, without creating a tenant, for a keyspace that has not been used.
func (s *Server) rejectedRequestCount(k *state.Keyspace) uint64 {
	s.tenants.mu.RLock()
	defer s.tenants.mu.RUnlock()
	if t := s.tenants.byOriginalID[s.opts.Keyspaces.OriginalKeyspaceID(k.ID())]; t != nil {
		return t.limits.RejectedRequestCount.Load()
	}
	return 0
}

// resolveTenant returns the API of the named keyspace. The keyspace may just have been created through another
// member, so this member catches up before it reports that the keyspace does not exist.
func (s *Server) resolveTenant(ctx context.Context, name string) (*tenant, error) {
	if t := s.findTenant(name); t != nil {
		return t, nil
	}
	if err := call.SuspendIfInline(ctx); err != nil {
		return nil, err
	}
	if err := s.opts.Keyspaces.AwaitKeyspace(ctx, name); err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	if t := s.findTenant(name); t != nil {
		return t, nil
	}
	if s.opts.Keyspaces.FindKeyspace(name) != nil {
		return nil, status.Errorf(codes.Unavailable, "keyspace %q is being imported", name)
	}
	return nil, status.Errorf(codes.NotFound, "keyspace %q not found", name)
}
