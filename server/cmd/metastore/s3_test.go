package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"crypto/tls"
	"crypto/x509"
	"net/http"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"metastore.io/metastore/hack/test/freeport"
	"metastore.io/metastore/server/test/objectstore"
	"metastore.io/metastore/server/test/system/member"
)

// s3Server is a real S3 server with TLS, backed by a directory.
type s3Server struct {
	t         *testing.T
	address   string
	ca        string
	client    *minio.Client
	cmd       *exec.Cmd
	out       *member.Output
	folder    string
	certs     string
	transport *http.Transport
	accessKey string
}

const s3Secret = "secret-key-of-the-tests"

// startS3 starts a server with one bucket, "backups".
func startS3(t *testing.T) *s3Server {
	t.Helper()
	program := objectstore.ToolPath(t, "versitygw")
	certs := member.WriteCerts(t, "s3")
	s := &s3Server{
		t: t, address: freeport.On("127.0.0.1"), out: &member.Output{}, folder: t.TempDir(), certs: certs, accessKey: "tests",
		ca: filepath.Join(certs, "ca.pem"),
	}
	s.cmd = exec.Command(program, "--access", s.accessKey, "--secret", s3Secret, "--port", s.address, "--quiet",
		"--cert", filepath.Join(certs, "s3.pem"), "--key", filepath.Join(certs, "s3.key"), "posix", "--sidecar", t.TempDir(), s.folder)
	s.cmd.Stdout, s.cmd.Stderr = s.out, s.out
	if err := s.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.kill)
	s.connect()
	member.Eventually(t, 30*time.Second, func() error {
		return s.client.MakeBucket(member.ContextWithTimeout(t, 5*time.Second), "backups", minio.MakeBucketOptions{})
	})
	return s
}

func (s *s3Server) kill() {
	_ = s.cmd.Process.Kill() // the server may already have exited
	_ = s.cmd.Wait()
}

func (s *s3Server) connect() {
	ca, err := os.ReadFile(s.ca)
	if err != nil {
		s.t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(ca)
	s.transport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: pool}}
	s.client, err = minio.New(s.address, &minio.Options{
		Creds: credentials.NewStaticV4(s.accessKey, s3Secret, ""), Secure: true, Region: "us-east-1", MaxRetries: 1,
		Transport: s.transport,
	})
	if err != nil {
		s.t.Fatal(err)
	}
}

// use sets the server's credentials in the environment of the test's commands.
func (s *s3Server) use() {
	s.t.Setenv("AWS_ACCESS_KEY_ID", s.accessKey)
	s.t.Setenv("AWS_SECRET_ACCESS_KEY", s3Secret)
}

// args returns the flags for connecting to the server.
func (s *s3Server) args(address string) []string {
	return []string{"--s3-endpoint", "https://" + address, "--s3-region", "us-east-1", "--s3-ca-file", s.ca}
}

// wantEmpty checks that the bucket has neither objects nor incomplete uploads.
func (s *s3Server) wantEmpty() {
	s.t.Helper()
	ctx := member.ContextWithTimeout(s.t, 10*time.Second)
	for o := range s.client.ListObjects(ctx, "backups", minio.ListObjectsOptions{Recursive: true}) {
		s.t.Errorf("the bucket holds %s: %v", o.Key, o.Err)
	}
	for u := range s.client.ListIncompleteUploads(ctx, "backups", "", true) {
		s.t.Errorf("the bucket has an upload of %s: %v", u.Key, u.Err)
	}
}
