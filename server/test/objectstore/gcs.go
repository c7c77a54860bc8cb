package objectstore

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os/exec"
	"strings"
	"testing"

	"github.com/golang-jwt/jwt/v5"

	"metastore.io/metastore/hack/test/freeport"
)

const gcsAccessToken = "access-token-of-the-tests"

// GCS is fake-gcs-server. It has no authentication, so the proxy checks the access token.
type GCS struct {
	*Server
	// KeyFile is a service account key that the token endpoint accepts, and UnknownKeyFile is one that it rejects.
	KeyFile, UnknownKeyFile string
	// MetadataHost is the value of GCE_METADATA_HOST for a metadata server that issues tokens.
	MetadataHost string

	key *rsa.PrivateKey
}

// StartGCS starts fake-gcs-server.
func StartGCS(t *testing.T) *GCS {
	t.Helper()
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	g := &GCS{Server: newServer(t), key: key}
	address := freeport.On("127.0.0.1")
	host, port, _ := net.SplitHostPort(address) // the address is valid
	g.run(exec.Command(ToolPath(t, "fake-gcs-server"), "-scheme", "http", "-host", host, "-port", port,
		"-backend", "memory", "-log-level", "error"))
	g.startProxy(&url.URL{Scheme: "http", Host: address}, g.authenticate)
	g.KeyFile = g.writeKey("backups@tests.example")
	g.UnknownKeyFile = g.writeKey("unknown@tests.example")

	metadata := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/computeMetadata/v1/instance/service-accounts/default/token" ||
			r.Header.Get("Metadata-Flavor") != "Google" {
			http.NotFound(w, r)
			return
		}
		sendToken(w, gcsAccessToken)
	}))
	t.Cleanup(metadata.Close)
	g.MetadataHost = metadata.Listener.Addr().String()
	g.createBucket(http.MethodPost, "/storage/v1/b", `{"name": "`+Bucket+`"}`, gcsAccessToken)
	return g
}

func (g *GCS) writeKey(email string) string {
	g.t.Helper()
	block := &pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(g.key)}
	content, err := json.Marshal(map[string]string{
		"type":         "service_account",
		"client_email": email,
		"private_key":  string(pem.EncodeToMemory(block)),
		"token_uri":    g.URL + "/token",
	})
	if err != nil {
		g.t.Fatal(err)
	}
	return g.writeFile("key.json", content)
}

func (g *GCS) authenticate(w http.ResponseWriter, r *http.Request, next http.Handler) {
	switch {
	case r.URL.Path == "/token":
		claims := jwt.MapClaims{}
		publicKey := func(*jwt.Token) (any, error) { return &g.key.PublicKey, nil }
		_, err := jwt.ParseWithClaims(r.FormValue("assertion"), claims, publicKey,
			jwt.WithIssuer("backups@tests.example"))
		if scope, _ := claims["scope"].(string); err != nil || !strings.HasSuffix(scope, "/devstorage.read_write") {
			rejectCredentials(w)
			return
		}
		sendToken(w, gcsAccessToken)
	case r.Header.Get("Authorization") != "Bearer "+gcsAccessToken:
		http.Error(w, `{"error": {"message": "Invalid Credentials"}}`, http.StatusUnauthorized)
	default:
		next.ServeHTTP(w, r)
	}
}
