package node

import (
	"net/url"
	"testing"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/raft/peer"
)

func TestOnlyTheOldClusterStopsAMember(t *testing.T) {
	c := &config.Config{Name: "a", InitialClusterToken: "t", AdvertisePeerURLs: []url.URL{{Scheme: "http", Host: "a:2380"}}}
	for name, other := range map[string]struct {
		token, name, url string
		want             bool
	}{
		"the old cluster":            {"t", "a", "http://a:2380", true},
		"an earlier release":         {"", "a", "http://a:2380", true},
		"recreated with a new token": {"old", "a", "http://a:2380", false},
		"a mistyped member add":      {"t", "", "http://a:2380", false},
		"a reused address":           {"t", "b", "http://a:2380", false},
		"a stale DNS record":         {"t", "a", "http://a.other:2380", false},
	} {
		info := peer.ClusterInfo{
			InitialClusterToken: other.token,
			Members:             []peer.MemberInfo{{Name: other.name, PeerURLs: []string{other.url}}},
		}
		if got := hasRunInCluster(t.Context(), c, info); got != other.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
