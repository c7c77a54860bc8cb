package node

import (
	"fmt"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// A physical compaction returns only when the removed rows no longer count toward the quota.
func TestPhysicalCompactionFreesQuota(t *testing.T) {
	eachEngine(t, func(t *testing.T, engine string) {
		c := defaultConfig(t)
		c.StorageEngine, c.KeyspaceDomain = engine, keyspaceDomain
		n := startReady(t, c)[0]
		createKeyspaces(t, n, "a")
		for _, host := range []string{"127.0.0.1", "a." + keyspaceDomain} {
			client := clientFor(t, n, host)
			var puts []clientv3.Op
			for i := range 100 {
				puts = append(puts, clientv3.OpPut(fmt.Sprint("key", i), strings.Repeat("x", 200)))
			}
			status := func() *clientv3.StatusResponse {
				t.Helper()
				s, err := client.Status(t.Context(), client.Endpoints()[0])
				if err != nil {
					t.Fatal(err)
				}
				return s
			}
			for range 200 { // The compaction takes about 40 steps.
				if _, err := client.Txn(t.Context()).Then(puts...).Commit(); err != nil {
					t.Fatal(err)
				}
			}
			before := status()
			if _, err := client.Compact(t.Context(), before.Header.Revision, clientv3.WithCompactPhysical()); err != nil {
				t.Fatal(err)
			}
			if after := status(); after.DbSizeInUse > before.DbSizeInUse/4 {
				t.Errorf("%s: %d bytes are in use after the compaction, and %d before", host, after.DbSizeInUse, before.DbSizeInUse)
			}
		}
	})
}
