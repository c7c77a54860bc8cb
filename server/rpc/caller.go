package rpc

import (
	"context"
	"errors"
	"sync"

	"metastore.io/metastore/server/store/auth"
)

// caller remembers the user of a long call, such as a stream or one that waits for a lock.
// The token may expire meanwhile, and the client cannot send another one. Permissions are
// still checked each time. All methods may run concurrently.
type caller struct {
	mu sync.Mutex
	// user and account are the user that was identified last.
	user    string
	account auth.Account
}

type callerKey struct{}

// rememberCaller returns a context in which identify remembers the user.
func rememberCaller(ctx context.Context) context.Context {
	return context.WithValue(ctx, callerKey{}, &caller{})
}

// resolve returns the user that the token names. If the token has expired, or was signed
// before the users changed, it returns the remembered user, unless that user was deleted or
// got another password.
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
