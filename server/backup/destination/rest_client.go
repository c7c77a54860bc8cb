package destination

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"metastore.io/metastore/server/backup/failure"
)

const (
	// maxResponseBytes limits a response that is read into memory. The largest is a page of a listing.
	maxResponseBytes = 64 << 20
	// maxErrorBytes limits how much of an error response is read.
	maxErrorBytes = 64 << 10
	// connectTimeout limits both dialing and the TLS handshake.
	connectTimeout = 30 * time.Second
)

// firstRetryBackoff is the delay before the second attempt of a request. Tests shorten it.
var firstRetryBackoff = 200 * time.Millisecond

// restClient sends requests to Azure Blob Storage or Google Cloud Storage. Its errors never contain a request's
// URL, whose query can hold a SAS token or the ID of an upload session.
type restClient struct {
	http *http.Client
	// authorize adds credentials to each attempt of a request.
	authorize func(*http.Request) error
	// parseError converts an error response.
	parseError func(response *http.Response, body []byte) error
}

// restRequest is a request that is safe to repeat.
type restRequest struct {
	method string
	url    string
	header http.Header
	body   []byte
}

// restResponse is a successful response.
type restResponse struct {
	status int
	header http.Header
	// body must be closed.
	body io.ReadCloser
	// lengthBytes is -1 if it is unknown.
	lengthBytes int64
}

// send makes one attempt of a request.
func (c *restClient) send(ctx context.Context, r restRequest) (*restResponse, error) {
	request, err := http.NewRequestWithContext(ctx, r.method, r.url, bytes.NewReader(r.body))
	if err != nil {
		return nil, failure.WithReason(failure.InvalidArgument, withoutURL(err))
	}
	maps.Copy(request.Header, r.header)
	request.Header.Set("User-Agent", "metastore")
	if err := c.authorize(request); err != nil {
		return nil, err
	}
	response, err := c.http.Do(request)
	if err != nil {
		return nil, failure.Errorf(failure.Unreachable, "request to %s: %w", request.URL.Host, withoutURL(err))
	}
	// Google Cloud Storage acknowledges a chunk with 308, which unlike a redirect has no Location.
	chunkStored := response.StatusCode == http.StatusPermanentRedirect && r.header.Get("Content-Range") != "" &&
		response.Header.Get("Location") == ""
	if response.StatusCode < 300 || chunkStored {
		return &restResponse{response.StatusCode, response.Header, response.Body, response.ContentLength}, nil
	}
	defer func() { _ = response.Body.Close() }()                        // a close error is harmless after only reading
	body, _ := io.ReadAll(io.LimitReader(response.Body, maxErrorBytes)) // the status suffices without a body
	return nil, c.parseError(response, body)
}

// open sends a request, with retries, until a response starts.
func (c *restClient) open(ctx context.Context, r restRequest) (response *restResponse, err error) {
	err = retry(ctx, maxRequestAttempts, func() error {
		response, err = c.send(ctx, r)
		return err
	})
	return response, err
}

// fetch makes one attempt of a request, and reads the whole response.
func (c *restClient) fetch(ctx context.Context, r restRequest) (*restResponse, []byte, error) {
	response, err := c.send(ctx, r)
	if err != nil {
		return nil, nil, err
	}
	defer func() { _ = response.body.Close() }() // a close error is harmless after only reading
	body, err := io.ReadAll(io.LimitReader(response.body, maxResponseBytes))
	if err != nil {
		return nil, nil, failure.Errorf(failure.Unreachable, "read the response: %w", err)
	}
	return response, body, nil
}

// call sends a request, with retries, and reads the whole response.
func (c *restClient) call(ctx context.Context, r restRequest) (response *restResponse, body []byte, err error) {
	err = retry(ctx, maxRequestAttempts, func() error {
		response, body, err = c.fetch(ctx, r)
		return err
	})
	return response, body, err
}

// retry repeats an operation that fails with Unreachable, with exponential backoff and jitter.
func retry(ctx context.Context, attempts int, operation func() error) error {
	for backoff := firstRetryBackoff; ; backoff = min(2*backoff, maxRetryBackoff) {
		err := operation()
		if err != nil && ctx.Err() != nil {
			return interrupted(ctx)
		}
		var untrusted *tls.CertificateVerificationError
		if attempts--; attempts == 0 || failure.ReasonOf(err) != failure.Unreachable || errors.As(err, &untrusted) {
			return err
		}
		select {
		case <-ctx.Done():
			return interrupted(ctx)
		case <-time.After(backoff/2 + rand.N(backoff/2)):
		}
	}
}

// interrupted returns the error of an operation whose context has ended.
func interrupted(ctx context.Context) error {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return failure.WithReason(failure.Unreachable, ctx.Err())
	}
	return failure.WithReason(failure.Failed, ctx.Err())
}

func withoutURL(err error) error {
	if urlErr := (*url.Error)(nil); errors.As(err, &urlErr) {
		return urlErr.Err
	}
	return err
}

// reasonByStatus classifies an error response by its HTTP status alone. A 404 is not NotFound, because it may come
// from a proxy or a wrong endpoint.
func reasonByStatus(status int) failure.Reason {
	switch {
	case status == http.StatusUnauthorized, status == http.StatusForbidden:
		return failure.AccessDenied
	case status == http.StatusInsufficientStorage, status == http.StatusRequestEntityTooLarge:
		return failure.DestinationFull
	case isPermanentErrorStatus(status), status < 400:
		return failure.Failed
	}
	return failure.Unreachable
}

// newResponseError describes an error response by its status, and the service's error code and message, if any.
func newResponseError(reason failure.Reason, status int, code, message string) error {
	text := strings.TrimSpace(fmt.Sprintf("HTTP %d %s", status, code))
	if message, _, _ = strings.Cut(message, "\n"); message != "" {
		text += fmt.Sprintf(": %.400s", strings.TrimSpace(message))
	}
	return &failure.Error{Reason: reason, Err: errors.New(text)}
}

// newHTTPClient returns the client for an object store and its token endpoint. It trusts the CAs in caFile in
// addition to the system's, honors the proxy variables, and follows no redirects, which would forward credentials.
func newHTTPClient(caFlag, caFile string) (*http.Client, error) {
	t := &http.Transport{
		Proxy:               http.ProxyFromEnvironment,
		DialContext:         (&net.Dialer{Timeout: connectTimeout}).DialContext,
		TLSHandshakeTimeout: connectTimeout,
		Protocols:           &http.Protocols{},
		MaxIdleConnsPerHost: 16,
		IdleConnTimeout:     time.Minute,
		DisableCompression:  true, // sizes and offsets refer to the stored bytes
	}
	t.Protocols.SetHTTP1(true) // with HTTP/2, a stalled request would be retried on the same connection
	if caFile != "" {
		pool, err := x509.SystemCertPool()
		if err != nil {
			pool = x509.NewCertPool()
		}
		if t.TLSClientConfig, err = newTLSConfig(pool, caFlag, caFile); err != nil {
			return nil, err
		}
	}
	return &http.Client{
		Transport:     &stallGuard{next: t, timeout: stallTimeout},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}, nil
}

// newTLSConfig adds the CAs in a file to pool, and returns a configuration that trusts the pool.
func newTLSConfig(pool *x509.CertPool, caFlag, caFile string) (*tls.Config, error) {
	pem, err := os.ReadFile(caFile)
	if err != nil {
		return nil, failure.Errorf(failure.InvalidArgument, "%s: %w", caFlag, err)
	}
	if !pool.AppendCertsFromPEM(pem) {
		return nil, failure.Errorf(failure.InvalidArgument, "%s=%s is not valid: the file contains no certificate",
			caFlag, caFile)
	}
	return &tls.Config{RootCAs: pool, MinVersion: tls.VersionTLS12}, nil
}

// parseEndpoint validates the URL of a service, and removes a trailing slash. The error omits the value, which may
// be a SAS URL.
func parseEndpoint(flag, value string, usesWorkloadIdentity bool) (*url.URL, error) {
	u, err := url.Parse(strings.TrimRight(value, "/"))
	isHTTP := err == nil && (u.Scheme == "http" || u.Scheme == "https")
	if !isHTTP || u.Host == "" || u.User != nil || strings.ContainsAny(value, "?#") {
		return nil, failure.Errorf(failure.InvalidArgument,
			"%s is not valid: expected an http or https URL without credentials or a query", flag)
	}
	if usesWorkloadIdentity && u.Scheme != "https" {
		return nil, failure.Errorf(failure.InvalidArgument, "%s=%s is not valid: workload identity requires https",
			flag, value)
	}
	return u, nil
}

// encodeQuery encodes a space as %20, because not every server reads a plus sign as one.
func encodeQuery(query url.Values) string { return strings.ReplaceAll(query.Encode(), "+", "%20") }
