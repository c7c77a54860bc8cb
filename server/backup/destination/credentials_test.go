package destination

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"metastore.io/metastore/server/backup/failure"
)

var testPrivateKey = sync.OnceValue(func() string {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		panic(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}))
})

// writeKeyFile writes a service account key in which one field has the given value.
func writeKeyFile(t *testing.T, field, value string) string {
	t.Helper()
	key := map[string]string{
		"type": "service_account", "private_key": testPrivateKey(), "token_uri": "https://127.0.0.1:1",
	}
	key[field] = value
	content, err := json.Marshal(key)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "key.json")
	write(t, file, content)
	return file
}

// Opening a location sends no request. No error may quote a value that contains "hidden".
func TestInvalidCloudSettings(t *testing.T) {
	t.Parallel()
	const endpoint = "https://127.0.0.1:1"
	azure := func(o AzureOptions) Location {
		o.Account = "tests"
		o.AuthorityHost = endpoint
		if o.Endpoint == "" {
			o.Endpoint = endpoint
		}
		return Location{URL: "azblob://backups", Azure: o}
	}
	gcs := func(file string) Location {
		return Location{URL: "gs://backups", GCS: GCSOptions{Endpoint: endpoint, CredentialsFile: file}}
	}
	for want, l := range map[string]Location{
		"without a query":                  {URL: "azblob://backups?sig=hidden"},
		"an empty segment":                 {URL: "gs://backups/a//b"},
		"do not apply to gs://backups":     {URL: "gs://backups", S3: S3Options{SSE: "AES256"}},
		"requires --azure-account":         {URL: "azblob://backups"},
		"--azure-account is not valid":     {URL: "azblob://backups", Azure: AzureOptions{Account: "Key=hidden"}},
		"--azure-endpoint is not valid":    azure(AzureOptions{Endpoint: endpoint + "?sig=hidden"}),
		"no credentials for Azure":         azure(AzureOptions{FederatedTokenFile: "/token"}),
		"ambiguous credentials":            azure(AzureOptions{AccountKey: "hidden", SASToken: "sig=hidden"}),
		"AZURE_STORAGE_KEY is not valid":   azure(AzureOptions{AccountKey: "hidden!"}),
		"SAS_TOKEN is not valid":           azure(AzureOptions{SASToken: endpoint + "/backups?sv=1&sig=hidden"}),
		"AZURE_CLIENT_SECRET requires":     azure(AzureOptions{ClientSecret: "hidden"}),
		"annotate the service account":     azure(AzureOptions{WorkloadIdentity: true}),
		"workload identity requires https": azure(AzureOptions{WorkloadIdentity: true, Endpoint: "http://127.0.0.1:1"}),
		"--azure-ca-file":                  azure(AzureOptions{CAFile: "/no/such/file"}),
		"no credentials for Google":        gcs(""),
		"no such file":                     gcs(`{"private_key": "hidden"}`),
		"only service_account":             gcs(writeKeyFile(t, "type", "external_account")),
		"private_key is not":               gcs(writeKeyFile(t, "private_key", "hidden")),
		"token_uri is not an https URL":    gcs(writeKeyFile(t, "token_uri", "http://127.0.0.1:1")),
	} {
		_, err := l.Open()
		if text := fmt.Sprint(err); failure.ReasonOf(err) != failure.InvalidArgument ||
			!strings.Contains(text, want) || strings.Contains(text, "hidden") {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestAzureAuthorityFollowsTheCloud(t *testing.T) {
	for host, want := range map[string]string{
		"a.blob.core.windows.net":       "https://login.microsoftonline.com/",
		"a.blob.core.usgovcloudapi.net": "https://login.microsoftonline.us/",
		"a.blob.core.chinacloudapi.cn":  "https://login.chinacloudapi.cn/",
	} {
		if got := azureAuthority(&url.URL{Host: host}); got != want {
			t.Errorf("%s: got %s, want %s", host, got, want)
		}
	}
}

func TestKeyOfAnotherUniverseSignsItsOwnToken(t *testing.T) {
	t.Parallel()
	tokens, err := GCSOptions{CredentialsFile: writeKeyFile(t, "universe_domain", "cloud.test")}.newTokenCache(nil)
	if err != nil {
		t.Fatal(err)
	}
	r := httptest.NewRequest(http.MethodGet, "/", nil)
	if err := tokens.authorize(r); err != nil || strings.Count(r.Header.Get("Authorization"), ".") != 2 {
		t.Errorf("the request has no JWT: %v", err)
	}
}

func TestMetadataTokenIsRenewedBeforeItExpires(t *testing.T) {
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		switch n := requests.Add(1); n {
		case 1:
			http.Error(w, "the service account is not bound", http.StatusForbidden)
		case 2:
			fmt.Fprint(w, `{"access_token": "expiring", "expires_in": 30}`)
		default:
			fmt.Fprintf(w, `{"access_token": "token-%d", "expires_in": 3600}`, n)
		}
	}))
	defer server.Close()
	t.Setenv("GCE_METADATA_HOST", server.Listener.Addr().String())
	tokens, err := GCSOptions{WorkloadIdentity: true}.newTokenCache(nil)
	if err != nil {
		t.Fatal(err)
	}
	r := httptest.NewRequest(http.MethodGet, "/", nil)
	wantReason(t, "without a binding", tokens.authorize(r), failure.AccessDenied)
	for _, want := range []string{"expiring", "token-3", "token-3"} {
		if err := tokens.authorize(r); err != nil || r.Header.Get("Authorization") != "Bearer "+want {
			t.Errorf("got %q, want %s: %v", r.Header.Get("Authorization"), want, err)
		}
	}
}

func TestEndpointArgs(t *testing.T) {
	l := Location{
		S3:    S3Options{Endpoint: "s"},
		Azure: AzureOptions{Account: "a", Endpoint: "e"},
		GCS:   GCSOptions{Endpoint: "g"},
	}
	for address, want := range map[string]map[string]string{
		"gs":         nil,
		"s3://b":     {"--s3-endpoint": "s"},
		"azblob://b": {"--azure-account": "a", "--azure-endpoint": "e"},
		"gs://b":     {"--gcs-endpoint": "g"},
	} {
		if l.URL = address; !maps.Equal(l.EndpointArgs(), want) {
			t.Errorf("%s: got %v, want %v", address, l.EndpointArgs(), want)
		}
	}
}
