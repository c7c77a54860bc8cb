package rpc

import (
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/rpc/audit"
	"metastore.io/metastore/server/store/auth"
)

func TestPrefixMetricsRevealOnlyLargeShallowPrefixes(t *testing.T) {
	a := serveAuthed(t, auth.TokenScheme{})
	must[*pb.AuthDisableResponse](t)(a.auth.AuthDisable(a.as(t, "root", "top-secret"), &pb.AuthDisableRequest{}))
	for key, size := range map[string]int{"/r/g/w/ns/x": 9000, "/r/\xff/whole/": 8000, "/r/tiny/x": 20} {
		must[*pb.PutResponse](t)(a.kv.Put(t.Context(), &pb.PutRequest{Key: []byte(key), Value: make([]byte, size)}))
	}
	wantSeries := func(want ...string) {
		t.Helper()
		w := httptest.NewRecorder()
		a.s.HTTPHandler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics", nil))
		got := regexp.MustCompile(`prefix="[^"]*"`).FindAllString(w.Body.String(), -1)
		if w.Code != http.StatusOK || !slices.Equal(got, want) {
			t.Errorf("status %d: got %q, want %q", w.Code, got, want)
		}
	}
	wantSeries()
	if len(a.s.prefixMetrics.scraped) == 0 {
		t.Error("the scrape has not asked for a scan")
	}
	noPause := func() error { return nil }
	a.s.updatePrefixMetrics(noPause)
	wantSeries(`prefix="/r/\\xff/"`, `prefix="/r/g/w/"`)

	firstRow := &a.s.prefixMetrics.load()[audit.DefaultKeyspace].rows[0]
	if a.s.updatePrefixMetrics(noPause); &a.s.prefixMetrics.load()[audit.DefaultKeyspace].rows[0] != firstRow {
		t.Error("an unchanged store was scanned again")
	}
	must[*pb.PutResponse](t)(a.kv.Put(t.Context(), &pb.PutRequest{Key: []byte("/s/x"), Value: make([]byte, 5000)}))
	a.s.updatePrefixMetrics(noPause)
	wantSeries(`prefix="/r/\\xff/"`, `prefix="/r/g/w/"`, `prefix="/s/"`)

	must[*pb.AuthEnableResponse](t)(a.auth.AuthEnable(t.Context(), &pb.AuthEnableRequest{}))
	wantSeries()
	if label := a.s.restrictedPrefixLabel(audit.DefaultKeyspace, "/r/"); label != "" {
		t.Errorf("a restricted prefix is shown as %q", label)
	}
}
