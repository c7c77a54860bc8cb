package auth

import (
	"crypto/rand"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"
)

// DefaultTokenTTL is how long a simple token stays valid without use. A JWT is valid for this
// time in all. Both are as in etcd.
const DefaultTokenTTL = 300 * time.Second

// sweepInterval is the time between two searches for expired tokens.
const sweepInterval = time.Second

// Tokens holds the simple tokens that this member has applied. They are not part of the
// replicated state. A member that was restarted, or that got a snapshot instead of log
// entries, does not know earlier tokens; their users have to authenticate again. All
// methods may run concurrently.
type Tokens struct {
	ttl time.Duration
	now func() time.Time

	mu     sync.Mutex
	tokens map[string]*simpleToken
	swept  time.Time
	// cleared: Clear was called, so that older tokens must not come back.
	cleared bool
}

type simpleToken struct {
	// account is the user as it was at the login. The token ends with the password.
	account  Account
	deadline time.Time
}

// NewTokens returns an empty set. A ttl of 0 or less means DefaultTokenTTL.
func NewTokens(ttl time.Duration, now func() time.Time) *Tokens {
	if ttl <= 0 {
		ttl = DefaultTokenTTL
	}
	return &Tokens{ttl: ttl, now: now, tokens: map[string]*simpleToken{}, swept: now()}
}

// Another returns an empty set with the same time to live.
func (t *Tokens) Another() *Tokens { return NewTokens(t.ttl, t.now) }

// TakeOver adds the tokens of another set, which are older than any change of this one.
func (t *Tokens) TakeOver(from *Tokens) {
	from.mu.Lock()
	all := make(map[string]simpleToken, len(from.tokens))
	for token, s := range from.tokens {
		all[token] = *s
	}
	from.mu.Unlock()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.cleared {
		return
	}
	for token, s := range all {
		if t.tokens[token] == nil {
			t.tokens[token] = &s
		}
	}
}

// NewPrefix returns a random prefix, the secret part of a simple token.
func NewPrefix() string { return rand.Text() }

// SimpleToken returns the token for a prefix whose request was applied at index.
func SimpleToken(prefix string, index uint64) string { return fmt.Sprintf("%s.%d", prefix, index) }

// TokenIndex returns the index at which a simple token was applied. A member that has not
// applied that entry yet cannot know the token. ok is false if token is no simple token.
func TokenIndex(token string) (index uint64, ok bool) {
	prefix, rest, found := strings.Cut(token, ".")
	index, err := strconv.ParseUint(rest, 10, 64)
	return index, found && prefix != "" && err == nil
}

// Assign adds a token for a user.
func (t *Tokens) Assign(token string, user Account) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.now()
	t.tokens[token] = &simpleToken{account: user, deadline: now.Add(t.ttl)}
	if now.Sub(t.swept) < sweepInterval {
		return
	}
	t.swept = now
	for token, s := range t.tokens {
		if now.After(s.deadline) {
			delete(t.tokens, token)
		}
	}
}

// Lookup returns the user of a token, and restarts the token's time to live. A token is of no use
// if its user was deleted or has another password since the login.
func (t *Tokens) Lookup(token string, users *State) (user string, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s, ok := t.tokens[token]
	if !ok {
		return "", false
	}
	now := t.now()
	if now.After(s.deadline) {
		delete(t.tokens, token)
		return "", false
	}
	if !users.IsSame(s.account) {
		return "", false
	}
	s.deadline = now.Add(t.ttl)
	return s.account.name(), true
}

// Forget drops the tokens of a user.
func (t *Tokens) Forget(user string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for token, s := range t.tokens {
		if s.account.name() == user {
			delete(t.tokens, token)
		}
	}
}

// Clear drops all tokens.
func (t *Tokens) Clear() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cleared = true
	clear(t.tokens)
}
