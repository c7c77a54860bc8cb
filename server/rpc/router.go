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

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

// router finds the keyspace that a call is for, by the host name of the call. If the domain is
// stores.example.org, shop.stores.example.org leads to the keyspace shop. A name inside the domain
// never leads to the default keyspace, which the router does not have.
type router struct {
	base *Server
	// domains begin with a dot. Without any, no name leads to a keyspace. The longest come first, since
	// a domain may be inside another one.
	domains []string
	// keyspacesService also serves the restores that tenants send to their own endpoints.
	keyspacesService *admin.KeyspacesServer

	mu sync.RWMutex
	// all has the keyspaces that were used, by their Keyspaces.Origin.
	all map[state.KeyspaceID]*keyspaceAPI

	authorities *access.Authorities
}

func newRouter(s *Server) *router {
	r := &router{base: s, authorities: access.NewAuthorities(s.o.TrustsClientsOf), all: map[state.KeyspaceID]*keyspaceAPI{}}
	r.keyspacesService = admin.NewKeyspacesServer(s.adminOptions())
	for _, domain := range s.o.KeyspaceDomains {
		r.domains = append(r.domains, "."+strings.Trim(domain, "."))
	}
	slices.SortFunc(r.domains, func(a, b string) int { return len(b) - len(a) })
	return r
}

// errOtherHost refuses a call on a connection whose TLS handshake named another host. HTTP/2 clients
// may use a connection for several host names.
var errOtherHost = status.Error(codes.PermissionDenied, "the call names another keyspace than the TLS handshake of its connection")

// named returns the name of the keyspace that a call is for. named is false for the default keyspace.
func (r *router) named(ctx context.Context) (name string, named bool, err error) {
	if r == nil || len(r.domains) == 0 {
		return "", false, nil
	}
	if host := metadata.ValueFromIncomingContext(ctx, ":authority"); len(host) > 0 {
		name, named = r.nameIn(host[0])
	}
	if p, ok := peer.FromContext(ctx); ok {
		if info, ok := p.AuthInfo.(credentials.TLSInfo); ok {
			return name, named, r.checkHandshake(name, named, info.State.ServerName)
		}
	}
	return name, named, nil
}

// checkHandshake requires that the handshake was for the same keyspace as the call.
func (r *router) checkHandshake(name string, named bool, serverName string) error {
	if handshakeName, in := r.nameIn(serverName); handshakeName != name || in != named {
		return errOtherHost
	}
	return nil
}

// nameIn returns the part of a host name before the domain. in is false if the host name is outside the
// domain. The host name may have a port. Odd spellings of a name inside the domain are accepted, so
// that they don't lead to the default keyspace.
func (r *router) nameIn(host string) (name string, in bool) {
	host = strings.TrimLeft(host, "[")
	if i := strings.IndexAny(host, ":]"); i >= 0 {
		host = host[:i]
	}
	host = strings.TrimRight(host, ".")
	for _, domain := range r.domains {
		if n := len(host) - len(domain); n >= 0 && strings.EqualFold(host[n:], domain) {
			return strings.ToLower(host[:n]), true
		}
	}
	return "", false
}

// find returns the keyspace with a name; nil: this member does not know the name, or the keyspace is
// not ready.
func (r *router) find(name string) *keyspaceAPI {
	k := r.base.o.Keyspaces.Find(name)
	if k == nil || !k.Ready() {
		return nil
	}
	return r.of(k)
}

// of returns the API of a keyspace. It makes the API at the first call.
func (r *router) of(k *state.Keyspace) *keyspaceAPI {
	origin := r.base.o.Keyspaces.Origin(k.ID())
	r.mu.RLock()
	api := r.all[origin]
	r.mu.RUnlock()
	if api != nil {
		return api
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if api = r.all[origin]; api == nil {
		for id, old := range r.all { // creating keyspaces is rare, and so is deleting them
			if old.server.b.Keyspace().Gone() {
				delete(r.all, id)
			}
		}
		api = newKeyspaceAPI(r.base, k)
		r.all[origin] = api
	}
	return api
}

// refused returns how often a keyspace was refused something. It makes no API for an unused one.
func (r *router) refused(k *state.Keyspace) uint64 {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if api := r.all[r.base.o.Keyspaces.Origin(k.ID())]; api != nil {
		return api.refused.Load()
	}
	return 0
}

// await returns the keyspace with a name. It may have been created through another member a moment
// ago. So this member catches up before it says that there is none.
func (r *router) await(ctx context.Context, name string) (*keyspaceAPI, error) {
	if api := r.find(name); api != nil {
		return api, nil
	}
	if err := mustStop(ctx); err != nil {
		return nil, err
	}
	if err := r.base.o.Keyspaces.Await(ctx, name); err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	if api := r.find(name); api != nil {
		return api, nil
	}
	if r.base.o.Keyspaces.Find(name) != nil {
		return nil, status.Errorf(codes.Unavailable, "the keyspace %q is being imported", name)
	}
	return nil, status.Errorf(codes.NotFound, "there is no keyspace %q", name)
}

// forDefaultOnly are the methods that change or reveal the cluster.
var forDefaultOnly = map[string]bool{
	pb.Cluster_MemberAdd_FullMethodName: true, pb.Cluster_MemberRemove_FullMethodName: true,
	pb.Cluster_MemberUpdate_FullMethodName: true, pb.Cluster_MemberPromote_FullMethodName: true,
	pb.Maintenance_MoveLeader_FullMethodName: true, pb.Maintenance_Downgrade_FullMethodName: true,
}

func errDefaultOnly(method string) error {
	return status.Errorf(codes.PermissionDenied, "%s is for the default keyspace only", strings.TrimPrefix(method, "/"))
}

// RegisterService implements grpc.ServiceRegistrar. The transport does not call a keyspace's
// services, but the server of the default keyspace does.
func (a *keyspaceAPI) RegisterService(d *grpc.ServiceDesc, service any) {
	a.services[d.ServiceName] = service
	for _, m := range d.Methods {
		if name := "/" + d.ServiceName + "/" + m.MethodName; !forDefaultOnly[name] {
			a.handlers[name] = bind(m.Handler, service)
		}
	}
}

// bind returns the handler of a method, as an interceptor would get it.
func bind(m grpc.MethodHandler, service any) (bound grpc.UnaryHandler) {
	decode := func(any) error { return nil }
	take := func(_ context.Context, _ any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
		bound = handler
		return nil, nil
	}
	if _, err := m(service, context.Background(), decode, take); err != nil {
		panic(fmt.Sprintf("rpc: a method without a handler: %v", err)) // generated code has one
	}
	return bound
}

// service returns the service of the keyspace for a streaming method.
func (a *keyspaceAPI) service(method string) (any, error) {
	if method == metastorepb.Keyspaces_Import_FullMethodName {
		return a.router.keyspacesService.ForTenant(adminTenant{a}), nil
	}
	if s := a.services[strings.TrimPrefix(path.Dir(method), "/")]; s != nil {
		return s, nil
	}
	return nil, errDefaultOnly(method)
}
