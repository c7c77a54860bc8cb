package destination

import (
	"cmp"
	"crypto/x509"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/encrypt"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"metastore.io/metastore/server/backup/failure"
)

const defaultS3Endpoint = "https://s3.amazonaws.com"

// S3Options configures access to an S3-compatible object store. Requests honor HTTP_PROXY, HTTPS_PROXY and
// NO_PROXY.
type S3Options struct {
	// Endpoint is a URL. It defaults to AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL, and then Amazon S3.
	Endpoint string
	// Region is the bucket's region. It is detected if it is empty.
	Region string
	// CAFile is a CA bundle that is used instead of the system's CAs.
	CAFile string
	// AddressingStyle is "path", "virtual", or "auto", which is the default.
	AddressingStyle string
	// SSE is the server-side encryption of uploads: "AES256", "aws:kms", or empty for the bucket's
	// default. SSEKMSKeyID optionally selects the key for "aws:kms".
	SSE, SSEKMSKeyID string
	// AccessKeyID, SecretAccessKey and SessionToken are static credentials. If they are empty, the pod's IAM
	// role is used; without a role, requests are anonymous.
	AccessKeyID, SecretAccessKey, SessionToken string
}

// regionClient signs requests for one region. If region is empty, minio derives it from the endpoint's host
// name or queries the object store.
type regionClient struct {
	region string
	// client sends all requests except the initial access check, which uses accessCheckClient.
	// accessCheckClient makes fewer retries, so that a misconfiguration is reported quickly.
	client, accessCheckClient *minio.Client
}

// newRegionClients returns the shared transport and a client for each region that the bucket may be in.
func (o S3Options) newRegionClients() (*s3Transport, []*regionClient, error) {
	endpoint, setting, err := o.resolveEndpoint()
	if err != nil {
		return nil, nil, err
	}
	lookup, err := o.bucketLookupType(endpoint)
	if err != nil {
		return nil, nil, err
	}
	secure := endpoint.Scheme == "https"
	creds := o.newCredentials()
	transport, err := o.newTransport(secure)
	if err != nil {
		return nil, nil, err
	}
	connect := func(region string, retries int) (*minio.Client, error) {
		c, err := minio.New(endpoint.Host, &minio.Options{
			Creds: creds, Secure: secure, Region: region, BucketLookup: lookup, Transport: transport, MaxRetries: retries,
			CustomMD5: newContentMD5,
		})
		if err != nil {
			return nil, failure.Errorf(failure.InvalidArgument, "%s: %w", setting, err)
		}
		// By default, minio rewrites AWS endpoints to dual-stack endpoints, which bypass IPv4-only VPC
		// endpoints.
		c.SetS3EnableDualstack(strings.Contains(endpoint.Host, "dualstack."))
		return c, nil
	}
	var clients []*regionClient
	for _, region := range o.candidateRegions(endpoint) {
		c := &regionClient{region: region}
		if c.client, err = connect(region, maxRequestAttempts); err != nil {
			return nil, nil, err
		}
		if c.accessCheckClient, err = connect(region, maxAccessCheckAttempts); err != nil {
			return nil, nil, err
		}
		clients = append(clients, c)
	}
	return transport, clients, nil
}

// resolveEndpoint returns the object store's URL. For error messages, it also returns the flag or environment
// variable that set the URL.
func (o S3Options) resolveEndpoint() (u *url.URL, setting string, err error) {
	source := "--s3-endpoint"
	value := o.Endpoint
	for _, variable := range []string{"AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"} {
		if value == "" {
			source = variable
			value = strings.TrimSpace(os.Getenv(variable))
		}
	}
	setting = source + "=" + value
	u, err = url.Parse(cmp.Or(value, defaultS3Endpoint))
	isHTTP := err == nil && slices.Contains([]string{"http", "https"}, u.Scheme)
	if !isHTTP || u.Host == "" || strings.Trim(u.Path, "/") != "" {
		return nil, "", failure.Errorf(failure.InvalidArgument, "%s is not valid: expected a URL such as https://s3.example.com", setting)
	}
	return u, setting, nil
}

// candidateRegions returns the regions to try, in order. The region from the environment is only a first guess: EKS
// sets AWS_REGION to the pod's region, but the bucket may be in another region or outside AWS.
func (o S3Options) candidateRegions(endpoint *url.URL) []string {
	if guess := regionFromEnvironment(); guess != "" && o.Region == "" && s3utils.GetRegionFromURL(*endpoint) == "" {
		return []string{guess, ""}
	}
	return []string{o.Region}
}

func regionFromEnvironment() string {
	return strings.TrimSpace(cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION")))
}

func (o S3Options) bucketLookupType(endpoint *url.URL) (minio.BucketLookupType, error) {
	switch o.AddressingStyle {
	case "", "auto":
		return minio.BucketLookupAuto, nil
	case "path":
		return minio.BucketLookupPath, nil
	case "virtual":
		if net.ParseIP(endpoint.Hostname()) != nil {
			return 0, failure.Errorf(failure.InvalidArgument,
				"--s3-addressing-style=virtual requires an endpoint with a DNS name, not %s", endpoint.Hostname())
		}
		return minio.BucketLookupDNS, nil
	}
	return 0, failure.Errorf(failure.InvalidArgument,
		"--s3-addressing-style=%s is not valid: expected auto, path or virtual", o.AddressingStyle)
}

func (o S3Options) serverSideEncryption() (encrypt.ServerSide, error) {
	switch {
	case o.SSE == "aws:kms":
		return encrypt.NewSSEKMS(o.SSEKMSKeyID, nil)
	case o.SSE != "" && o.SSE != "AES256":
		return nil, failure.Errorf(failure.InvalidArgument, "--s3-sse=%s is not valid: expected AES256 or aws:kms", o.SSE)
	case o.SSEKMSKeyID != "":
		return nil, failure.Errorf(failure.InvalidArgument, "--s3-sse-kms-key-id=%s requires --s3-sse=aws:kms", o.SSEKMSKeyID)
	case o.SSE == "AES256":
		return encrypt.NewSSE(), nil
	}
	return nil, nil
}

func (o S3Options) newTransport(secure bool) (*s3Transport, error) {
	t, err := minio.DefaultTransport(secure)
	if err != nil {
		return nil, failure.WithReason(failure.Failed, err)
	}
	t.ResponseHeaderTimeout = 0 // stallGuard covers the wait for a response
	if o.CAFile != "" {
		if t.TLSClientConfig, err = newTLSConfig(x509.NewCertPool(), "--s3-ca-file", o.CAFile); err != nil {
			return nil, err
		}
	}
	return &s3Transport{next: &stallGuard{next: t, timeout: stallTimeout}}, nil
}

// s3Transport detects SeaweedFS from the Server response header, because its listings need a workaround; see
// listDirectory.
type s3Transport struct {
	next        http.RoundTripper
	isSeaweedFS atomic.Bool
}

// RoundTrip implements http.RoundTripper.
func (t *s3Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := t.next.RoundTrip(r)
	if err == nil && strings.HasPrefix(response.Header.Get("Server"), "SeaweedFS") {
		t.isSeaweedFS.Store(true)
	}
	return response, err
}
