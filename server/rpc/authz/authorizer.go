// Package authz identifies the caller of an RPC, and checks its permissions in one keyspace.
package authz

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"metastore.io/metastore/server/rpc/policy"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/state"
)

// Options configures client authentication. The zero value matches etcd's defaults.
type Options struct {
	TokenScheme auth.TokenScheme
	// BcryptCost is the bcrypt cost for new password hashes. An invalid value selects bcrypt's default.
	BcryptCost int
	// ClientCertAuth uses the common name of a verified client certificate as the user name if the request
	// has no token.
	ClientCertAuth bool
}

// Member holds what the Authorizers of all keyspaces share.
type Member struct {
	Options
	// IsTrustedClientCA and HasAdminCertificate may be nil; see rpc.Options.
	IsTrustedClientCA   func(ca *x509.Certificate) bool
	HasAdminCertificate func(client *tls.ConnectionState) bool
	// Now is the clock for JWTs.
	Now func() time.Time
}

// Backend is the part of service.Backend that holds a keyspace's users.
type Backend interface {
	Keyspace() *state.Keyspace
	Info() *state.KeyspaceInfo
	ReadBarrier(ctx context.Context) error
}

// Authorizer checks callers against the users of one keyspace. It is safe for concurrent use.
type Authorizer struct {
	member  *Member
	backend Backend
	// cluster is the Authorizer of the default keyspace, which knows the cluster administrators.
	cluster *Authorizer
}

// New returns the Authorizer of the default keyspace.
func New(m *Member, b Backend) *Authorizer {
	a := &Authorizer{member: m, backend: b}
	a.cluster = a
	return a
}

// ForTenant returns the Authorizer of another keyspace of the same member.
func (a *Authorizer) ForTenant(b Backend) *Authorizer {
	return &Authorizer{member: a.member, backend: b, cluster: a.cluster}
}

func (a *Authorizer) isTenant() bool { return a != a.cluster }

// IsEnabled reports whether the keyspace has authentication enabled.
func (a *Authorizer) IsEnabled() bool { return a.backend.Keyspace().Auth().Enabled() }

// CheckCaller applies the row's CallerRule.
func (a *Authorizer) CheckCaller(ctx context.Context, p *policy.Row, request any) error {
	rule := p.Caller
	if p.AnyUserIf.Matches(request) {
		rule = policy.AnyUser
	}
	switch rule {
	case policy.Anyone, policy.CheckedByHandler, policy.CheckedOnApply:
		return nil
	case policy.AnyUser:
		_, err := a.Authorize(ctx, (*auth.State).CheckCallerAuthenticated)
		return err
	case policy.RootRole:
		return a.AuthorizeAdmin(ctx)
	case policy.Nobody:
	}
	return rpctypes.ErrGRPCPermissionDenied
}

// PermissionCheck returns an error if the identity may not make a request.
type PermissionCheck func(users *auth.State, identity auth.Identity) error

// Authorize identifies the caller and checks its permission. Permissions can change while data is being read,
// so the caller must call RecheckAuthRevision on the result before sending the data. All errors are gRPC
// status errors.
func (a *Authorizer) Authorize(ctx context.Context, check PermissionCheck) (Grant, error) {
	identity, err := a.IdentifyCaller(ctx)
	if err != nil {
		return Grant{}, rpcerr.ToGRPC(err)
	}
	// Reload the auth state. If it has changed since the caller was identified, the check fails because the
	// identity's revision is stale.
	users := a.backend.Keyspace().Auth()
	if err := check(users, identity); err != nil {
		return Grant{}, rpcerr.ToGRPC(err)
	}
	return Grant{backend: a.backend, Identity: identity, authWasEnabled: users.Enabled()}, nil
}

// AuthorizeAdmin is like Authorize, for requests that need admin permission.
func (a *Authorizer) AuthorizeAdmin(ctx context.Context) error {
	_, err := a.Authorize(ctx, (*auth.State).CheckAdmin)
	return err
}

// AuthorizeRange is like Authorize, for reading a key range.
func (a *Authorizer) AuthorizeRange(ctx context.Context, key, end []byte) (Grant, error) {
	return a.Authorize(ctx, func(users *auth.State, identity auth.Identity) error { return users.CheckRead(identity, key, end) })
}

// Grant records a successful permission check, so that the handler can verify after a read that
// users and roles have not changed in the meantime.
type Grant struct {
	backend  Backend
	Identity auth.Identity
	// authWasEnabled reports whether authentication was enabled at the time of the check.
	authWasEnabled bool
}

// RecheckAuthRevision returns an error if users or roles have changed since the permission check.
func (g Grant) RecheckAuthRevision() error {
	now := g.backend.Keyspace().Auth()
	if now.Enabled() && !g.authWasEnabled {
		return rpcerr.ToGRPC(auth.ErrUserEmpty)
	}
	if err := now.CheckAuthRevision(g.Identity); err != nil {
		return rpcerr.ToGRPC(err)
	}
	return nil
}
