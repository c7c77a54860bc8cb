package auth

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/fips140"
	"crypto/rsa"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/golang-jwt/jwt/v5"
)

// minFIPSHMACKeyBytes is the key size below which package hmac panics with GODEBUG=fips140=only.
const minFIPSHMACKeyBytes = 112 / 8

// JWT signs and verifies JSON Web Tokens. A token contains the user name and the auth revision, so members do
// not have to store it.
type JWT struct {
	signingMethod jwt.SigningMethod
	// signingKey signs tokens, and verificationKey verifies them. signingKey is nil if only the public key is
	// configured.
	signingKey, verificationKey any
	ttl                         time.Duration
}

// newJWT creates a JWT from the --auth-token options sign-method, priv-key, pub-key and ttl. priv-key and
// pub-key are file paths. Unknown options are ignored, as in etcd.
func newJWT(options map[string]string) (*JWT, error) {
	j := &JWT{ttl: DefaultTokenTTL, signingMethod: jwt.GetSigningMethod(options["sign-method"])}
	if v := options["ttl"]; v != "" {
		ttl, err := time.ParseDuration(v)
		if err != nil {
			return nil, fmt.Errorf("%w: invalid ttl: %w", ErrInvalidOptions, err)
		}
		j.ttl = ttl
	}
	private, err := readKeyFile(options["priv-key"])
	if err != nil {
		return nil, err
	}
	public, err := readKeyFile(options["pub-key"])
	if err != nil {
		return nil, err
	}
	if j.signingMethod == nil {
		return nil, fmt.Errorf("%w: %w: %q", ErrInvalidOptions, ErrInvalidSigningMethod, options["sign-method"])
	}
	if err := j.setKeys(private, public); err != nil {
		return nil, fmt.Errorf("load the keys for %s: %w", j.signingMethod.Alg(), err)
	}
	return j, nil
}

func readKeyFile(file string) ([]byte, error) {
	if file == "" {
		return nil, nil
	}
	b, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalidOptions, err)
	}
	return b, nil
}

func (j *JWT) setKeys(private, public []byte) error {
	switch j.signingMethod.(type) {
	case *jwt.SigningMethodRSA, *jwt.SigningMethodRSAPSS:
		return setKeyPair(j, private, public, jwt.ParseRSAPrivateKeyFromPEM, jwt.ParseRSAPublicKeyFromPEM)
	case *jwt.SigningMethodECDSA:
		return setKeyPair(j, private, public, jwt.ParseECPrivateKeyFromPEM, jwt.ParseECPublicKeyFromPEM)
	case *jwt.SigningMethodEd25519:
		return setKeyPair(j, private, public, parseEd25519PrivateKey, parseEd25519PublicKey)
	case *jwt.SigningMethodHMAC:
		if len(private) == 0 {
			return ErrMissingJWTKey
		}
		if fips140.Enforced() && len(private) < minFIPSHMACKeyBytes {
			return fmt.Errorf("%w: priv-key has %d bytes, but FIPS 140 requires at least %d", ErrInvalidOptions, len(private),
				minFIPSHMACKeyBytes)
		}
		j.signingKey = private
		j.verificationKey = private
		return nil
	}
	return fmt.Errorf("unsupported signing method: %T", j.signingMethod)
}

func parseEd25519PrivateKey(pem []byte) (ed25519.PrivateKey, error) {
	k, err := jwt.ParseEdPrivateKeyFromPEM(pem)
	if err != nil {
		return nil, err
	}
	private, ok := k.(ed25519.PrivateKey)
	if !ok {
		return nil, jwt.ErrNotEdPrivateKey
	}
	return private, nil
}

func parseEd25519PublicKey(pem []byte) (ed25519.PublicKey, error) {
	k, err := jwt.ParseEdPublicKeyFromPEM(pem)
	if err != nil {
		return nil, err
	}
	public, ok := k.(ed25519.PublicKey)
	if !ok {
		return nil, jwt.ErrNotEdPublicKey
	}
	return public, nil
}

type publicKey interface {
	*rsa.PublicKey | *ecdsa.PublicKey | ed25519.PublicKey
	Equal(crypto.PublicKey) bool
}

// setKeyPair sets the private key, the public key or both. If both are given, they must match.
func setKeyPair[K crypto.Signer, P publicKey](j *JWT, private, public []byte,
	parsePrivate func([]byte) (K, error), parsePublic func([]byte) (P, error)) error {
	if len(private) > 0 {
		k, err := parsePrivate(private)
		if err != nil {
			return err
		}
		j.signingKey = k
		j.verificationKey = k.Public()
	}
	if len(public) > 0 {
		p, err := parsePublic(public)
		if err != nil {
			return err
		}
		if j.signingKey != nil && !p.Equal(j.verificationKey) {
			return ErrKeyMismatch
		}
		j.verificationKey = p
	}
	if j.verificationKey == nil {
		return ErrMissingJWTKey
	}
	return nil
}

// Sign returns a token for a user of a keyspace at an auth revision. All keyspaces share one signing key, so
// the token includes a "keyspace" claim that prevents its use in another keyspace. Tokens of the default
// keyspace (ID 0) omit the claim.
func (j *JWT) Sign(user string, revision uint64, keyspace uint32, now time.Time) (string, error) {
	if j.signingKey == nil {
		return "", ErrVerifyOnlyKey
	}
	claims := jwt.MapClaims{"username": user, "revision": revision, "exp": now.Add(j.ttl).Unix()}
	if keyspace != 0 {
		claims["keyspace"] = keyspace
	}
	token := jwt.NewWithClaims(j.signingMethod, claims)
	signed, err := token.SignedString(j.signingKey)
	if err != nil {
		return "", fmt.Errorf("sign token: %w", err)
	}
	return signed, nil
}

// VerifyToken checks a token's signature and expiry, and that it was issued for the given keyspace. It
// returns the user and auth revision in the token, or ErrInvalidToken for any failure.
func (j *JWT) VerifyToken(token string, keyspace uint32, now time.Time) (Identity, error) {
	parser := jwt.NewParser(jwt.WithTimeFunc(func() time.Time { return now }))
	parsed, err := parser.Parse(token, func(t *jwt.Token) (any, error) {
		if t.Method.Alg() != j.signingMethod.Alg() {
			return nil, errors.New("unexpected signing method")
		}
		return j.verificationKey, nil
	})
	if err != nil {
		return Identity{}, ErrInvalidToken
	}
	claims, ok := parsed.Claims.(jwt.MapClaims)
	if !ok {
		return Identity{}, ErrInvalidToken
	}
	tokenKeyspace, hasKeyspace := claims["keyspace"].(float64)
	if hasKeyspace != (keyspace != 0) || uint32(tokenKeyspace) != keyspace {
		return Identity{}, ErrInvalidToken
	}
	user, ok := claims["username"].(string)
	revision, isNumber := claims["revision"].(float64)
	if !ok || !isNumber {
		return Identity{}, ErrInvalidToken
	}
	return Identity{User: user, Revision: uint64(revision)}, nil
}
