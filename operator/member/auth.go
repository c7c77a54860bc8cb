package member

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/metadata"
	grpcstatus "google.golang.org/grpc/status"
)

// rootUserName is the name of the superuser and of its role.
const rootUserName = "root"

// AuthAdmin enables and disables authentication, and sets the password of root, the only user that the
// operator manages.
type AuthAdmin interface {
	// EnableAuth creates the root user if necessary, sets its password, and enables authentication. It is
	// safe to retry after a partial failure.
	EnableAuth(ctx context.Context, endpoints []string, password string) error
	// DisableAuth disables authentication. Users and roles are kept.
	DisableAuth(ctx context.Context, endpoints []string) error
	// ChangePassword changes the root password.
	ChangePassword(ctx context.Context, endpoints []string, password string) error
}

// AuthState is the state of authentication, as members report it.
type AuthState struct {
	// IsKnown is true if any member has reported whether authentication is enabled. Enabled is valid only if
	// IsKnown is true.
	IsKnown, Enabled bool
	// AcceptedRootPassword is the entry of Credentials.RootPasswords that the members accept. It is empty if
	// authentication is disabled, or if the members accept none of the passwords.
	AcceptedRootPassword string
}

// authSessionCache caches the auth token for each cluster. Checking a token is much cheaper for a member than
// checking a password, and works without a quorum.
type authSessionCache struct {
	mu sync.Mutex
	// sessionByCluster is guarded by mu.
	sessionByCluster map[string]authSession
}

type authSession struct {
	password, token string
	// otherTokenByEndpoint has the tokens of the members that reject token. Members accept different tokens during a
	// rolling restart that changes --auth-token or its key. The map is never modified.
	otherTokenByEndpoint map[string]string
}

func (s *authSessionCache) get(c Credentials) authSession {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sessionByCluster[c.TokenCacheKey]
}

func (s *authSessionCache) put(c Credentials, n authSession) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n.token == "" {
		delete(s.sessionByCluster, c.TokenCacheKey)
		return
	}
	s.sessionByCluster[c.TokenCacheKey] = n
}

func (n authSession) tokenFor(endpoint string) string {
	return cmp.Or(n.otherTokenByEndpoint[endpoint], n.token)
}

// attachToken adds an endpoint's auth token to the outgoing gRPC metadata.
func (n authSession) attachToken(ctx context.Context, endpoint string) context.Context {
	if n.token == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, n.tokenFor(endpoint))
}

// withSameToken returns the endpoints that accept the token of the first one.
func (n authSession) withSameToken(endpoints []string) []string {
	return slices.DeleteFunc(slices.Clone(endpoints), func(e string) bool { return n.tokenFor(e) != n.tokenFor(endpoints[0]) })
}

func (r endpointResult) needsLogin() bool {
	return needsLogin(r.statusErr) || needsLogin(r.memberListErr) || needsLogin(r.authStatusErr)
}

// needsLogin reports whether a request failed for lack of a valid token: it had none, the token has expired,
// or the client certificate matches no user.
func needsLogin(err error) bool {
	var raw interface{ GRPCStatus() *grpcstatus.Status }
	if errors.As(err, &raw) {
		err = rpctypes.Error(raw.GRPCStatus().Err())
	}
	for _, e := range []error{
		rpctypes.ErrUserEmpty, rpctypes.ErrInvalidAuthToken, rpctypes.ErrAuthOldRevision, rpctypes.ErrUserNotFound,
		rpctypes.ErrPermissionDenied,
	} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}

// mergeAuthStates combines the authentication state that the members report. login is true if any member
// requires a new token.
func mergeAuthStates(results []endpointResult) (a AuthState, login bool) {
	for _, result := range results {
		loginRequired := result.needsLogin()
		login = login || loginRequired
		if result.authStatusErr == nil || loginRequired {
			a.IsKnown = true
			a.Enabled = a.Enabled || result.authEnabled || loginRequired
		}
	}
	return a, login
}

// loginEndpoints returns the endpoints that can issue a token, which excludes learners. It prefers those that need one.
func loginEndpoints(endpoints []string, results []endpointResult) []string {
	var rejecting, others []string
	for i, result := range results {
		switch {
		case needsLogin(result.authStatusErr) || needsLogin(result.memberListErr):
			rejecting = append(rejecting, endpoints[i])
		case result.authStatusErr == nil:
			others = append(others, endpoints[i])
		}
	}
	if len(rejecting) > 0 {
		return rejecting
	}
	return others
}

// switchSession queries the endpoints again with the token of next, and updates results. A member that rejects this
// token keeps the one that it has accepted.
func (e *EtcdClient) switchSession(
	ctx context.Context, previous, next authSession, endpoints []string, results []endpointResult,
) authSession {
	kept := map[string]string{}
	for i, result := range e.queryAllEndpoints(ctx, next, endpoints) {
		if result.needsLogin() && !results[i].needsLogin() && previous.token != "" {
			kept[endpoints[i]] = previous.tokenFor(endpoints[i])
			continue
		}
		results[i] = result
	}
	next.otherTokenByEndpoint = kept
	return next
}

// login tries each root password in turn to get a token. It returns an empty session if the members accept
// none, or if authentication is disabled.
func (e *EtcdClient) login(ctx context.Context, endpoints []string) authSession {
	c, err := e.dial(ctx, endpoints...)
	if err != nil {
		return authSession{}
	}
	defer c.Close()
	for _, password := range e.credentials.RootPasswords {
		r, err := c.Authenticate(ctx, rootUserName, password)
		switch {
		case err == nil:
			return authSession{password: password, token: r.Token}
		case !errors.Is(err, rpctypes.ErrAuthFailed):
			return authSession{}
		}
	}
	return authSession{}
}

func fetchAuthEnabled(ctx context.Context, c *clientv3.Client) (enabled bool, err error) {
	r, err := c.AuthStatus(ctx)
	if err != nil {
		return false, fmt.Errorf("auth status: %w", err)
	}
	return r.Enabled, nil
}

// EnableAuth implements AuthAdmin.
func (e *EtcdClient) EnableAuth(ctx context.Context, endpoints []string, password string) error {
	err := e.runAdminRequest(ctx, endpoints, func(ctx context.Context, c *clientv3.Client) error {
		_, err := c.UserAdd(ctx, rootUserName, password)
		if errors.Is(err, rpctypes.ErrUserAlreadyExist) {
			_, err = c.UserChangePassword(ctx, rootUserName, password)
		}
		if err != nil {
			return fmt.Errorf("create the root user: %w", err)
		}
		if _, err := c.RoleAdd(ctx, rootUserName); err != nil && !errors.Is(err, rpctypes.ErrRoleAlreadyExist) {
			return fmt.Errorf("create the root role: %w", err)
		}
		if _, err := c.UserGrantRole(ctx, rootUserName, rootUserName); err != nil {
			return fmt.Errorf("grant the root role: %w", err)
		}
		_, err = c.AuthEnable(ctx)
		return err
	})
	if err != nil {
		return fmt.Errorf("enable auth: %w", err)
	}
	return nil
}

// DisableAuth implements AuthAdmin.
func (e *EtcdClient) DisableAuth(ctx context.Context, endpoints []string) error {
	err := e.runAdminRequest(ctx, endpoints, func(ctx context.Context, c *clientv3.Client) error {
		_, err := c.AuthDisable(ctx)
		return err
	})
	if err != nil {
		return fmt.Errorf("disable auth: %w", err)
	}
	return nil
}

// ChangePassword implements AuthAdmin.
func (e *EtcdClient) ChangePassword(ctx context.Context, endpoints []string, password string) error {
	err := e.runAdminRequest(ctx, endpoints, func(ctx context.Context, c *clientv3.Client) error {
		_, err := c.UserChangePassword(ctx, rootUserName, password)
		return err
	})
	if err != nil {
		return fmt.Errorf("change root's password: %w", err)
	}
	e.authSessions.put(e.credentials, authSession{}) // make the next Observe log in with the new password
	return nil
}
