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

// A keyspace may have its own authorities for the certificates of its clients. These authorities may
// change at any time, but the TLS handshake checks a certificate only once. So each call and each
// message of a stream checks again whether the authorities still vouch for the client. If they do not,
// the connection ends. The client then opens a new connection, with its newest certificate.

// checkCaller checks whether the keyspace still accepts the caller's certificate. If not, it ends
// the connection. begun: the call may have had an effect already.
func (a *keyspaceAPI) checkCaller(ctx context.Context, begun bool) error {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return a.rules().CheckTLS(nil)
	}
	if httpapi.IsGateway(p) {
		return nil // the gateway checks by itself
	}
	info, ok := p.AuthInfo.(credentials.TLSInfo)
	if !ok {
		return a.rules().CheckTLS(nil)
	}
	err := a.rules().CheckTLS(&info.State)
	if err == nil {
		return nil
	}
	if err := mustStop(ctx); err != nil { // Dismiss needs the context of a handler
		return err
	}
	grpcserver.Dismiss(ctx, begun)
	return err
}

// ClientAuthorities returns the authorities for clients of the keyspace that a TLS handshake names;
// nil: the members' authorities.
func (s *Server) ClientAuthorities(serverName string) *x509.CertPool {
	api := s.handshakeKeyspace(serverName)
	if api == nil {
		return nil
	}
	return api.rules().ClientAuthorities()
}

// handshakeKeyspace returns the keyspace that a TLS handshake names; nil: the default one, or none.
func (s *Server) handshakeKeyspace(serverName string) *keyspaceAPI {
	if s.router == nil {
		return nil
	}
	if name, in := s.router.nameIn(serverName); in {
		return s.router.find(name)
	}
	return nil
}

// EndStale ends connections soon after their clients' certificates no longer count, even if the
// clients are silent. changed returns a channel that is closed when the settings of keyspaces have
// changed.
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
