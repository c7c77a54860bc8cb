package objectstore

import (
	"net/http"
	"net/url"
	"os/exec"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"metastore.io/metastore/hack/test/freeport"
	"metastore.io/metastore/server/test/system/member"
)

// These are the credentials and the region of the S3 server.
const (
	S3AccessKeyID     = "tests"
	S3SecretAccessKey = "secret-key-of-the-tests"
	S3Region          = "us-east-1"
)

// StartS3 starts an S3 server.
func StartS3(t *testing.T) *Server {
	t.Helper()
	s := newServer(t)
	address := freeport.On("127.0.0.1")
	s.run(exec.Command(ToolPath(t, "versitygw"), "--access", S3AccessKeyID, "--secret", S3SecretAccessKey,
		"--port", address, "--quiet", "posix", "--sidecar", t.TempDir(), t.TempDir()))
	s.startProxy(&url.URL{Scheme: "http", Host: address},
		func(w http.ResponseWriter, r *http.Request, next http.Handler) { next.ServeHTTP(w, r) })
	client, err := minio.New(address, &minio.Options{
		Creds:      credentials.NewStaticV4(S3AccessKeyID, S3SecretAccessKey, ""),
		Region:     S3Region,
		MaxRetries: 1,
		Transport:  s.transport,
	})
	if err != nil {
		t.Fatal(err)
	}
	member.Eventually(t, startTimeout, func() error {
		return client.MakeBucket(t.Context(), Bucket, minio.MakeBucketOptions{})
	})
	return s
}
