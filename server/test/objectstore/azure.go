package objectstore

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"metastore.io/metastore/hack/test/freeport"
)

// These are the account of the Azure emulator, and the application that its token endpoint knows.
const (
	AzureAccount      = "tests"
	AzureTenantID     = "11111111-1111-1111-1111-111111111111"
	AzureClientID     = "22222222-2222-2222-2222-222222222222"
	AzureClientSecret = "client-secret-of-the-tests"

	azureKey       = "account-key-of-the-tests"
	federatedToken = "token-of-the-service-account"
)

// Azure is Azurite. Server.URL also stands in for Microsoft Entra ID.
type Azure struct {
	*Server
	// Endpoint is the URL of the account's Blob service.
	Endpoint   string
	AccountKey string
	// FederatedTokenFile holds a service account token that the token endpoint accepts.
	FederatedTokenFile string

	accessToken string
}

// StartAzure starts Azurite.
func StartAzure(t *testing.T) *Azure {
	t.Helper()
	a := &Azure{Server: newServer(t), AccountKey: base64.StdEncoding.EncodeToString([]byte(azureKey))}
	a.FederatedTokenFile = a.writeFile("token", []byte(federatedToken))
	// Azurite checks the claims of a token, but not its signature.
	var err error
	a.accessToken, err = jwt.NewWithClaims(jwt.SigningMethodHS256, jwt.MapClaims{
		"iss": "https://sts.windows.net/" + AzureTenantID + "/",
		"aud": "https://storage.azure.com",
		"iat": time.Now().Add(-time.Minute).Unix(),
		"nbf": time.Now().Add(-time.Minute).Unix(),
		"exp": time.Now().Add(time.Hour).Unix(),
	}).SignedString([]byte(azureKey))
	if err != nil {
		t.Fatal(err)
	}

	address := freeport.On("127.0.0.1")
	host, port, _ := net.SplitHostPort(address) // the address is valid
	program := filepath.Join(filepath.Dir(ToolPath(t, "azurite/installed")), "node_modules", ".bin", "azurite-blob")
	cmd := exec.Command(program, "--blobHost", host, "--blobPort", port, "--disableTelemetry", "--silent",
		"--inMemoryPersistence", "--oauth", "basic", "--cert", a.certFile, "--key", a.keyFile)
	cmd.Env = append(os.Environ(), "AZURITE_ACCOUNTS="+AzureAccount+":"+a.AccountKey)
	a.run(cmd)
	a.startProxy(&url.URL{Scheme: "https", Host: address}, a.serveEntra)
	a.Endpoint = a.URL + "/" + AzureAccount
	a.createBucket(http.MethodPut, "/"+AzureAccount+"/"+Bucket+"?restype=container", "", a.accessToken)
	return a
}

// SASToken returns a shared access signature for the container, with permissions such as "rwdl".
func (a *Azure) SASToken(permissions string, expiry time.Time) string {
	const version = "2020-12-06"
	until := expiry.UTC().Format(time.RFC3339)
	// The fields that a service SAS of this version signs. The optional ones are empty.
	fields := [16]string{0: permissions, 2: until, 3: "/blob/" + AzureAccount + "/" + Bucket, 7: version, 8: "c"}
	mac := hmac.New(sha256.New, []byte(azureKey))
	mac.Write([]byte(strings.Join(fields[:], "\n")))
	signature := base64.StdEncoding.EncodeToString(mac.Sum(nil))
	return url.Values{"sv": {version}, "sr": {"c"}, "sp": {permissions}, "se": {until}, "sig": {signature}}.Encode()
}

func (a *Azure) serveEntra(w http.ResponseWriter, r *http.Request, next http.Handler) {
	tenant := "https://" + r.Host + "/" + AzureTenantID
	switch strings.TrimPrefix(r.URL.Path, "/"+AzureTenantID) {
	case "/v2.0/.well-known/openid-configuration":
		fmt.Fprintf(w, `{"issuer": %q, "authorization_endpoint": %q, "token_endpoint": %q}`,
			tenant+"/v2.0", tenant+"/oauth2/v2.0/authorize", tenant+"/oauth2/v2.0/token")
	case "/oauth2/v2.0/token":
		proven := r.FormValue("client_secret") == AzureClientSecret || r.FormValue("client_assertion") == federatedToken
		forStorage := strings.Contains(r.FormValue("scope"), "https://storage.azure.com/.default")
		if !proven || !forStorage || r.FormValue("client_id") != AzureClientID {
			rejectCredentials(w)
			return
		}
		sendToken(w, a.accessToken)
	default:
		next.ServeHTTP(w, r)
	}
}
