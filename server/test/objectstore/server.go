// Package objectstore starts object stores for tests: an S3 server, Azurite and fake-gcs-server.
//
// Each one is behind a TLS proxy, which also serves the cloud's token endpoints and lets a test inject faults. All
// addresses are on the loopback interface, so no test contacts a cloud or its metadata server.
package objectstore

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/server/test/system/member"
)

// Bucket is the name of the bucket or container that each server starts with.
const Bucket = "backups"

// startTimeout is generous, because Node.js loads thousands of files.
const startTimeout = 2 * time.Minute

// Interceptor handles a request to the object store. It calls next to pass the request on.
type Interceptor func(w http.ResponseWriter, r *http.Request, next http.Handler)

// Server is a running object store.
type Server struct {
	// URL is the address of the proxy, and CAFile verifies its certificate.
	URL, CAFile string

	t                 *testing.T
	certFile, keyFile string
	transport         *http.Transport
	interceptor       atomic.Pointer[Interceptor]
}

func newServer(t *testing.T) *Server {
	t.Helper()
	certs := member.WriteCerts(t, "store")
	s := &Server{
		t:        t,
		CAFile:   filepath.Join(certs, "ca.pem"),
		certFile: filepath.Join(certs, "store.pem"),
		keyFile:  filepath.Join(certs, "store.key"),
	}
	ca, err := os.ReadFile(s.CAFile)
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(ca)
	s.transport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: pool}, DisableCompression: true}
	t.Cleanup(s.transport.CloseIdleConnections)
	return s
}

// Intercept passes all requests to f until the test ends.
func (s *Server) Intercept(t *testing.T, f Interceptor) {
	s.interceptor.Store(&f)
	t.Cleanup(func() { s.interceptor.Store(nil) })
}

// DropResponse passes a request on, and then closes the connection instead of responding.
func DropResponse(r *http.Request, next http.Handler) {
	next.ServeHTTP(httptest.NewRecorder(), r)
	panic(http.ErrAbortHandler)
}

// run runs the object store's process until the test ends.
func (s *Server) run(cmd *exec.Cmd) {
	s.t.Helper()
	out := &member.Output{}
	cmd.Dir = s.t.TempDir()
	cmd.Stdout = out
	cmd.Stderr = out
	if err := cmd.Start(); err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() {
		_ = cmd.Process.Kill() // the server may already have exited
		_ = cmd.Wait()
		if s.t.Failed() {
			s.t.Logf("the output of %s:\n%s", cmd.Path, out)
		}
	})
}

// startProxy starts the proxy to the object store at backend. front sees each request before the test's interceptor.
func (s *Server) startProxy(backend *url.URL, front Interceptor) {
	s.t.Helper()
	quiet := log.New(io.Discard, "", 0) // tests drop connections on purpose
	proxy := httputil.NewSingleHostReverseProxy(backend)
	proxy.Transport = s.transport
	proxy.ErrorLog = quiet
	store := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if intercept := s.interceptor.Load(); intercept != nil {
			(*intercept)(w, r, proxy)
			return
		}
		proxy.ServeHTTP(w, r)
	})
	cert, err := tls.LoadX509KeyPair(s.certFile, s.keyFile)
	if err != nil {
		s.t.Fatal(err)
	}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		front(w, r, store)
	}))
	server.Config.ErrorLog = quiet
	server.TLS = &tls.Config{Certificates: []tls.Certificate{cert}}
	server.StartTLS()
	s.t.Cleanup(server.Close)
	s.URL = server.URL
}

// createBucket repeats the request that creates the bucket until the object store has started.
func (s *Server) createBucket(method, path, body, token string) {
	s.t.Helper()
	member.Eventually(s.t, startTimeout, func() error {
		r, err := http.NewRequestWithContext(s.t.Context(), method, s.URL+path, strings.NewReader(body))
		if err != nil {
			return err
		}
		r.Header.Set("Authorization", "Bearer "+token)
		response, err := s.transport.RoundTrip(r)
		if err != nil {
			return err
		}
		if err := response.Body.Close(); err != nil || response.StatusCode < 300 {
			return err
		}
		return fmt.Errorf("create the bucket: %s", response.Status)
	})
}

func (s *Server) writeFile(name string, content []byte) string {
	s.t.Helper()
	file := filepath.Join(s.t.TempDir(), name)
	if err := os.WriteFile(file, content, 0o600); err != nil {
		s.t.Fatal(err)
	}
	return file
}

// ToolPath returns the path of an object store's file in the tools' cache.
func ToolPath(t *testing.T, name string) string {
	t.Helper()
	return prereq.Tool(t, "test-object-stores", "tools", name)
}

// rejectCredentials sends the error response of an OAuth token endpoint.
func rejectCredentials(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusBadRequest)
	fmt.Fprint(w, `{"error": "invalid_grant", "error_description": "The credentials are wrong."}`)
}

func sendToken(w http.ResponseWriter, token string) {
	w.Header().Set("Content-Type", "application/json")
	fmt.Fprintf(w, `{"access_token": %q, "token_type": "Bearer", "expires_in": 3600}`, token)
}
