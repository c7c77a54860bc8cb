package rpc

import (
	"context"
	"errors"
	"sync"

	"metastore.io/metastore/server/store/auth"
)

// callerCache remembers the user of a long-running RPC, such as a stream or a Lock. The token can expire
// during the RPC, and the client has no way to send a new one. Permissions are still checked on every use.
// callerCache is safe for concurrent use.
type callerCache struct {
	mu sync.Mutex
	// userName and userAccount describe the most recently identified user.
	user    string
	account auth.Account
}

type callerCacheKey struct{}

// withCallerCache returns a context in which identifyCaller remembers the user.
func withCallerCache(ctx context.Context) context.Context {
	return context.WithValue(ctx, callerCacheKey{}, &callerCache{})
}

// resolveIdentity returns the identity from the token. If the token has expired, or was signed before an auth
// change, resolveIdentity falls back to the cached user, unless that user has since been deleted or changed
// passwords.
func (c *callerCache) resolve(identity auth.Identity, err error, users *auth.State) (auth.Identity, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	expired := errors.Is(err, auth.ErrInvalidToken)
	switch {
	case err == nil && identity.User != "" && identity.Revision == users.Revision():
		c.user, c.account = identity.User, users.Account(identity.User)
	case (expired || err == nil && identity.User == c.user) && users.IsCurrent(c.account):
		return auth.Identity{User: c.user, Revision: users.Revision()}, nil
	}
	return identity, err
}
