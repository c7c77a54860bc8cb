package peer

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

// A joining member does not wait for a peer that never responds.
func TestFetchClusterAsksAllAtOnce(t *testing.T) {
	silent := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	defer silent.Close()
	good := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if err := json.NewEncoder(w).Encode(ClusterInfo{ClusterID: "7"}); err != nil {
			t.Error(err)
		}
	}))
	defer good.Close()
	began := time.Now()
	info, err := FetchCluster(t.Context(), Dialer{}, []string{silent.URL, good.URL})
	if took := time.Since(began); err != nil || info.ClusterID != "7" || took >= memberListTimeout {
		t.Errorf("%+v, %v after %v", info, err, took)
	}
}
