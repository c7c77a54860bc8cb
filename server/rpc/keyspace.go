package rpc

import (
	"github.com/prometheus/client_golang/prometheus"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/rpc/authz"
	"metastore.io/metastore/server/rpc/dispatch"
	"metastore.io/metastore/server/rpc/httpapi"
	"metastore.io/metastore/server/rpc/service"
)

// keyspace is the API of the default keyspace or of a tenant.
type keyspace struct {
	backend    service.Backend
	authorizer *authz.Authorizer
	target     *dispatch.Keyspace
	services   *service.Keyspace
	endpoints  *httpapi.Endpoints
}

// keyspaceLimits is implemented in package limits.
type keyspaceLimits interface {
	dispatch.Gate
	service.Limits
}

// clusterView is implemented by fullView and tenantView.
type clusterView interface {
	service.ClusterView
	// ServingState returns the state that decides the keyspace's readiness, given that of its Raft group.
	ServingState(ofGroup raftgroup.ServingState) raftgroup.ServingState
}

// newKeyspace builds the API of a keyspace. Its HTTP endpoints expose the registry, to which it adds its metrics.
func (s *Server) newKeyspace(
	b service.Backend,
	a *authz.Authorizer,
	l keyspaceLimits,
	v clusterView,
	r *prometheus.Registry,
) *keyspace {
	k := &keyspace{
		backend:    b,
		authorizer: a,
		target:     s.dispatcher.NewKeyspace(b, a, l, v.SetStatusHeaders),
		services:   s.services.NewKeyspace(b, a, l, v),
	}
	k.services.Register(k.target)
	k.endpoints = httpapi.New(httpapi.Options{
		Member:             httpMemberAdapter{b, k.services, v},
		MetricsRegistry:    r,
		HealthCheckMetrics: s.healthCheckMetrics,
		EtcdVersion:        EtcdVersion,
		MetaStoreVersion:   Version,
		IsKeyspaceHost:     s.isKeyspaceHost,
		Logger:             s.opts.Logger,
	})
	r.MustRegister(&storeMetricsCollector{keyspace: k, limits: l}) // This cannot fail, because it describes no metrics.
	return k
}
