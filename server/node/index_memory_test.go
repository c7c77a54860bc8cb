package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"metastore.io/metastore/server/rpc/metastorepb"
)

// startWithSmallHeap starts a member whose key index holds 12,700 heartbeats.
func startWithSmallHeap(t *testing.T, isProtected bool) *Node {
	t.Helper()
	c := defaultConfig(t)
	c.KeyspaceDomain = keyspaceDomain
	c.HeapLimitBytes = 1 << 20
	c.QuotaProtection = isProtected
	return startReady(t, c)[0]
}

// putHundreds writes a hundred keys per round, and stops early at NOSPACE. The keys are new unless stride is 0.
func putHundreds(t *testing.T, c *clientv3.Client, rounds, stride int) {
	t.Helper()
	for round := range rounds {
		var puts []clientv3.Op
		for i := range 100 {
			puts = append(puts, clientv3.OpPut(fmt.Sprint("k", round*stride+i), ""))
		}
		if _, err := c.Txn(t.Context()).Then(puts...).Commit(); errors.Is(err, rpctypes.ErrNoSpace) {
			return
		} else if err != nil {
			t.Fatal(err)
		}
	}
}

func reportedIndexMemory(t *testing.T, c *clientv3.Client) (m metastorepb.IndexMemory) {
	t.Helper()
	var header metadata.MD
	_, err := pb.NewMaintenanceClient(c.ActiveConnection()).Status(t.Context(), &pb.StatusRequest{}, grpc.Header(&header))
	if err == nil {
		err = json.Unmarshal([]byte(header.Get(metastorepb.IndexMemoryHeader)[0]), &m)
	}
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func TestIndexMemoryOfAllGroupsRaisesNoSpace(t *testing.T) {
	t.Parallel()
	n := startWithSmallHeap(t, false)
	addGroups(t, n, 2)
	admin := clientFor(t, n, "127.0.0.1")
	tenant := clientFor(t, n, "g2."+keyspaceDomain)
	putHundreds(t, admin, 50, 0)
	putHundreds(t, tenant, 90, 0)
	until(t, "puts are refused", func() bool {
		return errors.Is(putRandom(t.Context(), tenant, "k", 1), rpctypes.ErrNoSpace)
	})
	got := reportedIndexMemory(t, admin)
	waitMetric(t, n.metrics.Registry, "metastore_index_memory_bytes", func(v float64) bool { return int64(v) >= got.LimitBytes })
	r, err := keyspacesOf(t, n).Compact(t.Context(), &metastorepb.KeyspaceCompactRequest{Name: "g2"})
	if err != nil || !got.LacksHeadroom || !got.CompactionSuffices || got.KeyspaceID != r.Keyspace.Id {
		t.Fatalf("the member reported %+v; compacted %v: %v", got, r, err)
	}
	until(t, "there is headroom", func() bool { return !reportedIndexMemory(t, admin).LacksHeadroom })
	if _, err := admin.AlarmDisarm(t.Context(), &clientv3.AlarmMember{}); err != nil {
		t.Fatal(err)
	}
	awaitPut(t, tenant, "k")
}

func TestIndexMemoryProtectionHalvesTheLargestHistory(t *testing.T) {
	t.Parallel()
	n := startWithSmallHeap(t, true)
	addGroups(t, n, 2)
	admin := clientFor(t, n, "127.0.0.1")
	tenant := clientFor(t, n, "g2."+keyspaceDomain)
	putHundreds(t, admin, 10, 0)
	putHundreds(t, tenant, 100, 0)
	until(t, "the tenant is compacted", func() bool {
		_, err := tenant.Get(t.Context(), "k0", clientv3.WithRev(2))
		return errors.Is(err, rpctypes.ErrCompacted)
	})
	_, recentErr := tenant.Get(t.Context(), "k0", clientv3.WithRev(60))
	_, otherErr := admin.Get(t.Context(), "k0", clientv3.WithRev(2))
	if err := errors.Join(recentErr, otherErr); err != nil {
		t.Error(err)
	}
}

func TestIndexMemoryOfLiveKeysKeepsNoSpaceUntilTheyAreDeleted(t *testing.T) {
	t.Parallel()
	for _, what := range []string{"keys", "keyspace"} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			n := startWithSmallHeap(t, true)
			addGroups(t, n, 2)
			admin := clientFor(t, n, "127.0.0.1")
			tenant := clientFor(t, n, "g2."+keyspaceDomain)
			putHundreds(t, tenant, 180, 100)
			isOutOfSpace := n.firstGroupDriver.Keyspace().IsOutOfSpace
			until(t, "NOSPACE is raised", isOutOfSpace)
			for range 4 { // quota protection checks at the same interval
				last := n.indexMemory.Load()
				until(t, "the next measurement", func() bool { return n.indexMemory.Load() != last })
			}
			if got := reportedIndexMemory(t, admin); !isOutOfSpace() || got.CompactionSuffices {
				t.Fatalf("NOSPACE is %t with %+v", isOutOfSpace(), got)
			}
			if what == "keyspace" {
				deleteKeyspace(t, n, &metastorepb.KeyspaceDeleteRequest{Name: "g2"})
				until(t, "it is purged", func() bool { return len(n.raftGroups.Catalog().SoftDeletedKeyspaces()) == 0 })
			} else if _, err := tenant.Delete(t.Context(), "k", clientv3.WithPrefix()); err != nil {
				t.Fatal(err)
			}
			awaitPut(t, admin, "k")
		})
	}
}

func TestIndexMemoryPausesAReplicaUntilItsSourceIsCompacted(t *testing.T) {
	t.Parallel()
	source := startWithKeyspaces(t)
	n := startWithSmallHeap(t, false)
	startReplica(t, n, source, "")
	awaitLoad(t, n, "")
	c := clientFor(t, source, "127.0.0.1")
	putHundreds(t, c, 135, 0)
	until(t, "the index is full", func() bool { return n.latestIndexMemory().IsFull() })
	putHundreds(t, c, 1, 0)
	until(t, "the replica pauses", func() bool { return strings.Contains(awaitLoad(t, n, "").Error, "memory limit") })
	if _, err := c.Compact(t.Context(), 100); err != nil {
		t.Fatal(err)
	}
	until(t, "the replica catches up", func() bool {
		return n.firstGroupDriver.Keyspace().KV().Rev() == source.firstGroupDriver.Keyspace().KV().Rev()
	})
}
