package schedule

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestQueryArchiver(t *testing.T) {
	for name, c := range map[string]struct {
		answer  http.HandlerFunc
		failure string
	}{
		"its progress": {func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, `{"revision":7}`) }, ""},
		"no JSON":      {func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "ok") }, "decode the archiver's status"},
		"too much": {func(w http.ResponseWriter, _ *http.Request) {
			_, _ = io.WriteString(w, `{"message":"`+strings.Repeat("x", maxArchiverResponseBytes)+`"}`)
		}, "decode the archiver's status"},
		"a redirect": {func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, "/other", http.StatusFound) }, "HTTP status 302"},
	} {
		paths := http.NewServeMux()
		paths.Handle("GET /status", c.answer)
		server := httptest.NewServer(paths)
		p, err := queryArchiverProgress(t.Context(), server.Listener.Addr().String())
		server.Close()
		if c.failure == "" && (err != nil || p.ArchivedRevision != 7) ||
			c.failure != "" && (err == nil || !strings.Contains(err.Error(), c.failure)) {
			t.Errorf("it answers with %s: got %+v, %v", name, p, err)
		}
	}
}
