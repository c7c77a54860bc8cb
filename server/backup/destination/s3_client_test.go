package destination

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"metastore.io/metastore/server/backup/failure"
)

// inProcess serves requests without using the network, regardless of their host.
type inProcess http.HandlerFunc

func (serve inProcess) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	serve(w, r)
	return w.Result(), nil
}

// inProcessBucket returns a bucket that sees only the given NAME=VALUE pairs among the AWS variables.
func inProcessBucket(t *testing.T, o S3Options, environment string, serve inProcess) (*bucketStore, error) {
	t.Helper()
	for _, name := range []string{"AWS_REGION", "AWS_DEFAULT_REGION", "AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"} {
		t.Setenv(name, "")
	}
	for pair := range strings.FieldsSeq(environment) {
		name, value, _ := strings.Cut(pair, "=")
		t.Setenv(name, value)
	}
	o.AccessKeyID, o.SecretAccessKey = "a", "b"
	b, err := newBucketStore("backups", "", o)
	if err == nil {
		b.transport.next = serve
	}
	return b, err
}

func TestS3EndpointAndRegion(t *testing.T) {
	const region, other = "eu-west-1", "https://s3.example.test"
	const regional, path = "backups.s3.eu-west-1.amazonaws.com/", "s3.example.test/backups/"
	for _, tc := range []struct {
		name, environment string
		o                 S3Options
		want              string
		// requests is the number of requests that CheckAccess sends: 1 if the region is known, 2 if it is
		// detected, and 3 after a wrong guess.
		requests int
	}{
		{"default", "", S3Options{}, regional, 2},
		{"regional endpoint", "AWS_REGION=us-west-2", S3Options{Endpoint: "https://s3.eu-west-1.amazonaws.com"}, regional, 1},
		{
			"dual-stack endpoint", "", S3Options{Endpoint: "https://s3.dualstack.eu-west-1.amazonaws.com"},
			"backups.s3.dualstack.eu-west-1.amazonaws.com/", 1,
		},
		{"region flag", "AWS_REGION=us-west-2", S3Options{Region: region}, regional, 1},
		{"AWS_REGION", "AWS_REGION=eu-west-1 AWS_DEFAULT_REGION=us-west-2", S3Options{}, regional, 1},
		{"AWS_DEFAULT_REGION", "AWS_DEFAULT_REGION=eu-west-1", S3Options{Endpoint: other}, path, 1},
		{"pod in another region", "AWS_REGION=us-west-2", S3Options{}, regional, 3},
		{"pod on AWS, bucket elsewhere", "AWS_REGION=us-west-2", S3Options{Endpoint: other}, path, 3},
		{"AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL=" + other, S3Options{}, path, 2},
		{"AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL=https://wrong.test AWS_ENDPOINT_URL_S3=" + other, S3Options{}, path, 2},
		{"endpoint flag", "AWS_ENDPOINT_URL_S3=https://wrong.test", S3Options{Endpoint: other}, path, 2},
		{"virtual", "", S3Options{Endpoint: other, AddressingStyle: "virtual"}, "backups.s3.example.test/", 2},
		{"path", "", S3Options{AddressingStyle: "path"}, "s3.eu-west-1.amazonaws.com/backups/", 2},
	} {
		var requests []string
		b, err := inProcessBucket(t, tc.o, tc.environment, func(w http.ResponseWriter, r *http.Request) {
			requests = append(requests, r.URL.Host+r.URL.Path)
			switch {
			case r.URL.Query().Has("location"):
				fmt.Fprintf(w, "<LocationConstraint>%s</LocationConstraint>", region)
			case !strings.Contains(r.Header.Get("Authorization"), "/"+region+"/"):
				w.WriteHeader(http.StatusMovedPermanently)
			default:
				fmt.Fprint(w, "<ListBucketResult/>")
			}
		})
		if err != nil {
			t.Fatalf("%s: %v", tc.name, err)
		}
		if err := b.CheckAccess(t.Context(), false); err != nil || len(requests) != tc.requests {
			t.Errorf("%s: check sent %q, want %d requests: %v", tc.name, requests, tc.requests, err)
		}
		if _, err := b.ListBackupFiles(t.Context(), "b"); err != nil || requests[len(requests)-1] != tc.want {
			t.Errorf("%s: the requests are %q, want the last to be %s: %v", tc.name, requests, tc.want, err)
		}
	}
}

func TestS3ServerSideEncryption(t *testing.T) {
	for _, o := range []S3Options{{}, {SSE: "AES256"}, {SSE: "aws:kms"}, {SSE: "aws:kms", SSEKMSKeyID: "alias/backups"}} {
		o.Region = "us-east-1"
		var created []string
		b, err := inProcessBucket(t, o, "", func(w http.ResponseWriter, r *http.Request) {
			want := S3Options{} // S3 rejects the headers on the later requests of a multipart upload
			if !r.URL.Query().Has("uploadId") {
				want, created = o, append(created, r.Method+" "+r.URL.Path)
			}
			sse, key := r.Header.Get("X-Amz-Server-Side-Encryption"), r.Header.Get("X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id")
			if sse != want.SSE || key != want.SSEKMSKeyID {
				t.Errorf("%s %s has %q and the key %q, want %q and %q", r.Method, r.URL, sse, key, want.SSE, want.SSEKMSKeyID)
			}
			fmt.Fprint(w, "<Result><Bucket>backups</Bucket><UploadId>1</UploadId></Result>")
		})
		if err != nil {
			t.Fatal(err)
		}
		for name, r := range map[string]io.Reader{
			"claim": bytes.NewReader([]byte("x")), ManifestFile: bytes.NewReader([]byte("x")), "stream": strings.NewReader("x"),
		} {
			if err := b.Put(t.Context(), name, r, 1); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
		slices.Sort(created)
		if want := []string{"POST /stream", "PUT /claim", "PUT /" + ManifestFile}; !slices.Equal(created, want) {
			t.Errorf("the uploads are %q, want %q", created, want)
		}
	}
}

func TestInvalidS3Settings(t *testing.T) {
	t.Setenv("AWS_ENDPOINT_URL_S3", "no-scheme.test")
	const bucket, endpoint = "s3://backups", "http://127.0.0.1:1"
	for want, l := range map[string]Location{
		"AWS_ENDPOINT_URL_S3=no-scheme.test is not valid": {URL: bucket, S3: S3Options{}},
		"--s3-addressing-style=dns is not valid": {
			URL: bucket, S3: S3Options{Endpoint: endpoint, AddressingStyle: "dns"},
		},
		"requires an endpoint with a DNS name": {
			URL: bucket, S3: S3Options{Endpoint: endpoint, AddressingStyle: "virtual"},
		},
		"--s3-sse=kms is not valid": {URL: bucket, S3: S3Options{Endpoint: endpoint, SSE: "kms"}},
		"--s3-sse-kms-key-id=k requires": {
			URL: bucket, S3: S3Options{Endpoint: endpoint, SSE: "AES256", SSEKMSKeyID: "k"},
		},
		"do not apply to directory": {URL: t.TempDir(), S3: S3Options{SSE: "AES256"}},
	} {
		if _, err := l.Open(); failure.ReasonOf(err) != failure.InvalidArgument || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
