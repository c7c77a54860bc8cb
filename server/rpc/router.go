package rpc

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"

	"metastore.io/metastore/server/rpc/access"
	"metastore.io/metastore/server/rpc/admin"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/state"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

// keyspaceRouter selects the keyspace for an RPC by its host name. With the domain stores.example.org,
// shop.stores.example.org routes to the keyspace shop. Only host names outside all configured domains reach
// the default keyspace.
type keyspaceRouter struct {
	defaultServer *Server
	// keyspaceDomains holds Options.KeyspaceDomains, each with a leading dot. They are sorted longest first,
	// because one domain may be nested in another. If the list is empty, no host name routes to a tenant
	// keyspace.
	keyspaceDomains []string
	// keyspacesService implements the Keyspaces service. It also serves the restores that tenants send to
	// their own endpoints.
	keyspacesService *admin.KeyspacesServer

	mu sync.RWMutex
	// tenantByOriginalID caches the tenantAPI of each keyspace that has been used. The key is the keyspace's
	// original ID, which stays the same when the keyspace moves to another Raft group.
	tenantByOriginalID map[state.KeyspaceID]*tenantAPI

	clientCATracker     *access.CATracker
	unknownHostWarnings unknownHostWarnings
}

func newKeyspaceRouter(s *Server) *keyspaceRouter {
	r := &keyspaceRouter{
		defaultServer: s, clientCATracker: access.NewCATracker(s.opts.IsTrustedClientCA),
		tenantByOriginalID: map[state.KeyspaceID]*tenantAPI{},
	}
	r.keyspacesService = admin.NewKeyspacesServer(s.adminOptions())
	for _, domain := range s.opts.KeyspaceDomains {
		r.keyspaceDomains = append(r.keyspaceDomains, "."+strings.Trim(domain, "."))
	}
	slices.SortFunc(r.keyspaceDomains, func(a, b string) int { return len(b) - len(a) })
	return r
}

// errAuthoritySNIMismatch rejects an RPC whose :authority selects a different keyspace than the server name of the
// TLS handshake. HTTP/2 clients may reuse one connection for several host names.
var errAuthoritySNIMismatch = status.Error(codes.PermissionDenied, "the request's :authority header and the connection's TLS "+
	"server name refer to different keyspaces")

// keyspaceName returns the name of the keyspace that an RPC addresses. isTenant is false for the default
// keyspace.
func (r *keyspaceRouter) keyspaceName(ctx context.Context) (name string, isTenant bool, err error) {
	if r == nil || len(r.keyspaceDomains) == 0 {
		return "", false, nil
	}
	if host := metadata.ValueFromIncomingContext(ctx, ":authority"); len(host) > 0 {
		name, isTenant = r.parseKeyspaceHost(host[0])
	}
	if p, ok := peer.FromContext(ctx); ok {
		if info, ok := p.AuthInfo.(credentials.TLSInfo); ok {
			return name, isTenant, r.checkTLSServerName(name, isTenant, info.State.ServerName)
		}
	}
	return name, isTenant, nil
}

// checkTLSServerName verifies that the TLS server name selects the same keyspace as the RPC.
func (r *keyspaceRouter) checkTLSServerName(name string, isTenant bool, serverName string) error {
	if handshakeName, inDomain := r.parseKeyspaceHost(serverName); handshakeName != name || inDomain != isTenant {
		return errAuthoritySNIMismatch
	}
	return nil
}

// parseKeyspaceHost extracts NAME from a host name of the form NAME.DOMAIN, with an optional port. inDomain
// is false if the host name is not under any configured keyspace domain. Unusual spellings of a host name
// under such a domain still count as inDomain, so that they are never routed to the default keyspace.
func (r *keyspaceRouter) parseKeyspaceHost(host string) (name string, inDomain bool) {
	host = strings.TrimLeft(host, "[")
	if i := strings.IndexAny(host, ":]"); i >= 0 {
		host = host[:i]
	}
	host = strings.TrimRight(host, ".")
	for _, domain := range r.keyspaceDomains {
		if n := len(host) - len(domain); n >= 0 && strings.EqualFold(host[n:], domain) {
			return strings.ToLower(host[:n]), true
		}
	}
	return "", false
}

// findTenant returns the API of the named keyspace, or nil if the keyspace is unknown to this member or not ready.
func (r *keyspaceRouter) findTenant(name string) *tenantAPI {
	k := r.defaultServer.opts.Keyspaces.FindKeyspace(name)
	if k == nil || !k.IsServable() {
		return nil
	}
	return r.getOrCreateTenant(k)
}

// getOrCreateTenant returns the API of a keyspace, creating it on first use.
func (r *keyspaceRouter) getOrCreateTenant(k *state.Keyspace) *tenantAPI {
	origin := r.defaultServer.opts.Keyspaces.OriginalKeyspaceID(k.ID())
	r.mu.RLock()
	api := r.tenantByOriginalID[origin]
	r.mu.RUnlock()
	if api != nil {
		return api
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if api = r.tenantByOriginalID[origin]; api == nil {
		// Evict deleted keyspaces; a full scan is fine, because keyspaces are rarely created or deleted.
		for id, old := range r.tenantByOriginalID {
			if old.server.backend.Keyspace().IsDeleted() {
				delete(r.tenantByOriginalID, id)
			}
		}
		api = newTenantAPI(r.defaultServer, k)
		r.tenantByOriginalID[origin] = api
	}
	return api
}

// rejectedRequestCount returns how many requests and watchers this member has rejected because of the keyspace's
// limits. It returns 0, without creating a tenantAPI, for a keyspace that has not been used.
func (r *keyspaceRouter) rejectedRequestCount(k *state.Keyspace) uint64 {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if api := r.tenantByOriginalID[r.defaultServer.opts.Keyspaces.OriginalKeyspaceID(k.ID())]; api != nil {
		return api.rejectedRequestCount.Load()
	}
	return 0
}

// resolveTenant returns the API of the named keyspace. The keyspace may just have been created through another
// member, so this member catches up before it reports that the keyspace does not exist.
func (r *keyspaceRouter) resolveTenant(ctx context.Context, name string) (*tenantAPI, error) {
	if api := r.findTenant(name); api != nil {
		return api, nil
	}
	if err := suspendIfInline(ctx); err != nil {
		return nil, err
	}
	if err := r.defaultServer.opts.Keyspaces.AwaitKeyspace(ctx, name); err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	if api := r.findTenant(name); api != nil {
		return api, nil
	}
	if r.defaultServer.opts.Keyspaces.FindKeyspace(name) != nil {
		return nil, status.Errorf(codes.Unavailable, "keyspace %q is being imported", name)
	}
	return nil, status.Errorf(codes.NotFound, "keyspace %q not found", name)
}

// RegisterService implements grpc.ServiceRegistrar. The transport never calls a tenant's services directly;
// the Server of the default keyspace dispatches to the methods whose policy allows tenants.
func (a *tenantAPI) RegisterService(d *grpc.ServiceDesc, service any) {
	a.serviceByName[d.ServiceName] = service
	for _, m := range d.Methods {
		a.unaryHandlerByMethod["/"+d.ServiceName+"/"+m.MethodName] = bindUnaryHandler(m.Handler, service)
	}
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

// serviceForStreamMethod returns the tenant's implementation of the service that a streaming method belongs to.
func (a *tenantAPI) serviceForStreamMethod(method string) any {
	if method == metastorepb.Keyspaces_Import_FullMethodName {
		return a.keyspaceRouter.keyspacesService.ForTenantRestore(tenantServerAdapter{a})
	}
	return a.serviceByName[strings.TrimPrefix(path.Dir(method), "/")]
}
