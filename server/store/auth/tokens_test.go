package auth

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func TestTokensLiveWhileUsed(t *testing.T) {
	k := enabled(t)
	u, root := k.SnapshotUser("u"), k.SnapshotUser("root")
	now := time.Unix(1000, 0)
	tokens := NewSimpleTokenStore(10*time.Second, func() time.Time { return now })
	tokens.AddToken("a.1", u)
	tokens.AddToken("b.2", u)
	tokens.AddToken("c.3", root)
	for range 3 {
		now = now.Add(9 * time.Second)
		if user, ok := tokens.LookupUser("a.1", k.State); !ok || user != "u" {
			t.Fatalf("the token in use stands for %q, %v", user, ok)
		}
	}
	if _, ok := tokens.LookupUser("b.2", k.State); ok {
		t.Error("a token outlives its time")
	}
	tokens.AddToken("d.4", root)
	if len(tokens.entriesByToken) != 2 {
		t.Errorf("%d tokens are kept, want the one in use and the new one", len(tokens.entriesByToken))
	}
	tokens.InvalidateUser("u")
	if _, ok := tokens.LookupUser("a.1", k.State); ok {
		t.Error("a forgotten user has a token")
	}
	if _, ok := tokens.LookupUser("d.4", k.State); !ok {
		t.Error("another user's token is gone")
	}
	tokens.Clear()
	if _, ok := tokens.LookupUser("d.4", k.State); ok {
		t.Error("a token is left")
	}
}

// Tokens inherited from a moved keyspace do not revive logins that have since been invalidated.
func TestInheritedTokens(t *testing.T) {
	k := enabled(t)
	k.must(op((*State).AddUser, &pb.AuthUserAddRequest{Name: "w", HashedPassword: "b25l"}))
	from := NewSimpleTokenStore(0, time.Now)
	from.AddToken("w.1", k.SnapshotUser("w"))
	from.AddToken("root.2", k.SnapshotUser("root"))
	now := from.NewEmptyWithSameTTL()
	now.CopyTokensFrom(from)
	k.must(op((*State).ChangePassword, &pb.AuthUserChangePasswordRequest{Name: "w", HashedPassword: "dHdv"}))
	now.InvalidateUser("w")
	now.CopyTokensFrom(from)
	if user, ok := now.LookupUser("w.1", k.State); ok {
		t.Errorf("a token from before the new password stands for %s", user)
	}
	if user, ok := now.LookupUser("root.2", k.State); !ok || user != "root" {
		t.Errorf("the token of another user stands for %q, %v", user, ok)
	}
	now.Clear()
	now.CopyTokensFrom(from)
	if _, ok := now.LookupUser("root.2", k.State); ok {
		t.Error("a token is back after all had ended")
	}
}

func TestTokenIndex(t *testing.T) {
	for token, want := range map[string]uint64{FormatSimpleToken(NewTokenSecret(), 42): 42, "x.0": 0} {
		if got, ok := SimpleTokenRaftIndex(token); !ok || got != want {
			t.Errorf("%s: %d, %v", token, got, ok)
		}
	}
	for _, token := range []string{"", "x", ".1", "x.", "x.y", "x.1.2", "x.-1", "x.99999999999999999999"} {
		if _, ok := SimpleTokenRaftIndex(token); ok {
			t.Errorf("%q passes for a token", token)
		}
	}
}

// keyFiles writes a key pair as PEM.
func keyFiles(t *testing.T, private, public any) (privateFile, publicFile string) {
	t.Helper()
	dir := t.TempDir()
	write := func(name, kind string, der []byte, err error) string {
		if err != nil {
			t.Fatal(err)
		}
		file := filepath.Join(dir, name)
		if err := os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600); err != nil {
			t.Fatal(err)
		}
		return file
	}
	der, err := x509.MarshalPKCS8PrivateKey(private)
	privateFile = write("key", "PRIVATE KEY", der, err)
	der, err = x509.MarshalPKIXPublicKey(public)
	return privateFile, write("pub", "PUBLIC KEY", der, err)
}

func TestJWT(t *testing.T) {
	rsaKey := must(rsa.GenerateKey(rand.Reader, 2048))
	ecKey := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	edPublic, edKey, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	now := time.Unix(5000, 0)
	for method, pair := range map[string][2]any{
		"RS256": {rsaKey, rsaKey.Public()}, "PS384": {rsaKey, rsaKey.Public()},
		"ES256": {ecKey, ecKey.Public()}, "EdDSA": {edKey, edPublic},
	} {
		private, public := keyFiles(t, pair[0], pair[1])
		both := must(ParseTokenScheme("jwt,sign-method=" + method + ",priv-key=" + private + ",pub-key=" + public + ",ttl=10s")).JWT
		verifier := must(ParseTokenScheme("jwt,sign-method=" + method + ",pub-key=" + public)).JWT
		token, err := both.Sign("me", 7, 0, now)
		if err != nil {
			t.Fatalf("%s: %v", method, err)
		}
		for _, j := range []*JWT{both, verifier} {
			if id, err := j.VerifyToken(token, 0, now.Add(9*time.Second)); err != nil || id != (Identity{"me", 7}) {
				t.Errorf("%s: %v, %v", method, id, err)
			}
			if _, err := j.VerifyToken(token, 0, now.Add(11*time.Second)); !errors.Is(err, ErrInvalidToken) {
				t.Errorf("%s: over: %v", method, err)
			}
			if _, err := j.VerifyToken(token[:len(token)-6]+"AAAAAA", 0, now); !errors.Is(err, ErrInvalidToken) {
				t.Errorf("%s: forged: %v", method, err)
			}
		}
		if _, err := verifier.Sign("me", 7, 0, now); !errors.Is(err, ErrVerifyOnlyKey) {
			t.Errorf("%s: signed by a public key: %v", method, err)
		}
	}
	// A public key must not be accepted as the secret of another signing method.
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("s3cret"), 0o600); err != nil {
		t.Fatal(err)
	}
	hmac := must(ParseTokenScheme("jwt,sign-method=HS256,priv-key=" + secret)).JWT
	other := must(ParseTokenScheme("jwt,sign-method=HS512,priv-key=" + secret)).JWT
	token := must(hmac.Sign("me", 1, 0, now))
	if _, err := other.VerifyToken(token, 0, now); !errors.Is(err, ErrInvalidToken) {
		t.Errorf("another method's token: %v", err)
	}
	if id, err := hmac.VerifyToken(token, 0, now); err != nil || id.User != "me" {
		t.Errorf("HMAC: %v, %v", id, err)
	}
}

func TestSchemes(t *testing.T) {
	ecKey := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	otherKey := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	private, public := keyFiles(t, ecKey, otherKey.Public())
	if s, err := ParseTokenScheme("simple"); err != nil || s != (TokenScheme{}) {
		t.Errorf("simple: %v, %v", s, err)
	}
	if s, err := ParseTokenScheme(""); err != nil || !s.TokensDisabled {
		t.Errorf("none: %v, %v", s, err)
	}
	for value, want := range map[string]error{
		"paper":                                ErrInvalidOptions,
		"jwt":                                  ErrInvalidSigningMethod,
		"jwt,sign-method=XX1":                  ErrInvalidSigningMethod,
		"jwt,sign-method":                      ErrInvalidOptions,
		"jwt,sign-method=ES256,sign-method=E":  ErrInvalidOptions,
		"jwt,sign-method=ES256":                ErrMissingJWTKey,
		"jwt,sign-method=HS256":                ErrMissingJWTKey,
		"jwt,sign-method=ES256,ttl=long":       ErrInvalidOptions,
		"jwt,sign-method=ES256,priv-key=/none": ErrInvalidOptions,
		"jwt,sign-method=ES256,priv-key=" + private + ",pub-key=" + public: ErrKeyMismatch,
	} {
		if _, err := ParseTokenScheme(value); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", strings.ReplaceAll(value, private, "…"), err, want)
		}
	}
}

// Members sign the tokens of all keyspaces with one key, so a token must be bound to its keyspace.
func TestTokenOfAKeyspace(t *testing.T) {
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	j, err := newJWT(map[string]string{"sign-method": "HS256", "priv-key": secret})
	if err != nil {
		t.Fatal(err)
	}
	now := time.Unix(1000, 0)
	for _, of := range []uint32{0, 65536, 65537} {
		token, err := j.Sign("root", 1, of, now)
		if err != nil {
			t.Fatal(err)
		}
		for _, at := range []uint32{0, 65536, 65537} {
			if _, err := j.VerifyToken(token, at, now); (err == nil) != (at == of) {
				t.Errorf("a token of keyspace %d at keyspace %d: %v", of, at, err)
			}
		}
	}
}
