package rpc

import (
	"context"
	"crypto/tls"
	"crypto/x509"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"metastore.io/metastore/server/rpc/grpcserver"
	"metastore.io/metastore/server/rpc/httpapi"
)

// A keyspace can have its own CA bundle for client certificates. The bundle can change at any time, but the
// TLS handshake verifies a certificate only once. Every RPC and every stream message therefore checks that
// the client's CA is still trusted. If it is not, the server closes the connection, and the client reconnects
// with its current certificate.

// checkClientCert verifies that the keyspace still trusts the caller's certificate. If it does not,
// checkClientCert closes the connection so that the client reconnects. started must be true if the RPC may
// already have had an effect, which keeps the client from retrying it automatically.
func (a *tenantAPI) checkClientCert(ctx context.Context, started bool) error {
	if hasKeyspaceHeader(ctx) {
		return a.keyspaceRouter.defaultServer.authorizeAdmin(ctx)
	}
	p, ok := peer.FromContext(ctx)
	if !ok {
		return a.accessPolicy().CheckClientCertificate(nil)
	}
	if httpapi.IsGatewayPeer(p) {
		return nil // the JSON gateway has already checked the certificate of the HTTP client
	}
	info, ok := p.AuthInfo.(credentials.TLSInfo)
	if !ok {
		return a.accessPolicy().CheckClientCertificate(nil)
	}
	err := a.accessPolicy().CheckClientCertificate(&info.State)
	if err == nil {
		return nil
	}
	// Continue on a regular handler goroutine, because ForceReconnect only works with a regular handler's
	// context.
	if err := suspendIfInline(ctx); err != nil {
		return err
	}
	grpcserver.ForceReconnect(ctx, started)
	return err
}

// ClientCAs returns the client CA pool of the keyspace that the TLS server name (SNI) selects. It returns nil
// if the member's own CA bundle applies.
func (s *Server) ClientCAs(serverName string) *x509.CertPool {
	api := s.keyspaceForServerName(serverName)
	if api == nil {
		return nil
	}
	return api.accessPolicy().ClientCAs()
}

// keyspaceForServerName returns the keyspace that a TLS server name selects. It returns nil for the default
// keyspace and for unknown names.
func (s *Server) keyspaceForServerName(serverName string) *tenantAPI {
	if s.keyspaceRouter == nil {
		return nil
	}
	if name, inDomain := s.keyspaceRouter.parseKeyspaceHost(serverName); inDomain {
		return s.keyspaceRouter.findTenant(name)
	}
	return nil
}

// DisconnectUntrustedClients closes connections whose client certificate is no longer trusted, even if the
// client is idle. It runs until stop is closed. changed returns a channel that is closed when keyspace
// settings change.
func (s *Server) DisconnectUntrustedClients(g *grpcserver.Server, changed func() <-chan struct{}, stop <-chan struct{}) {
	for {
		next := changed()
		g.ForceReconnect(func(ctx context.Context) bool {
			p, _ := peer.FromContext(ctx)
			info, ok := p.AuthInfo.(credentials.TLSInfo)
			return ok && s.isUntrustedClient(&info.State)
		})
		select {
		case <-next:
		case <-stop:
			return
		}
	}
}

func (s *Server) isUntrustedClient(c *tls.ConnectionState) bool {
	api := s.keyspaceForServerName(c.ServerName)
	return api != nil && api.accessPolicy().CheckClientCertificate(c) != nil
}
