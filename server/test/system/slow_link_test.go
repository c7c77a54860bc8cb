package system

import (
	"strings"
	"testing"
	"time"

	"metastore.io/metastore/hack/test/fault"
	"metastore.io/metastore/server/test/system/member"
)

// A request that takes several election timeouts to replicate must not cause a leader change, because each
// new leader would have to send the request again.
func TestFaultsLargeRequestOnASlowLink(t *testing.T) {
	t.Parallel()
	member.RunForEachEngine(t, func(t *testing.T, engine string) {
		const sizeBytes, key = 1 << 20, "large"
		members := member.NewCluster(t, engine, 3, "--log-level=warn", "--heartbeat-interval=200", "--election-timeout=2000")
		l := connectByRelays(t, members)
		member.StartAll(members)
		leader := member.Leader(t, members)
		c := member.Connect(t, leader)
		before, err := c.Status(member.ContextWithTimeout(t, member.RequestTimeout), leader.ClientAddr)
		if err != nil {
			t.Fatal(err)
		}
		l.SetFault(len(members), fault.Link{Rate: sizeBytes / 7}, fault.AllLinks)
		began := time.Now()
		_, err = c.Put(member.ContextWithTimeout(t, member.RequestTimeout), key, strings.Repeat("x", sizeBytes))
		t.Logf("after %s: %v", time.Since(began), err) // On a busy machine, the client may get a timeout.
		if r, err := c.Get(member.ContextWithTimeout(t, member.RequestTimeout), key); err != nil || r.Count != 1 {
			t.Errorf("the request has not taken effect: %v", err)
		}
		after, err := c.Status(member.ContextWithTimeout(t, member.RequestTimeout), leader.ClientAddr)
		if err != nil {
			t.Fatal(err)
		}
		if after.RaftTerm != before.RaftTerm {
			t.Errorf("the request took %s, and the term went from %d to %d", time.Since(began), before.RaftTerm, after.RaftTerm)
		}
	})
}
