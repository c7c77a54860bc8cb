package destination

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"cloud.google.com/go/compute/metadata"
	"golang.org/x/oauth2"
	"golang.org/x/oauth2/google"

	"metastore.io/metastore/server/backup/failure"
)

const (
	gcsScope = "https://www.googleapis.com/auth/devstorage.read_write"
	// tokenRenewalMargin is how long before its expiry a token is replaced.
	tokenRenewalMargin = time.Minute
)

// gcsTokenCache holds the current access token. Concurrent requests may each renew it, which is harmless.
type gcsTokenCache struct {
	fetch func(context.Context) (*oauth2.Token, error)
	token atomic.Pointer[oauth2.Token]
}

// newTokenCache uses only the credentials that the options name. Application Default Credentials would fall back to
// the node's identity, and accept configurations that read files, send them to any URL, or run commands.
func (o GCSOptions) newTokenCache(client *http.Client) (*gcsTokenCache, error) {
	if o.WorkloadIdentity {
		return &gcsTokenCache{fetch: fetchMetadataToken}, nil
	}
	if o.CredentialsFile == "" {
		return nil, failure.Errorf(failure.InvalidArgument, "no credentials for Google Cloud Storage: specify "+
			"--gcs-workload-identity or --gcs-credentials-file, or set GOOGLE_APPLICATION_CREDENTIALS")
	}
	// The errors omit the name, in case it is the key itself.
	key, err := os.ReadFile(o.CredentialsFile)
	if err != nil {
		return nil, failure.Errorf(failure.InvalidArgument, "read the file with the service account key: %w",
			errors.Unwrap(err))
	}
	cache, err := newServiceAccountTokenCache(key, client)
	if err != nil {
		return nil, failure.Errorf(failure.InvalidArgument, "the service account key is not valid: %w", err)
	}
	return cache, nil
}

func newServiceAccountTokenCache(key []byte, client *http.Client) (*gcsTokenCache, error) {
	var file struct {
		Type           string `json:"type"`
		UniverseDomain string `json:"universe_domain"`
	}
	if json.Unmarshal(key, &file) != nil {
		return nil, errors.New("expected a JSON object")
	}
	if file.Type != "service_account" {
		return nil, fmt.Errorf("its type is %.40q, but only service_account is supported", file.Type)
	}
	// This also checks the private key. The library's error is omitted, because it can quote parts of the key.
	selfSigned, err := google.JWTAccessTokenSourceWithScope(key, gcsScope)
	if err != nil {
		return nil, errors.New("private_key is not an RSA key in PEM format")
	}
	// Outside Google's public cloud, service accounts sign their own tokens.
	if file.UniverseDomain != "" && file.UniverseDomain != "googleapis.com" {
		return &gcsTokenCache{fetch: func(context.Context) (*oauth2.Token, error) { return selfSigned.Token() }}, nil
	}
	config, err := google.JWTConfigFromJSON(key, gcsScope)
	if err != nil {
		return nil, err
	}
	if !strings.HasPrefix(config.TokenURL, "https://") {
		return nil, errors.New("token_uri is not an https URL")
	}
	return &gcsTokenCache{fetch: func(ctx context.Context) (*oauth2.Token, error) {
		bound := *client
		bound.Transport = contextTransport{ctx: ctx, next: client.Transport}
		token, err := config.TokenSource(context.WithValue(ctx, oauth2.HTTPClient, &bound)).Token()
		if rejected := (*oauth2.RetrieveError)(nil); errors.As(err, &rejected) {
			return nil, newTokenError(rejected.Response.StatusCode, rejected.Body)
		}
		return token, err
	}}, nil
}

// fetchMetadataToken gets a token from the metadata server. google.ComputeTokenSource is not used, because it probes
// for the server once per process, and GKE's may not respond during a pod's first seconds.
func fetchMetadataToken(ctx context.Context) (*oauth2.Token, error) {
	// The metadata server is local to the node, so the client has no proxy.
	direct := &http.Transport{DisableKeepAlives: true}
	client := metadata.NewClient(&http.Client{Timeout: stallTimeout, Transport: direct})
	body, err := client.GetWithContext(ctx, "instance/service-accounts/default/token")
	var rejected *metadata.Error
	var undefined metadata.NotDefinedError
	switch {
	case errors.As(err, &rejected):
		return nil, newResponseError(reasonByTokenStatus(rejected.Code), rejected.Code, "from the metadata server",
			rejected.Message)
	case errors.As(err, &undefined):
		return nil, failure.Errorf(failure.AccessDenied, "the metadata server has no service account for this workload")
	case err != nil:
		return nil, err
	}
	token := &oauth2.Token{}
	if err := json.Unmarshal([]byte(body), token); err != nil || token.AccessToken == "" {
		return nil, failure.Errorf(failure.AccessDenied, "the metadata server's response is not a token")
	}
	token.Expiry = time.Now().Add(time.Duration(token.ExpiresIn) * time.Second)
	return token, nil
}

func (c *gcsTokenCache) authorize(r *http.Request) (err error) {
	token := c.token.Load()
	// Round(0) compares wall-clock times, because the monotonic clock stops while a machine is suspended.
	if token == nil || time.Until(token.Expiry.Round(0)) < tokenRenewalMargin {
		if token, err = c.fetch(r.Context()); err != nil {
			return failure.WithReason(failure.Unreachable, fmt.Errorf("get a token for Google Cloud Storage: %w", err))
		}
		c.token.Store(token)
	}
	token.SetAuthHeader(r)
	return nil
}

// contextTransport makes the token requests of package oauth2/jwt, which have no context, cancelable.
type contextTransport struct {
	ctx  context.Context // the context of the request that needs the token
	next http.RoundTripper
}

// RoundTrip implements http.RoundTripper.
func (t contextTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	return t.next.RoundTrip(r.WithContext(t.ctx))
}
