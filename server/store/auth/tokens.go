package auth

import (
	"crypto/rand"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"
)

// DefaultTokenTTL is the idle timeout of a simple token and the total lifetime of a JWT, as in etcd.
const DefaultTokenTTL = 300 * time.Second

// sweepInterval is the minimum time between two scans for expired tokens.
const sweepInterval = time.Second

// Tokens holds the simple tokens whose commands this member has applied. They are not part of the persisted
// state, so a member that restarted or received a Raft snapshot does not know earlier tokens, and their users
// must authenticate again. Tokens is safe for concurrent use.
type Tokens struct {
	ttl time.Duration
	now func() time.Time

	mu        sync.Mutex
	tokens    map[string]*simpleToken
	lastSweep time.Time
	// cleared is set once Clear was called, so that InheritFrom does not bring back invalidated tokens.
	cleared bool
}

type simpleToken struct {
	// account is the user at the time of login. Changing the password invalidates the token.
	account  Account
	deadline time.Time
}

// NewTokens returns an empty set. A ttl of 0 or less means DefaultTokenTTL.
func NewTokens(ttl time.Duration, now func() time.Time) *Tokens {
	if ttl <= 0 {
		ttl = DefaultTokenTTL
	}
	return &Tokens{ttl: ttl, now: now, tokens: map[string]*simpleToken{}, lastSweep: now()}
}

// NewSibling returns an empty set with the same TTL and clock.
func (t *Tokens) NewSibling() *Tokens { return NewTokens(t.ttl, t.now) }

// InheritFrom adds the tokens of another set, which must predate every change to this one.
func (t *Tokens) Inherit(from *Tokens) {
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

// NewTokenSecret returns the random, secret prefix for a simple token.
func NewTokenSecret() string { return rand.Text() }

// SimpleToken returns the token for a secret prefix whose authenticate command was applied at the given Raft
// index.
func SimpleToken(prefix string, index uint64) string { return fmt.Sprintf("%s.%d", prefix, index) }

// TokenIndex returns the Raft index at which a simple token was issued. A member cannot know the token until
// it has applied that entry. ok is false if token is not a simple token.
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
	if now.Sub(t.lastSweep) < sweepInterval {
		return
	}
	t.lastSweep = now
	for token, s := range t.tokens {
		if now.After(s.deadline) {
			delete(t.tokens, token)
		}
	}
}

// Lookup returns the user of a token and resets the token's TTL. A token is invalid if its user was deleted
// or has changed the password since login.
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
	if !users.IsCurrent(s.account) {
		return "", false
	}
	s.deadline = now.Add(t.ttl)
	return s.account.name(), true
}

// InvalidateUser removes all tokens of a user.
func (t *Tokens) InvalidateUser(user string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for token, s := range t.tokens {
		if s.account.name() == user {
			delete(t.tokens, token)
		}
	}
}

// Clear removes all tokens.
func (t *Tokens) Clear() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cleared = true
	clear(t.tokens)
}
