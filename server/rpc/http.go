package rpc

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"strings"

	"metastore.io/metastore/server/rpc/httpapi"
	"metastore.io/metastore/server/rpc/rpcerr"

	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// newEndpoints creates the HTTP endpoints of this Server, which expose the metrics in r.
func (s *Server) newEndpoints(r *prometheus.Registry) *httpapi.Endpoints {
	return httpapi.New(httpapi.Options{
		Member: probedMember{s.backend, s}, Registry: r, Checks: s.healthCheckMetrics, EtcdVersion: EtcdVersion, Version: Version,
		IsKeyspaceHost: s.isKeyspaceHost, Logger: s.opts.Logger,
	})
}

// probedMember implements httpapi.Member.
type probedMember struct {
	Backend
	s *Server
}

// ProbeRead implements httpapi.Member.
func (m probedMember) Probe(ctx context.Context, serializable bool) error {
	k, err := m.s.readState(ctx, serializable)
	if err != nil {
		return err
	}
	_, err = k.Range(&pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, KeysOnly: true, Limit: 1})
	if err != nil {
		return rpcerr.ToGRPC(err)
	}
	return nil
}

// isKeyspaceHost reports whether a host name is inside one of the keyspace domains.
func (s *Server) isKeyspaceHost(host string) bool {
	if s.router == nil {
		return false
	}
	_, inDomain := s.router.parseHost(host)
	return inDomain
}

// NewGateway creates the JSON gateway for the services that Register has registered with g. Close the gateway
// before stopping g.
func (s *Server) NewGateway(g interface{ Serve(net.Listener) error }) (*httpapi.Gateway, error) {
	return httpapi.NewGateway(g, httpapi.Target{IgnoresCommonName: s.ignoresCommonName}, s.responseBudget, s.opts.Logger)
}

// ignoresCommonName reports whether the client could expect to be authenticated by its certificate's common
// name, which the gateway does not forward.
func (s *Server) ignoresCommonName(client *tls.ConnectionState) bool {
	if client == nil || !s.opts.Auth.ClientCertAuth || !s.backend.Keyspace().Auth().Enabled() {
		return false
	}
	for _, chain := range client.VerifiedChains {
		if len(chain) > 0 && chain[0].Subject.CommonName != "" {
			return true
		}
	}
	return false
}

// RouteByHost returns a handler that serves requests whose host name routes to a keyspace, and passes all
// others to next. gateway may be nil.
func (s *Server) RouteByHost(next http.Handler, gateway *httpapi.Gateway) http.Handler {
	router := s.router
	if router == nil || len(router.domains) == 0 {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name, isTenant := router.parseHost(r.Host)
		if r.TLS != nil {
			if err := router.checkHandshake(name, isTenant, r.TLS.ServerName); err != nil {
				httpapi.WriteError(w, err)
				return
			}
		}
		if !isTenant {
			next.ServeHTTP(w, r)
			return
		}
		api, err := router.await(r.Context(), name)
		if err == nil {
			err = api.policy().CheckTLS(r.TLS)
		}
		switch isAPI := strings.HasPrefix(r.URL.Path, "/v3/") || strings.HasPrefix(r.URL.Path, "/v3beta/"); {
		case err != nil:
			httpapi.WriteError(w, err)
		case isAPI && gateway != nil:
			gateway.Serve(w, r, api.gatewayTarget(r.Host))
		default:
			api.httpHandler().ServeHTTP(w, r)
		}
	})
}

// gatewayTarget describes this keyspace to the gateway. host is the name that routes to it.
func (a *tenantAPI) gatewayTarget(host string) httpapi.Target {
	return httpapi.Target{
		Host: host, Keyspace: a.id(), IgnoresCommonName: a.server.ignoresCommonName,
		CheckClient: func(client *tls.ConnectionState) error { return a.currentForHost(host).policy().CheckTLS(client) },
	}
}

// currentForHost returns the keyspace that host routes to now, or a if there is none. A keyspace that was
// deleted and recreated has a new tenantAPI.
func (a *tenantAPI) currentForHost(host string) *tenantAPI {
	if name, isTenant := a.router.parseHost(host); isTenant {
		if now := a.router.find(name); now != nil {
			return now
		}
	}
	return a
}

// httpHandler returns the handler for the keyspace's HTTP endpoints other than the gateway.
func (a *tenantAPI) httpHandler() http.Handler {
	a.httpOnce.Do(func() {
		metrics := prometheus.NewRegistry()
		metrics.MustRegister(a.server.metrics)
		a.server.Endpoints = a.server.newEndpoints(metrics)
		a.http = a.server.KeyspaceHandler()
	})
	return a.http
}
