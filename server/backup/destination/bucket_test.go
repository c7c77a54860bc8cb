package destination

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"

	"metastore.io/metastore/server/backup/failure"
)

// Every upload has a checksum, except streams to Google Cloud Storage, whose checksum is not known in
// advance.
func TestUploadsHaveChecksums(t *testing.T) {
	for _, tc := range []struct {
		endpoint string
		size     int64
		want     bool
	}{
		{"https://s3.example.org", 5, true},
		{"https://s3.example.org", -1, true},
		{"https://storage.googleapis.com", 5, true},
		{"https://storage.googleapis.com", -1, false},
	} {
		b, err := newBucketStore("backups", "", S3Options{Endpoint: tc.endpoint})
		if err != nil {
			t.Fatal(err)
		}
		if got := b.needsChecksum(tc.size); got != tc.want {
			t.Errorf("%s, %d bytes: %v", tc.endpoint, tc.size, got)
		}
	}
}

// newTestBucket returns a bucket backed by a test server with the given handler.
func newTestBucket(t *testing.T, handler http.HandlerFunc) *bucketStore {
	t.Helper()
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	b, err := newBucketStore("backups", "", S3Options{Endpoint: server.URL, Region: "us-east-1", AccessKeyID: "a", SecretAccessKey: "b"})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// A delayed manifest does not overwrite an existing one. If none exists, it is stored even if the object
// store rejects conditional writes.
func TestManifestIsNotReplaced(t *testing.T) {
	t.Parallel()
	for _, status := range []int{400, 403, 404, 405, 412, 422, 501} {
		for _, there := range []bool{false, true} {
			var stored atomic.Bool
			b := newTestBucket(t, func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.Copy(io.Discard, r.Body) // the client detects a lost connection itself
				switch {
				case r.Method == http.MethodPut && r.Header.Get("If-None-Match") == "":
					stored.Store(true)
				case r.Method == http.MethodPut:
					w.WriteHeader(status)
				case !there:
					w.WriteHeader(http.StatusNotFound)
				default:
					w.Header().Set("Last-Modified", "Tue, 22 Dec 2026 17:00:00 GMT")
					_, _ = io.WriteString(w, "{}")
				}
			})
			err := b.Put(t.Context(), "b/"+ManifestFile, bytes.NewReader([]byte("{}")), 2)
			if there {
				wantReason(t, strconv.Itoa(status), err, failure.AlreadyExists)
			} else if err != nil {
				t.Errorf("%d: %v", status, err)
			}
			if stored.Load() == there {
				t.Errorf("%d: stored is %t, there was one: %t", status, stored.Load(), there)
			}
		}
	}
}

// If the object store is overloaded or reports a conflicting request, the manifest upload is retried as a
// conditional write, not as an unconditional one.
func TestManifestKeepsItsCondition(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct{ status, failures int }{
		{409, 1}, {409, maxAccessCheckAttempts}, {429, maxAccessCheckAttempts}, {500, maxAccessCheckAttempts},
		{503, maxAccessCheckAttempts},
	} {
		status, failures := tc.status, tc.failures
		requests := 0
		b := newTestBucket(t, func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body) // the client detects a lost connection itself
			if r.Method != http.MethodPut {
				w.WriteHeader(http.StatusNotFound)
				return
			}
			if r.Header.Get("If-None-Match") == "" {
				t.Errorf("%d: the manifest is sent without its condition", status)
			}
			if requests++; requests <= failures {
				w.WriteHeader(status)
			}
		})
		b.activeClient.Load().client = b.activeClient.Load().accessCheckClient
		err := b.Put(t.Context(), "b/"+ManifestFile, bytes.NewReader([]byte("{}")), 2)
		if stored := requests > failures; stored != (err == nil) || stored != (failures == 1) {
			t.Errorf("%d: after %d requests: %v", status, requests, err)
		}
		if err != nil { // an earlier request may still take effect
			wantReason(t, strconv.Itoa(status), err, failure.Unreachable)
		}
	}
}

// If a policy restricts listing to a prefix, Amazon S3 returns 403 for a missing object.
func TestMissingObjectIsForbidden(t *testing.T) {
	t.Parallel()
	list := ""
	b := newTestBucket(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("prefix") != "b/" {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		_, _ = io.WriteString(w, "<ListBucketResult>"+list+"</ListBucketResult>")
	})
	_, _, err := b.Open(t.Context(), "b/"+ManifestFile)
	wantReason(t, "a missing object", err, failure.NotFound)
	list = "<Contents><Key>b/" + ManifestFile + "</Key></Contents>"
	_, _, err = b.Open(t.Context(), "b/"+ManifestFile)
	wantReason(t, "an object that is there", err, failure.AccessDenied)
}

// Some tools store an empty object for each directory. It must not be listed as a file.
func TestDirectoryPlaceholderIsIgnored(t *testing.T) {
	t.Parallel()
	b := newTestBucket(t, func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w,
			"<ListBucketResult><Contents><Key>b/</Key></Contents><Contents><Key>b/taking-1</Key></Contents></ListBucketResult>")
	})
	if files, err := b.ListBackupFiles(t.Context(), "b"); err != nil || !slices.Equal(files, []string{"taking-1"}) {
		t.Errorf("the files are %q: %v", files, err)
	}
}

// Some object stores return 404 when a missing object is deleted. A missing bucket is still an error.
func TestDeleteMissingObject(t *testing.T) {
	t.Parallel()
	handler := ""
	b := newTestBucket(t, func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusNotFound)
		_, _ = io.WriteString(w, handler)
	})
	if err := b.Delete(t.Context(), "b/"+ManifestFile); err != nil {
		t.Error(err)
	}
	handler = "<Error><Code>NoSuchBucket</Code></Error>"
	wantReason(t, "without a bucket", b.Delete(t.Context(), "b/"+ManifestFile), failure.DestinationMissing)
}
