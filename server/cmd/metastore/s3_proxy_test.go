package main

import (
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
)

// s3Rule returns the HTTP status and S3 error code with which to reject a request, or status 0 to let it
// through.
type s3Rule func(r *http.Request) (status int, code string)

// startProxy starts a proxy in front of the object store that rejects requests according to a rule, which the
// server itself cannot do.
func (s *s3Server) startProxy(rule s3Rule) (address string) {
	s.t.Helper()
	pair, err := tls.LoadX509KeyPair(filepath.Join(s.certs, "s3.pem"), filepath.Join(s.certs, "s3.key"))
	if err != nil {
		s.t.Fatal(err)
	}
	behind := &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(&url.URL{Scheme: "https", Host: s.address})
			r.Out.Host = r.In.Host // the Host header is signed
		},
		Transport: s.transport, ErrorLog: log.New(io.Discard, "", 0),
	}
	front := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		status, code := rule(r)
		if code == cutShort {
			w = &truncatingWriter{ResponseWriter: w, left: 200}
		}
		if code == hideMissing {
			w = hideMissingWriter{w}
		}
		if status == 0 {
			behind.ServeHTTP(w, r)
			return
		}
		_, _ = io.Copy(io.Discard, r.Body) // read the whole body first, as a real object store does
		w.Header().Set("Content-Type", "application/xml")
		w.WriteHeader(status)
		_, _ = fmt.Fprintf(w, "<Error><Code>%s</Code><Message>refused by the test</Message></Error>", code)
	}))
	front.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
	front.StartTLS()
	s.t.Cleanup(front.Close)
	return front.Listener.Addr().String()
}

// cutShort is a special error code for an s3Rule. With status 0, it makes the proxy close the connection
// partway through the response.
const cutShort = "cut short"

// truncatingWriter closes the connection after a number of bytes.
type truncatingWriter struct {
	http.ResponseWriter
	left int
}

func (c *truncatingWriter) Write(p []byte) (int, error) {
	n, err := c.ResponseWriter.Write(p[:min(len(p), c.left)])
	if c.left -= n; c.left == 0 {
		_ = http.NewResponseController(c.ResponseWriter).Flush() // the client may have disconnected
		panic(http.ErrAbortHandler)
	}
	return n, err
}

// hideMissing is a special error code for an s3Rule. With status 0, it makes the proxy turn a 404 response
// into a 403.
const hideMissing = "hide missing"

type hideMissingWriter struct{ http.ResponseWriter }

func (h hideMissingWriter) WriteHeader(status int) {
	if status == http.StatusNotFound {
		status = http.StatusForbidden
	}
	h.ResponseWriter.WriteHeader(status)
}

// truncateDownloads interrupts every download of a snapshot.
func truncateDownloads(r *http.Request) (int, string) {
	if r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/snapshot.db") {
		return 0, cutShort
	}
	return 0, ""
}

// busyFor rejects each upload for the given time after its first request.
func busyFor(d time.Duration) s3Rule {
	var mu sync.Mutex
	since := map[string]time.Time{}
	return func(r *http.Request) (int, string) {
		mu.Lock()
		defer mu.Unlock()
		if r.Method != http.MethodPut {
			return 0, ""
		}
		if since[r.URL.Path].IsZero() {
			since[r.URL.Path] = time.Now()
		}
		if time.Since(since[r.URL.Path]) < d {
			return http.StatusServiceUnavailable, "SlowDown"
		}
		return 0, ""
	}
}

// objectLockRule imitates a bucket with a default object lock.
func objectLockRule(r *http.Request) (int, string) {
	if r.Method == http.MethodPut && r.Header.Get("Content-Md5") == "" {
		return http.StatusBadRequest, "InvalidRequest"
	}
	return 0, ""
}

// usualPolicy allows what docs/reference/backups.md lists: reading, writing and deleting objects under metastore/,
// aborting uploads, and listing that prefix. With such a policy, Amazon S3 returns 403 for a missing object.
func usualPolicy(r *http.Request) (int, string) {
	q := r.URL.Query()
	allowed := strings.HasPrefix(r.URL.Path, "/backups/metastore/")
	if strings.Trim(r.URL.Path, "/") == "backups" {
		allowed = q.Has("list-type") && strings.HasPrefix(q.Get("prefix"), "metastore/")
	}
	if !allowed {
		return http.StatusForbidden, "AccessDenied"
	}
	return 0, hideMissing
}

// Backups work even if the object store is temporarily overloaded, locks objects, drops connections, or
// grants only the minimum permissions.
func TestBackupS3Rules(t *testing.T) {
	s := startS3(t)
	s.use()
	m := startSingleMember(t)
	for _, tc := range []struct {
		name string
		rule s3Rule
	}{{"busy", busyFor(3 * time.Second)}, {"locked", objectLockRule}, {"usual policy", usualPolicy}, {"shaky", truncateDownloads}} {
		t.Run(tc.name, func(t *testing.T) {
			with := s.args(s.startProxy(tc.rule))
			mustBackup(t, append([]string{
				"take", "b", "--to", "s3://backups/metastore", "--endpoints", endpointsOf(m), "--verify=checksum",
			}, with...)...)
			if _, errs, code := command(t, append([]string{"backup", "list", "--from", "s3://backups/metastore"}, with...)...); code != 0 {
				t.Errorf("list ends with %d: %s", code, errs)
			}
			mustBackup(t, append([]string{"delete", "b", "--from", "s3://backups/metastore"}, with...)...)
			s.wantEmpty()
		})
	}
}
