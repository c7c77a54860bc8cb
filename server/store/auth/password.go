package auth

import (
	"encoding/base64"
	"fmt"

	"golang.org/x/crypto/bcrypt"
)

// Cost returns wanted if it is a valid bcrypt cost, and bcrypt's default otherwise, as
// etcd does.
func Cost(wanted int) int {
	if wanted < bcrypt.MinCost || wanted > bcrypt.MaxCost {
		return bcrypt.DefaultCost
	}
	return wanted
}

// HashPassword returns the bcrypt hash of a password in base64, as requests contain it. It
// is slow on purpose.
func HashPassword(password string, cost int) (string, error) {
	hash, err := bcrypt.GenerateFromPassword([]byte(password), cost)
	if err != nil {
		return "", err
	}
	return base64.StdEncoding.EncodeToString(hash), nil
}

// maxForeignCost is the highest bcrypt cost of a hash that a client has computed. Checking a
// password then takes a core for about a second, and twice as long with each further step.
const maxForeignCost = 14

// CheckHash refuses a user's password hash that is too costly, unless this member computes such
// hashes itself.
func CheckHash(user string, hash []byte, ownCost int) error {
	most := max(ownCost, maxForeignCost)
	if cost, err := bcrypt.Cost(hash); err == nil && cost > most { // else no password matches it
		return fmt.Errorf("the password hash of user %q has the bcrypt cost %d: up to %d is allowed", user, cost, most)
	}
	return nil
}

// CheckPassword checks the password of a user. It is slow on purpose.
func (s *State) CheckPassword(user, password string) error {
	if !s.enabled {
		return ErrNotEnabled
	}
	u, ok := s.users[user]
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

// CheckAuthenticated checks whether a user may get a token after CheckPassword succeeded
// on an earlier state.
func (s *State) CheckAuthenticated(user string) error {
	if !s.enabled {
		return ErrNotEnabled
	}
	if u, ok := s.users[user]; !ok || u.Options.GetNoPassword() {
		return ErrAuthFailed
	}
	return nil
}
