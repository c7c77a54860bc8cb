package authz

import (
	"context"
	"crypto/tls"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"metastore.io/metastore/server/rpc/call"
	"metastore.io/metastore/server/store/auth"
)

// IdentifyCaller returns the caller's identity. The identity is empty if authentication is disabled, or if
// the caller has neither a token nor a certificate. A long-running RPC keeps its identity after the token
// expires (see WithIdentityCache). If the RPC is restricted by --admin-trusted-ca-file, IdentifyCaller fails
// unless the caller is a cluster administrator.
func (a *Authorizer) IdentifyCaller(ctx context.Context) (auth.Identity, error) {
	users := a.backend.Keyspace().Auth()
	if a.RequiresAdminCA(ctx) {
		return a.identifyClusterAdmin(ctx, users)
	}
	if a.isTenant() && users.Enabled() && call.HasKeyspaceHeader(ctx) {
		// limits.Tenant has verified that the caller is a cluster administrator.
		return auth.Identity{User: "root", Revision: users.Revision()}, nil
	}
	return a.identifyUserWithCache(ctx, users)
}

func (a *Authorizer) identifyUserWithCache(ctx context.Context, users *auth.State) (auth.Identity, error) {
	if !users.Enabled() {
		return auth.Identity{}, nil
	}
	identity, err := a.identifyFromCredentials(ctx, users)
	if c, ok := ctx.Value(identityCacheContextKey{}).(*callerIdentityCache); ok {
		identity, err = c.resolveIdentity(identity, err, a.backend.Keyspace().Auth())
	}
	if err == nil {
		a.rememberUser(ctx, identity.User)
	}
	return identity, err
}

// identifyFromCredentials identifies the caller by its auth token or client certificate. The users argument
// must be loaded before the call. A concurrent change to users or roles then leaves the identity with an
// outdated auth revision, which later permission checks reject.
func (a *Authorizer) identifyFromCredentials(ctx context.Context, users *auth.State) (auth.Identity, error) {
	if token, ok := tokenFromContext(ctx); ok {
		return a.identifyByToken(ctx, token)
	}
	// A gateway forwards requests for other clients, so its certificate does not identify the caller.
	if a.member.ClientCertAuth && len(metadata.ValueFromIncomingContext(ctx, "grpcgateway-accept")) == 0 {
		return identifyByClientCert(ctx, users.Revision()), nil
	}
	return auth.Identity{}, nil
}

func tokenFromContext(ctx context.Context) (token string, ok bool) {
	tokens := metadata.ValueFromIncomingContext(ctx, rpctypes.TokenFieldNameGRPC)
	if len(tokens) == 0 {
		tokens = metadata.ValueFromIncomingContext(ctx, rpctypes.TokenFieldNameSwagger)
	}
	if len(tokens) == 0 {
		return "", false
	}
	return strings.TrimPrefix(tokens[0], "Bearer "), true
}

// jwtKeyspaceID returns the keyspace ID that is signed into a JWT, so that the token is valid only in this
// keyspace. It is the keyspace's original ID, which stays the same when the keyspace moves to another Raft
// group.
func (a *Authorizer) jwtKeyspaceID() uint32 {
	i := a.backend.Info()
	if i.OriginalID != 0 {
		return uint32(i.OriginalID)
	}
	return uint32(i.ID)
}

// hasAppliedSimpleToken reports whether this member has applied the Raft entry at index, which issued the
// simple auth token. It also returns true if the keyspace already knows the token. That covers a keyspace
// that has moved to another Raft group, where index refers to the old group's log.
func (a *Authorizer) hasAppliedSimpleToken(token string, index uint64) bool {
	k := a.backend.Keyspace()
	if applied, _ := k.AppliedIndexAndTerm(); applied >= index {
		return true
	}
	_, known := k.Tokens().LookupUser(token, k.Auth())
	return known
}

func (a *Authorizer) identifyByToken(ctx context.Context, token string) (auth.Identity, error) {
	if a.member.TokenScheme.JWT != nil {
		// Verifying a JWT is too slow for the goroutine that reads the connection.
		if err := call.SuspendIfInline(ctx); err != nil {
			return auth.Identity{}, err
		}
		return a.member.TokenScheme.JWT.VerifyToken(token, a.jwtKeyspaceID(), a.member.Now())
	}
	index, ok := auth.SimpleTokenRaftIndex(token)
	if !ok || a.member.TokenScheme.TokensDisabled {
		return auth.Identity{}, auth.ErrInvalidToken
	}
	if !a.hasAppliedSimpleToken(token, index) {
		// The auth token was issued through another member. Wait until this member has applied the Raft entry
		// that created it, and then look it up.
		if err := call.SuspendIfInline(ctx); err != nil {
			return auth.Identity{}, err
		}
		if err := a.backend.ReadBarrier(ctx); err != nil {
			return auth.Identity{}, err
		}
	}
	m := a.backend.Keyspace()
	users := m.Auth()
	user, ok := m.Tokens().LookupUser(token, users)
	if !ok {
		return auth.Identity{}, auth.ErrInvalidToken
	}
	return auth.Identity{User: user, Revision: users.Revision()}, nil
}

func identifyByClientCert(ctx context.Context, rev uint64) auth.Identity {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return auth.Identity{}
	}
	info, ok := p.AuthInfo.(credentials.TLSInfo)
	if !ok {
		return auth.Identity{}
	}
	for _, chain := range info.State.VerifiedChains {
		if len(chain) > 0 {
			return auth.Identity{User: chain[0].Subject.CommonName, Revision: rev}
		}
	}
	return auth.Identity{}
}

// SignJWT returns a token that is valid only in this keyspace. The token scheme must be JWT.
func (a *Authorizer) SignJWT(user string, authRevision uint64) (string, error) {
	return a.member.TokenScheme.JWT.Sign(user, authRevision, a.jwtKeyspaceID(), a.member.Now())
}

// LookUpUser identifies the caller of a request that ended before its credentials were checked. It never blocks.
func (a *Authorizer) LookUpUser(ctx context.Context, h *call.Metadata) string {
	if h.HasKeyspaceHeader {
		a = a.cluster
	}
	k := a.backend.Keyspace()
	if !k.Auth().Enabled() || a.isTenant() != h.HasTenantCredentials() || h.RouteErr != nil {
		return ""
	}
	token, ok := tokenFromContext(ctx)
	if !ok {
		identity, _ := a.identifyFromCredentials(ctx, k.Auth())
		return identity.User
	}
	if jwt := a.member.TokenScheme.JWT; jwt != nil {
		identity, _ := jwt.VerifyToken(token, a.jwtKeyspaceID(), a.member.Now())
		return identity.User
	}
	user, _ := k.Tokens().LookupUser(token, k.Auth())
	return user
}

// rememberUser records the user of the RPC in ctx. By the time that the RPC ends, its token may have expired, or the
// RPC may have deleted the user or disabled authentication.
func (a *Authorizer) rememberUser(ctx context.Context, user string) {
	if h := call.MetadataFromContext(ctx); h != nil && a.isTenant() == h.HasTenantCredentials() {
		h.User.Store(user)
	}
}

// HasCommonNameIdentity reports whether an HTTP client presents a certificate whose common name would
// authenticate it over gRPC. The JSON gateway cannot forward that identity, so it rejects such requests, as
// etcd does.
func (a *Authorizer) HasCommonNameIdentity(client *tls.ConnectionState) bool {
	if client == nil || !a.member.ClientCertAuth || !a.backend.Keyspace().Auth().Enabled() {
		return false
	}
	for _, chain := range client.VerifiedChains {
		if len(chain) > 0 && chain[0].Subject.CommonName != "" {
			return true
		}
	}
	return false
}
