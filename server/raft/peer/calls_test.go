package peer

import (
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
)

// A burst of requests reuses the connections of the previous burst.
func TestCallBurstsReuseConnections(t *testing.T) {
	const calls = 50
	var connections sync.Map
	// All requests of a burst are held until the last one arrives, so each needs its own connection.
	var burst sync.WaitGroup
	mux := http.NewServeMux()
	mux.HandleFunc(pathPeerCall, func(_ http.ResponseWriter, r *http.Request) {
		connections.Store(r.RemoteAddr, nil)
		burst.Done()
		burst.Wait()
	})
	b := httptest.NewServer(mux)
	defer b.Close()
	a := newTestMember(t, 1, 7)
	a.SetPeers(map[uint64][]string{2: {b.URL}})
	for range 3 {
		burst.Add(calls)
		var all sync.WaitGroup
		for range calls {
			all.Go(func() {
				if _, err := a.Transport.Call(t.Context(), 2, "lease/renew", nil); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
	}
	n := 0
	connections.Range(func(any, any) bool { n++; return true })
	if n != calls {
		t.Errorf("bursts of %d calls made %d connections", calls, n)
	}
}
