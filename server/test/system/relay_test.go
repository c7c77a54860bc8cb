package system

import (
	"testing"

	"metastore.io/metastore/hack/test/fault"
	"metastore.io/metastore/server/test/system/member"
)

// connectByRelays routes the peer traffic of a new cluster through relays. It needs no privileges.
func connectByRelays(t *testing.T, members []*member.Member) *fault.Links {
	t.Helper()
	links := fault.NewLinks()
	for i, m := range members {
		address, stop, err := links.StartRelay(i, m.PeerAddr)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(stop)
		m.AdvertisedAddr = address
	}
	member.SetInitialCluster(members)
	return links
}
