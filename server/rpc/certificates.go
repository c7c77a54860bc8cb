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

// checkClientCert verifies that the keyspace still trusts the caller's certificate, and forces a reconnect if
// it does not. started must be true if the RPC may already have had an effect.
func (a *keyspaceAPI) checkCaller(ctx context.Context, begun bool) error {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return a.rules().CheckTLS(nil)
	}
	if httpapi.IsGateway(p) {
		return nil // the gateway checks the certificate of its own client
	}
	info, ok := p.AuthInfo.(credentials.TLSInfo)
	if !ok {
		return a.rules().CheckTLS(nil)
	}
	err := a.rules().CheckTLS(&info.State)
	if err == nil {
		return nil
	}
	if err := mustStop(ctx); err != nil { // ForceReconnect needs a handler context, which an inline call lacks
		return err
	}
	grpcserver.Dismiss(ctx, begun)
	return err
}

// ClientCAs returns the client CA pool of the keyspace that the TLS server name (SNI) selects. It returns nil
// if the member's own CA bundle applies.
func (s *Server) ClientAuthorities(serverName string) *x509.CertPool {
	api := s.handshakeKeyspace(serverName)
	if api == nil {
		return nil
	}
	return api.rules().ClientAuthorities()
}

// keyspaceForServerName returns the keyspace that a TLS server name selects. It returns nil for the default
// keyspace and for unknown names.
func (s *Server) handshakeKeyspace(serverName string) *keyspaceAPI {
	if s.router == nil {
		return nil
	}
	if name, in := s.router.nameIn(serverName); in {
		return s.router.find(name)
	}
	return nil
}

// DisconnectUntrustedClients closes connections whose client certificate is no longer trusted, even if the
// client is idle. It runs until stop is closed. changed returns a channel that is closed when keyspace
// settings change.
func (s *Server) EndStale(g *grpcserver.Server, changed func() <-chan struct{}, stop <-chan struct{}) {
	for {
		next := changed()
		g.Dismiss(func(ctx context.Context) bool {
			p, _ := peer.FromContext(ctx)
			info, ok := p.AuthInfo.(credentials.TLSInfo)
			return ok && s.isStale(&info.State)
		})
		select {
		case <-next:
		case <-stop:
			return
		}
	}
}

func (s *Server) isStale(c *tls.ConnectionState) bool {
	api := s.handshakeKeyspace(c.ServerName)
	return api != nil && api.rules().CheckTLS(c) != nil
}
