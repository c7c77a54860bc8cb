package node

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"metastore.io/metastore/server/raft/peer"
)

func TestMemberListHasEtcdsFormatExceptForMembers(t *testing.T) {
	t.Parallel()
	c := defaultConfig(t)
	n := startReady(t, c)[0]
	get := func(header, value string) *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, peer.PathMembers, nil)
		r.Header.Set(header, value)
		n.serveMemberList(w, r)
		return w
	}
	ids := n.firstGroupDriver.Status()
	want := fmt.Sprintf(`[{"id":%d,"peerURLs":[%q],"name":"m","clientURLs":[%q]}]`+"\n",
		ids.ID, &c.AdvertisePeerURLs[0], &c.AdvertiseClientURLs[0])
	w := get("User-Agent", "Patroni/3.0.2")
	if w.Body.String() != want || w.Header().Get("X-Etcd-Cluster-ID") != fmt.Sprintf("%x", ids.ClusterID) {
		t.Errorf("a tool got %s with the header %v, want %s", w.Body, w.Header(), want)
	}
	info, err := peer.FetchCluster(t.Context(), peer.Dialer{}, []string{c.AdvertisePeerURLs[0].String()})
	if err != nil || len(info.Members) != 1 {
		t.Errorf("a member got %+v, %v", info, err)
	}
	// Depending on the feature level, the first release gets the cluster's description or a refusal.
	if w := get("User-Agent", "Go-http-client/1.1"); strings.HasPrefix(w.Body.String(), "[") {
		t.Errorf("a member of the first release got %s, which it cannot parse", w.Body)
	}
}
