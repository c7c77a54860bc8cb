package system

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"metastore.io/metastore/hack/test/fault"
	"metastore.io/metastore/server/test/system/member"
)

// A follower receives from its leader but cannot connect to it, so its clients' writes fail. When the
// connection is restored, those writes must not overwrite newer ones.
func TestFaultsNoLateWrites(t *testing.T) {
	t.Parallel()
	member.RunForEachEngine(t, func(t *testing.T, engine string) {
		members := member.NewCluster(t, engine, 3, faultFlags...)
		l := connectByRelays(t, members)
		member.StartAll(members)
		leader := member.Leader(t, members)
		rest := member.AllExcept(members, leader)
		apart, other := rest[0], rest[1]
		at, elsewhere := member.Connect(t, apart), member.Connect(t, other)
		places := map[*member.Member]int{}
		for i, m := range members {
			places[m] = i
		}
		l.SetFault(len(members), fault.Link{Refused: true},
			func(from, to int) bool { return from == places[apart] && to == places[leader] })
		member.Eventually(t, member.RequestTimeout, func() error {
			for line := range strings.Lines(member.HTTPGet(t, "http://"+apart.ClientAddr+"/metrics")) {
				if strings.HasPrefix(line, "etcd_network_active_peers{") && strings.HasSuffix(line, " 0\n") {
					return nil
				}
			}
			return fmt.Errorf("%s is still connected to the leader", apart.Name)
		})
		failing := func() {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
			defer cancel()
			if _, err := at.Put(ctx, "k", "old"); err == nil {
				t.Error("a write went through a member that cannot reach the leader")
			}
		}
		failing()
		patient := make(chan error, 1) // This write is queued behind the one that failed.
		go func() {
			_, err := at.Put(member.ContextWithTimeout(t, member.RequestTimeout), "other", "")
			patient <- err
		}()
		failing()
		if _, err := elsewhere.Put(member.ContextWithTimeout(t, member.RequestTimeout), "k", "new"); err != nil {
			t.Fatal(err)
		}
		l.Heal()
		if err := <-patient; err != nil {
			t.Logf("the write that waited: %v", err)
		}
		r, err := elsewhere.Get(member.ContextWithTimeout(t, member.RequestTimeout), "k")
		if err != nil || len(r.Kvs) != 1 || string(r.Kvs[0].Value) != "new" {
			t.Errorf("the newest write is gone: %v, %v", r, err)
		}
	})
}
