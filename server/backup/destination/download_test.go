package destination

import (
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"
)

func TestDownloadRequests(t *testing.T) {
	t.Parallel()
	const content = "0123456789"
	modified := time.Unix(1e9, 0).UTC()
	for _, tc := range []struct {
		name string
		// first, if not nil, handles the first request.
		first func(http.ResponseWriter)
		want  string
	}{
		{"plain", nil, "GET"},
		{"chunked", func(w http.ResponseWriter) {
			w.(http.Flusher).Flush()
			_, _ = io.WriteString(w, content)
		}, "GET,HEAD"},
		{"connection lost", func(w http.ResponseWriter) {
			w.Header().Set("Content-Length", strconv.Itoa(len(content)))
			_, _ = io.WriteString(w, content[:4])
		}, `GET,GET bytes=4- "v1"`},
	} {
		requests := make(chan string, 10)
		b := newTestBucket(t, func(w http.ResponseWriter, r *http.Request) {
			requests <- strings.TrimSpace(r.Method + " " + r.Header.Get("Range") + " " + r.Header.Get("If-Match"))
			w.Header().Set("ETag", `"v1"`)
			w.Header().Set("Last-Modified", modified.Format(http.TimeFormat))
			if len(requests) == 1 && tc.first != nil {
				tc.first(w)
				return
			}
			http.ServeContent(w, r, "", modified, strings.NewReader(content))
		})
		r, size, err := b.Open(t.Context(), "b/object")
		if err != nil {
			t.Fatalf("%s: %v", tc.name, err)
		}
		got, err := io.ReadAll(r)
		if closeErr := r.Close(); err != nil || closeErr != nil || string(got) != content || size != int64(len(content)) {
			t.Errorf("%s: read %q of %d bytes: %v, %v", tc.name, got, size, err, closeErr)
		}
		var sent []string
		for len(requests) > 0 {
			sent = append(sent, <-requests)
		}
		if got := strings.Join(sent, ","); got != tc.want {
			t.Errorf("%s: the requests are %s, want %s", tc.name, got, tc.want)
		}
	}
}

// A caller that only needs the size must not wait for the contents, which never arrive here.
func TestCloseAbandonsDownload(t *testing.T) {
	t.Parallel()
	b := newTestBucket(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Last-Modified", "Tue, 22 Dec 2026 17:00:00 GMT")
		w.Header().Set("Content-Length", strconv.Itoa(1<<30))
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	})
	r, size, err := b.Open(t.Context(), "b/object")
	if err != nil || size != 1<<30 {
		t.Fatalf("the size is %d: %v", size, err)
	}
	if err := r.Close(); err != nil {
		t.Error(err)
	}
}
