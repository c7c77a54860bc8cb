package peer

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"
)

// A joining member does not wait for a peer that never responds.
func TestFetchClusterAsksAllAtOnce(t *testing.T) {
	silent := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		select {
		case <-r.Context().Done():
		case <-time.After(time.Minute):
			t.Error("the request to the silent peer was not canceled")
		}
	}))
	defer silent.Close()
	good := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if err := json.NewEncoder(w).Encode(ClusterInfo{ClusterID: "7"}); err != nil {
			t.Error(err)
		}
	}))
	defer good.Close()
	// The bubble's clock does not advance while a goroutine waits for a socket, so no timeout ends that request.
	synctest.Test(t, func(t *testing.T) {
		info, err := FetchCluster(t.Context(), Dialer{}, []string{silent.URL, good.URL})
		if err != nil || info.ClusterID != "7" {
			t.Errorf("%+v, %v", info, err)
		}
	})
}
