package rpc

import (
	"context"
	"crypto/tls"

	"metastore.io/metastore/server/rpc/grpcserver"
	"metastore.io/metastore/server/store/auth"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

// Cluster administrators manage keyspaces, Raft groups and upgrades. By default, anyone with admin permission
// in the default keyspace is a cluster administrator. If an admin CA is configured (--admin-trusted-ca-file),
// the caller must present a certificate from that CA, or authenticate as a user of the default keyspace with
// the root role.
//
// CAs can be reloaded at any time, so every RPC, and every step of a long-running RPC, checks the caller
// again.

var (
	errNotAdministrator = status.Error(codes.PermissionDenied,
		"only cluster administrators may call this RPC: present a client certificate signed by a CA in --admin-trusted-ca-file, or "+
			"authenticate to the default keyspace as a user with the root role")
	errCertificateNoLongerTrusted = status.Error(codes.Unavailable,
		"the client certificate of this connection is no longer trusted; reconnect")
)

// requiresAdminCA reports whether --admin-trusted-ca-file is set and the RPC is one that only cluster
// administrators may call.
func (s *Server) requiresAdminCA(ctx context.Context) bool {
	if s.opts.HasAdminCertificate == nil || s.tenantAPI != nil {
		return false
	}
	return methodFromContext(ctx).adminCA || hasKeyspaceHeader(ctx)
}

// identifyClusterAdmin returns the identity under which a cluster administrator's RPC runs. A caller with an
// admin certificate acts as root, a user that always exists with the root role while authentication is
// enabled.
func (s *Server) identifyClusterAdmin(ctx context.Context, users *auth.State) (auth.Identity, error) {
	client := callerTLSState(ctx)
	if client != nil && s.opts.HasAdminCertificate(client) {
		if !users.Enabled() {
			return auth.Identity{}, nil
		}
		return auth.Identity{User: "root", Revision: users.Revision()}, nil
	}
	if users.Enabled() {
		identity, err := s.identifyUserWithCache(ctx, users)
		if err != nil || users.CheckAdmin(identity) == nil {
			return identity, err
		}
	}
	if client != nil && s.isClientCARemoved(client) {
		grpcserver.ForceReconnect(ctx, true)
		return auth.Identity{}, errCertificateNoLongerTrusted
	}
	if client != nil && len(client.PeerCertificates) > 0 && len(client.VerifiedChains) == 0 {
		// Force a new TLS handshake: this one did not verify the certificate, which may have been renewed since.
		grpcserver.ForceReconnect(ctx, true)
	}
	return auth.Identity{}, errNotAdministrator
}

// isClientCARemoved reports whether every CA that verified the client's certificate has been removed from the
// trusted bundle since the TLS handshake. If so, the client should reconnect, because it may have a newer
// certificate by now.
func (s *Server) isClientCARemoved(client *tls.ConnectionState) bool {
	for _, chain := range client.VerifiedChains {
		if s.opts.IsTrustedClientCA == nil || s.opts.IsTrustedClientCA(chain[len(chain)-1]) {
			return false
		}
	}
	return len(client.VerifiedChains) > 0
}

// callerTLSState returns the TLS state of the caller's connection, or nil for a plaintext connection.
func callerTLSState(ctx context.Context) *tls.ConnectionState {
	if p, ok := peer.FromContext(ctx); ok {
		if info, ok := p.AuthInfo.(credentials.TLSInfo); ok {
			return &info.State
		}
	}
	return nil
}
