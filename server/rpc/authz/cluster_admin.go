package authz

import (
	"context"
	"crypto/tls"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/rpc/call"
	"metastore.io/metastore/server/rpc/grpcserver"
	"metastore.io/metastore/server/store/auth"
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

// RequiresAdminCA reports whether --admin-trusted-ca-file is set and the RPC is one that only cluster
// administrators may call.
func (a *Authorizer) RequiresAdminCA(ctx context.Context) bool {
	if a.member.HasAdminCertificate == nil || a.isTenant() {
		return false
	}
	return call.MethodFromContext(ctx).AdminCA || call.HasKeyspaceHeader(ctx)
}

// identifyClusterAdmin returns the identity under which a cluster administrator's RPC runs. A caller with an
// admin certificate acts as root, a user that always exists with the root role while authentication is
// enabled.
func (a *Authorizer) identifyClusterAdmin(ctx context.Context, users *auth.State) (auth.Identity, error) {
	client := callerTLSState(ctx)
	if client != nil && a.member.HasAdminCertificate(client) {
		if !users.Enabled() {
			return auth.Identity{}, nil
		}
		return auth.Identity{User: "root", Revision: users.Revision()}, nil
	}
	if users.Enabled() {
		identity, err := a.identifyUserWithCache(ctx, users)
		if err != nil || users.CheckAdmin(identity) == nil {
			return identity, err
		}
	}
	if client != nil && a.isClientCARemoved(client) {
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
func (a *Authorizer) isClientCARemoved(client *tls.ConnectionState) bool {
	for _, chain := range client.VerifiedChains {
		if a.member.IsTrustedClientCA == nil || a.member.IsTrustedClientCA(chain[len(chain)-1]) {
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

// Viewer is the caller of a method that shows each user a different part of the keyspace.
type Viewer struct {
	Grant
	// Users is the state that the grant was checked against.
	Users          *auth.State
	IsClusterAdmin bool
}

// AuthorizeViewer admits any user. An admin certificate also suffices, as for the administrative services, unless the
// caller has logged in as a user.
func (a *Authorizer) AuthorizeViewer(ctx context.Context) (v Viewer, err error) {
	v.Users = a.backend.Keyspace().Auth()
	client := callerTLSState(ctx)
	hasAdminCA := a.member.HasAdminCertificate != nil
	_, hasToken := tokenFromContext(ctx)
	if !a.isTenant() && hasAdminCA && client != nil && !hasToken && a.member.HasAdminCertificate(client) {
		v.IsClusterAdmin = true
		v.Grant = Grant{backend: a.backend, authWasEnabled: v.Users.Enabled()}
		v.Identity, err = a.identifyClusterAdmin(ctx, v.Users)
		return v, err
	}
	v.Grant, err = a.Authorize(ctx, func(users *auth.State, identity auth.Identity) error {
		v.Users = users
		needsAdminCertificate := hasAdminCA && !users.Enabled()
		v.IsClusterAdmin = !a.isTenant() && users.CheckAdmin(identity) == nil && !needsAdminCertificate
		if err := users.CheckAuthRevision(identity); err != nil {
			return err
		}
		if users.Enabled() && identity.User != "" && !users.IsUserSnapshotCurrent(users.SnapshotUser(identity.User)) {
			return auth.ErrPermissionDenied // a certificate's common name need not be a user
		}
		return users.CheckCallerAuthenticated(identity)
	})
	return v, err
}
