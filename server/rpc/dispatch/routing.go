package dispatch

import (
	"context"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/rpc/call"
	"metastore.io/metastore/server/rpc/metastorepb"
)

// An RPC's host name selects its keyspace. With the domain stores.example.org, shop.stores.example.org routes to the
// keyspace shop. Only host names outside all configured domains reach the default keyspace.

// route returns the tenant that an RPC addresses, or nil for the default keyspace. request is nil for a stream.
func (d *Dispatcher) route(ctx context.Context, h *call.Metadata, request any) (*Keyspace, error) {
	if h.UnknownHost != nil {
		return nil, d.admitUnknownHostCaller(h.UnknownHost, request)
	}
	if h.RouteErr != nil || !h.IsTenantKeyspace {
		return nil, h.RouteErr
	}
	tenant, err := d.opts.ResolveTenant(ctx, h.KeyspaceName)
	if err == nil && !h.Method.Tenants {
		return nil, status.Errorf(codes.PermissionDenied, "%s is for the default keyspace only",
			strings.TrimPrefix(h.Method.FullName, "/"))
	}
	return tenant, err
}

// errAuthoritySNIMismatch rejects an RPC whose :authority selects a different keyspace than the server name of the
// TLS handshake. HTTP/2 clients may reuse one connection for several host names.
var errAuthoritySNIMismatch = status.Error(codes.PermissionDenied, "the request's :authority header and the connection's TLS "+
	"server name refer to different keyspaces")

// keyspaceNameFromHost returns the name of the keyspace that an RPC addresses. isTenant is false for the default
// keyspace.
func (d *Dispatcher) keyspaceNameFromHost(ctx context.Context) (name string, isTenant bool, err error) {
	if len(d.keyspaceDomains) == 0 {
		return "", false, nil
	}
	if host := metadata.ValueFromIncomingContext(ctx, ":authority"); len(host) > 0 {
		name, isTenant = d.ParseKeyspaceHost(host[0])
	}
	if p, ok := peer.FromContext(ctx); ok {
		if info, ok := p.AuthInfo.(credentials.TLSInfo); ok {
			return name, isTenant, d.CheckTLSServerName(name, isTenant, info.State.ServerName)
		}
	}
	return name, isTenant, nil
}

// CheckTLSServerName verifies that the TLS server name selects the same keyspace as the RPC.
func (d *Dispatcher) CheckTLSServerName(name string, isTenant bool, serverName string) error {
	if handshakeName, inDomain := d.ParseKeyspaceHost(serverName); handshakeName != name || inDomain != isTenant {
		return errAuthoritySNIMismatch
	}
	return nil
}

// ParseKeyspaceHost extracts NAME from a host name of the form NAME.DOMAIN, with an optional port. inDomain
// is false if the host name is not under any configured keyspace domain. Unusual spellings of a host name
// under such a domain still count as inDomain, so that they are never routed to the default keyspace.
func (d *Dispatcher) ParseKeyspaceHost(host string) (name string, inDomain bool) {
	host = strings.TrimLeft(host, "[")
	if i := strings.IndexAny(host, ":]"); i >= 0 {
		host = host[:i]
	}
	host = strings.TrimRight(host, ".")
	for _, domain := range d.keyspaceDomains {
		if n := len(host) - len(domain); n >= 0 && strings.EqualFold(host[n:], domain) {
			return strings.ToLower(host[:n]), true
		}
	}
	return "", false
}

// routeByKeyspaceHeader routes an RPC by metastorepb.KeyspaceHeader, if it has one.
func routeByKeyspaceHeader(ctx context.Context, h *call.Metadata) {
	names := metadata.ValueFromIncomingContext(ctx, metastorepb.KeyspaceHeader)
	switch {
	case len(names) == 0 || h.RouteErr != nil:
	case h.IsTenantKeyspace || call.IsFromGateway(ctx): // the gateway presents the member's certificate, not the client's
		h.RouteErr = status.Errorf(codes.PermissionDenied,
			"the %s header is allowed only on the gRPC endpoints of the default keyspace", metastorepb.KeyspaceHeader)
	default:
		h.KeyspaceName = names[0]
		h.IsTenantKeyspace = true
		h.HasKeyspaceHeader = true
	}
}
