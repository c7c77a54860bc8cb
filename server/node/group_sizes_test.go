package node

import (
	"crypto/rand"
	"errors"
	"fmt"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/state"
)

func TestAddSizes(t *testing.T) {
	a, b := engine.SpaceUsage{
		TotalBytes: 100, UsedBytes: 50, QuotaExemptUnusedBytes: 30,
	}, engine.SpaceUsage{TotalBytes: 10, UsedBytes: 7, QuotaExemptUnusedBytes: 20}
	for _, c := range []struct {
		name     string
		b        engine.SpaceUsage
		inMemory bool
		want     engine.SpaceUsage
	}{
		{"in memory, each has spare room", b, true, engine.SpaceUsage{TotalBytes: 110, UsedBytes: 57, QuotaExemptUnusedBytes: 50}},
		{"on one disk there is only one room", b, false, engine.SpaceUsage{TotalBytes: 110, UsedBytes: 57, QuotaExemptUnusedBytes: 20}},
		{"one that is being closed", engine.SpaceUsage{}, false, a},
	} {
		if got := addEngineSizes(a, c.b, c.inMemory); got != c.want {
			t.Errorf("%s: got %+v, want %+v", c.name, got, c.want)
		}
	}
}

// The keyspaces of all groups count toward a member's quota. A full member rejects puts in all groups until
// the alarm is disarmed.
func TestQuotaCoversAllGroups(t *testing.T) {
	t.Parallel()
	testQuotaCoversAllGroups(t, func(t *testing.T, engine string) []config.Config {
		c := defaultConfig(t)
		c.StorageEngine, c.KeyspaceDomain = engine, keyspaceDomain
		return []config.Config{c}
	})
}

// TestSoakQuotaCoversAllGroups runs three members, each of which may raise the alarm.
func TestSoakQuotaCoversAllGroups(t *testing.T) {
	prereq.Soak(t)
	t.Parallel()
	testQuotaCoversAllGroups(t, engineConfigs)
}

func testQuotaCoversAllGroups(t *testing.T, cluster func(t *testing.T, engine string) []config.Config) {
	eachEngine(t, func(t *testing.T, engine string) {
		configs := cluster(t, engine)
		for i := range configs {
			configs[i].QuotaBackendBytes = 16 << 20
		}
		nodes := startReady(t, configs...)
		addGroups(t, nodes[0], 3)
		value := make([]byte, 256<<10)
		_, _ = rand.Read(value) // This never fails. Use random bytes, because the engine would compress zeros.
		var refusal error
		for puts := 0; refusal == nil; puts++ { // Each Raft group on its own stays far below the quota.
			if nodes[0].firstGroupDriver.Machine().Size().QuotaUsageBytes() >= configs[0].QuotaBackendBytes {
				time.Sleep(5 * quotaCheckInterval) // Slow down, so that the alarm has time to reach all groups.
			}
			refusal = errors.Join(tryPutIn(t, nodes[0], "g2", rand.Text(), string(value)),
				tryPutIn(t, nodes[0], "g3", rand.Text(), string(value)))
			if refusal != nil && !errors.Is(refusal, state.ErrNoSpace) || puts > 200 {
				t.Fatalf("after %d puts to each group: %v", puts, refusal)
			}
		}
		full := func(n *Node, id int) bool { return n.raftGroups.FindKeyspace(fmt.Sprint("g", id)).IsOutOfSpace() }
		for _, n := range nodes {
			for id := 1; id <= 3; id++ {
				until(t, "all groups are full", func() bool { return full(n, id) })
			}
		}
		c := clientFor(t, nodes[0], "127.0.0.1")
		s, err := c.Status(t.Context(), "http://127.0.0.1:2379")
		if err != nil {
			t.Fatal(err)
		}
		if s.DbSizeInUse < 12<<20 || s.DbSize < s.DbSizeInUse {
			t.Errorf("the status tells %d of %d bytes", s.DbSizeInUse, s.DbSize)
		}
		for _, g := range (keyspaceRegistry{nodes[0].raftGroups, nodes[0].raftGroups.Catalog()}).GroupStatus() {
			if small := g.GroupID == state.FirstGroup; small != (g.SizeBytes < 2<<20) || g.SizeBytes > 12<<20 {
				t.Errorf("group %d holds %d bytes", g.GroupID, g.SizeBytes)
			}
		}
		for id := 1; id <= 3; id++ {
			until(t, "no group is full", func() bool { // Retry, because other members may still be raising the alarm.
				_, err := c.AlarmDisarm(t.Context(), &clientv3.AlarmMember{})
				return err == nil && !full(nodes[len(nodes)-1], id)
			})
		}
	})
}
