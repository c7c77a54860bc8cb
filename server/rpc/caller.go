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
type caller struct {
	mu sync.Mutex
	// user and account describe the most recently identified user.
	user    string
	account auth.Account
}

type callerKey struct{}

// withCallerCache returns a context in which identify remembers the user.
func rememberCaller(ctx context.Context) context.Context {
	return context.WithValue(ctx, callerKey{}, &caller{})
}

// resolve returns the identity from the token. If the token has expired, or was signed before an auth change,
// resolve falls back to the cached user, unless that user has since been deleted or changed passwords.
func (c *caller) resolve(by auth.Identity, err error, users *auth.State) (auth.Identity, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	expired := errors.Is(err, auth.ErrInvalidToken)
	switch {
	case err == nil && by.User != "" && by.Revision == users.Revision():
		c.user, c.account = by.User, users.Account(by.User)
	case (expired || err == nil && by.User == c.user) && users.IsSame(c.account):
		return auth.Identity{User: c.user, Revision: users.Revision()}, nil
	}
	return by, err
}
