package rpc

import (
	"context"
	"crypto/tls"
	"crypto/x509"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"metastore.io/metastore/server/rpc/grpcserver"
)

// ClientCAs returns the client CA pool of the keyspace that the TLS server name (SNI) selects. It returns nil
// if the member's own CA bundle applies.
func (s *Server) ClientCAs(serverName string) *x509.CertPool {
	t := s.keyspaceForServerName(serverName)
	if t == nil {
		return nil
	}
	return t.limits.Policy().ClientCAs()
}

// keyspaceForServerName returns the keyspace that a TLS server name selects. It returns nil for the default
// keyspace and for unknown names.
func (s *Server) keyspaceForServerName(serverName string) *tenant {
	if name, inDomain := s.dispatcher.ParseKeyspaceHost(serverName); inDomain {
		return s.findTenant(name)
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
	t := s.keyspaceForServerName(c.ServerName)
	return t != nil && t.limits.Policy().CheckClientCertificate(c) != nil
}
