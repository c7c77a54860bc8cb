package authz

import (
	"context"
	"errors"
	"sync"

	"metastore.io/metastore/server/store/auth"
)

// callerIdentityCache remembers the user of a long-running RPC, such as a stream or a Lock. The token can expire
// during the RPC, and the client has no way to send a new one. Permissions are still checked on every use.
// callerIdentityCache is safe for concurrent use.
type callerIdentityCache struct {
	mu sync.Mutex
	// userName and userAccount describe the most recently identified user.
	userName    string
	userAccount auth.UserSnapshot
}

type identityCacheContextKey struct{}

// WithIdentityCache returns a context in which IdentifyCaller remembers the user, so that a long-running RPC
// stays authenticated after its token expires.
func WithIdentityCache(ctx context.Context) context.Context {
	return context.WithValue(ctx, identityCacheContextKey{}, &callerIdentityCache{})
}

// resolveIdentity returns the identity of a long-running RPC's caller, given the result of verifying its auth
// token. If the token has expired, or predates a change to users or roles, resolveIdentity falls back to the
// cached user. The fallback does not apply if that user has since been deleted or has a new password.
func (c *callerIdentityCache) resolveIdentity(identity auth.Identity, err error, users *auth.State) (auth.Identity, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	expired := errors.Is(err, auth.ErrInvalidToken)
	isCachedUser := err == nil && identity.User == c.userName
	mayFallBack := expired || isCachedUser
	switch {
	case err == nil && identity.User != "" && identity.Revision == users.Revision():
		c.userName = identity.User
		c.userAccount = users.SnapshotUser(identity.User)
	case mayFallBack && users.IsUserSnapshotCurrent(c.userAccount):
		return auth.Identity{User: c.userName, Revision: users.Revision()}, nil
	}
	return identity, err
}
