package rpc

import (
	"context"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/rpc/call"
	"metastore.io/metastore/server/rpc/httpapi"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/changefeed"
	"metastore.io/metastore/server/store/state"
)

// fullView is the service.ClusterView of the default keyspace, whose clients see the whole cluster.
type fullView struct{ server *Server }

func (v fullView) SetStatusHeaders(ctx context.Context)       { v.server.setStatusHeaders(ctx) }
func (fullView) RewriteMembers(context.Context, []*pb.Member) {}
func (fullView) TopKeyspace(context.Context) string           { return "" }

// ServingState covers all groups, because a load balancer that trusts the member's readiness sends it all tenants.
func (v fullView) ServingState(ofGroup raftgroup.ServingState) raftgroup.ServingState {
	if v.server.opts.ServingState == nil {
		return ofGroup
	}
	return v.server.opts.ServingState()
}

func (v fullView) ExtendStatus(resp *pb.StatusResponse) {
	if !v.server.servesTenants() {
		return
	}
	catalog := v.server.opts.Keyspaces
	for _, g := range catalog.GroupStatus() {
		if g.IsLeaderless && g.GroupID != state.FirstGroup {
			resp.Errors = append(resp.Errors, fmt.Sprintf("group %d has no leader", g.GroupID))
		}
	}
	if len(catalog.Keyspaces()) > 0 {
		metastorepb.SetHasKeyspaces(resp)
	}
}

func (v fullView) BeginDefragment() (end func()) {
	if !v.server.opts.NotServingDuringDefrag {
		return func() {}
	}
	v.server.setHealthStatus(false, "defrag is active")
	return func() { v.server.setHealthStatus(true, "") }
}

func (v fullView) ChangeFeedSources(ctx context.Context, own *state.Keyspace) ([]changefeed.KeyspaceSource, error) {
	catalog := v.server.opts.Keyspaces
	return changefeed.ListKeyspaceSources(ctx, own, catalog, func(ctx context.Context, k *state.Keyspace) error {
		return catalog.BackendFor(k).ReadBarrier(ctx)
	})
}

func (v fullView) OtherKeyspaces() (all []*metastorepb.KeyspaceUsage) {
	for _, u := range v.server.tenantUsage() {
		all = append(all, &metastorepb.KeyspaceUsage{Name: u.name, SizeBytes: u.sizeBytes, QuotaBytes: u.quotaBytes})
	}
	return all
}

// tenantView is the service.ClusterView of a tenant, whose clients must not see details of the cluster.
type tenantView struct{}

func (tenantView) SetStatusHeaders(context.Context)             {}
func (tenantView) ExtendStatus(*pb.StatusResponse)              {}
func (tenantView) OtherKeyspaces() []*metastorepb.KeyspaceUsage { return nil }
func (tenantView) TopKeyspace(ctx context.Context) string {
	return call.MetadataFromContext(ctx).KeyspaceName
}

func (tenantView) ServingState(ofGroup raftgroup.ServingState) raftgroup.ServingState { return ofGroup }

// BeginDefragment does not affect the member's health, because a tenant's Defragment is a no-op.
func (tenantView) BeginDefragment() (end func()) { return func() {} }

func (tenantView) ChangeFeedSources(ctx context.Context, own *state.Keyspace) ([]changefeed.KeyspaceSource, error) {
	return changefeed.ListKeyspaceSources(ctx, own, nil, nil)
}

// RewriteMembers advertises a URL that routes to the caller's keyspace, because clients may connect to it.
func (tenantView) RewriteMembers(ctx context.Context, members []*pb.Member) {
	urls := urlsOfCaller(ctx)
	for _, m := range members {
		m.PeerURLs = nil
		m.ClientURLs = urls
	}
}

// urlsOfCaller returns the URL that the caller used to reach the keyspace, or nil if it is unknown.
func urlsOfCaller(ctx context.Context) []string {
	scheme := "http://"
	if p, ok := peer.FromContext(ctx); ok {
		_, isTLS := p.AuthInfo.(credentials.TLSInfo)
		isTLSToGateway := httpapi.IsGatewayPeer(p) && httpapi.GatewayRequestUsedTLS(ctx)
		if isTLS || isTLSToGateway {
			scheme = "https://"
		}
	}
	if host := metadata.ValueFromIncomingContext(ctx, ":authority"); len(host) > 0 {
		return []string{scheme + host[0]}
	}
	return nil
}
