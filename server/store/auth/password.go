package auth

import (
	"encoding/base64"
	"fmt"

	"golang.org/x/crypto/bcrypt"
)

// BcryptCostOrDefault returns requested if it is a valid bcrypt cost, and bcrypt's default otherwise, as etcd does.
func BcryptCostOrDefault(requested int) int {
	if requested < bcrypt.MinCost || requested > bcrypt.MaxCost {
		return bcrypt.DefaultCost
	}
	return requested
}

// HashPassword returns the base64-encoded bcrypt hash of a password, as expected in the HashedPassword field
// of auth requests. It is deliberately slow.
func HashPassword(password string, cost int) (string, error) {
	hash, err := bcrypt.GenerateFromPassword([]byte(password), cost)
	if err != nil {
		return "", err
	}
	return base64.StdEncoding.EncodeToString(hash), nil
}

// maxClientBcryptCost is the highest bcrypt cost accepted for a client-supplied hash. Verifying a password at
// this cost takes about a second of CPU, and each increment doubles that.
const maxClientBcryptCost = 14

// CheckPasswordHashCost rejects a password hash whose bcrypt cost exceeds both maxClientBcryptCost and this
// member's configured cost.
func CheckPasswordHashCost(user string, hash []byte, configuredCost int) error {
	maxCost := max(configuredCost, maxClientBcryptCost)
	// A hash that cannot be parsed is accepted. It is harmless, because no password matches it.
	if cost, err := bcrypt.Cost(hash); err == nil && cost > maxCost {
		return fmt.Errorf("the password hash of user %q has bcrypt cost %d; the maximum is %d", user, cost, maxCost)
	}
	return nil
}

// CheckPassword verifies a user's password. It is deliberately slow.
func (s *State) CheckPassword(user, password string) error {
	if !s.enabled {
		return ErrNotEnabled
	}
	u, ok := s.usersByName[user]
	if !ok {
		return ErrAuthFailed
	}
	if u.Options.GetNoPassword() {
		return ErrNoPasswordUser
	}
	if bcrypt.CompareHashAndPassword(u.Password, []byte(password)) != nil {
		return ErrAuthFailed
	}
	return nil
}

// CheckMayIssueToken returns an error unless authentication is still enabled and the user still exists and
// has a password. It is needed because users may change between the CheckPassword call and the time the token
// is issued.
func (s *State) CheckMayIssueToken(user string) error {
	if !s.enabled {
		return ErrNotEnabled
	}
	if u, ok := s.usersByName[user]; !ok || u.Options.GetNoPassword() {
		return ErrAuthFailed
	}
	return nil
}
