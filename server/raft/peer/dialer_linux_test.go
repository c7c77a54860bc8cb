package peer

import (
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
)

// All connections to peers use the configured source address.
func TestDialerSourceIP(t *testing.T) {
	type call struct{ path, from string }
	calls := make(chan call, 100)
	b := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		from, _, _ := net.SplitHostPort(r.RemoteAddr)
		calls <- call{r.URL.Path, from}
	}))
	defer b.Close()
	dialer := Dialer{SourceIP: net.IPv4(127, 0, 0, 9)} // Linux routes all of 127.0.0.0/8 to loopback
	a := New(Config{ID: 1, Dialer: dialer, Handler: &testMember{}, Logger: slog.New(slog.DiscardHandler)})
	defer a.Close()
	a.SetPeers(map[uint64][]string{2: {b.URL}})
	if _, err := a.Call(t.Context(), 2, "kind", nil); err != nil {
		t.Error(err)
	}
	_, _ = FetchCluster(t.Context(), dialer, []string{b.URL}) // the request fails, because b is not a real member
	missing := map[string]bool{pathRaftStream: true, pathPeerCall + "kind": true, PathMembers: true}
	for len(missing) > 0 {
		c := <-calls
		if c.from != "127.0.0.9" {
			t.Errorf("%s is called from %s", c.path, c.from)
		}
		delete(missing, c.path)
	}
}
