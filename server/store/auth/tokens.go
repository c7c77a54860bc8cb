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

// expiredTokenScanInterval is the minimum time between two scans for expired tokens.
const expiredTokenScanInterval = time.Second

// SimpleTokenStore holds the simple tokens (as opposed to JWTs) from the Authenticate commands that this
// member has applied. They are not part of the persisted state, so a member that restarted or received a Raft
// snapshot does not know earlier tokens, and their users must authenticate again. It is safe for concurrent
// use.
type SimpleTokenStore struct {
	ttl time.Duration
	now func() time.Time

	mu               sync.Mutex
	entriesByToken   map[string]*simpleToken
	lastExpiryScanAt time.Time
	// wasCleared is set once Clear was called, so that CopyTokensFrom does not bring back invalidated tokens.
	wasCleared bool
}

type simpleToken struct {
	// userAtLogin records the user and password hash at the time of login, so that the token becomes invalid
	// if the password changes.
	userAtLogin UserSnapshot
	expiresAt   time.Time
}

// NewSimpleTokenStore returns an empty token store. A ttl of 0 or less means DefaultTokenTTL.
func NewSimpleTokenStore(ttl time.Duration, now func() time.Time) *SimpleTokenStore {
	if ttl <= 0 {
		ttl = DefaultTokenTTL
	}
	return &SimpleTokenStore{ttl: ttl, now: now, entriesByToken: map[string]*simpleToken{}, lastExpiryScanAt: now()}
}

// NewEmptyWithSameTTL returns a new, empty token store with the same TTL and clock as t.
func (t *SimpleTokenStore) NewEmptyWithSameTTL() *SimpleTokenStore {
	return NewSimpleTokenStore(t.ttl, t.now)
}

// CopyTokensFrom copies the tokens of another store into t, for example after a keyspace has moved to another
// Raft group. The copied tokens must have been issued before any change to t. Nothing is copied if t.Clear
// has been called.
func (t *SimpleTokenStore) CopyTokensFrom(from *SimpleTokenStore) {
	from.mu.Lock()
	all := make(map[string]simpleToken, len(from.entriesByToken))
	for token, s := range from.entriesByToken {
		all[token] = *s
	}
	from.mu.Unlock()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.wasCleared {
		return
	}
	for token, s := range all {
		if t.entriesByToken[token] == nil {
			t.entriesByToken[token] = &s
		}
	}
}

// NewTokenSecret returns a random secret, which forms the first part of a simple token; see
// FormatSimpleToken.
func NewTokenSecret() string { return rand.Text() }

// FormatSimpleToken returns a simple token in etcd's form "<prefix>.<index>". prefix is a secret from
// NewTokenSecret, and index is the Raft index of the Authenticate command that issued the token.
func FormatSimpleToken(prefix string, index uint64) string {
	return fmt.Sprintf("%s.%d", prefix, index)
}

// SimpleTokenRaftIndex returns the Raft index at which a simple token was issued. A member cannot know the
// token until it has applied that entry. ok is false if token is not a simple token.
func SimpleTokenRaftIndex(token string) (index uint64, ok bool) {
	prefix, rest, found := strings.Cut(token, ".")
	index, err := strconv.ParseUint(rest, 10, 64)
	return index, found && prefix != "" && err == nil
}

// AddToken adds a token for a user.
func (t *SimpleTokenStore) AddToken(token string, user UserSnapshot) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.now()
	t.entriesByToken[token] = &simpleToken{userAtLogin: user, expiresAt: now.Add(t.ttl)}
	if now.Sub(t.lastExpiryScanAt) < expiredTokenScanInterval {
		return
	}
	t.lastExpiryScanAt = now
	for token, s := range t.entriesByToken {
		if now.After(s.expiresAt) {
			delete(t.entriesByToken, token)
		}
	}
}

// LookupUser returns the user of a token and resets the token's TTL. A token is invalid if its user was deleted
// or has changed the password since login.
func (t *SimpleTokenStore) LookupUser(token string, users *State) (user string, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s, ok := t.entriesByToken[token]
	if !ok {
		return "", false
	}
	now := t.now()
	if now.After(s.expiresAt) {
		delete(t.entriesByToken, token)
		return "", false
	}
	if !users.IsUserSnapshotCurrent(s.userAtLogin) {
		return "", false
	}
	s.expiresAt = now.Add(t.ttl)
	return s.userAtLogin.name(), true
}

// InvalidateUser removes all tokens of a user.
func (t *SimpleTokenStore) InvalidateUser(user string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for token, s := range t.entriesByToken {
		if s.userAtLogin.name() == user {
			delete(t.entriesByToken, token)
		}
	}
}

// Clear removes all tokens.
func (t *SimpleTokenStore) Clear() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.wasCleared = true
	clear(t.entriesByToken)
}
