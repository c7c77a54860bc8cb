package node

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/engine/rocksdb"
)

var errCorruptTable = fmt.Errorf("000012.sst: %w", engine.ErrCorrupt)

// threeFastConfigs returns members with a short election timeout, which shortens the wait for a stable quorum.
func threeFastConfigs(t *testing.T) []config.Config {
	t.Helper()
	configs := threeConfigs(t)
	for i := range configs {
		configs[i].HeartbeatIntervalMillis = 20
		configs[i].ElectionTimeoutMillis = 200
	}
	return configs
}

// wantNeeded expects a member to know of its corruption, and to keep serving.
func wantNeeded(t *testing.T, n *Node) {
	t.Helper()
	if n.latentCorruption.Load() == nil {
		t.Fatalf("%s does not know of its corruption", n.cfg.Name)
	}
	until(t, "a linearizable read", func() bool { return n.firstGroupDriver.ReadBarrier(t.Context()) == nil })
	if n.othersHaveQuorum(t.Context()) {
		t.Fatalf("%s would exit, although the others need it", n.cfg.Name)
	}
}

func TestLatentCorruptionNeverTakesTheQuorum(t *testing.T) {
	t.Parallel()
	configs := threeFastConfigs(t)
	nodes := startReady(t, configs...)
	addGroups(t, nodes[0], 2)
	if err := nodes[2].Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	nodes[0].onLatentCorruption(errCorruptTable)
	wantNeeded(t, nodes[0])

	startReady(t, configs[2])
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := errors.Join(nodes[0].Wait(ctx), nodes[0].Stop(t.Context())); !exit.IsDataCorrupt(err) {
		t.Fatalf("once the others have a quorum, the member exits with %v", err)
	}

	if err := nodes[1].Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	wantNeeded(t, startReady(t, configs[0])[0])
}

func TestCorruptMembersDoNotRelyOnEachOther(t *testing.T) {
	t.Parallel()
	configs := threeConfigs(t)
	nodes := startReady(t, configs...)
	nodes[0].onLatentCorruption(errCorruptTable)
	nodes[1].onLatentCorruption(errCorruptTable)
	wantNeeded(t, nodes[0])
	wantNeeded(t, nodes[1])

	nodes[2].onLatentCorruption(errCorruptTable)
	for _, n := range nodes {
		if err := n.Stop(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range startReady(t, configs...) {
		wantNeeded(t, n)
	}
}

// RocksDB reads the blocks of deleted rows while it scans the live ones for a snapshot.
func TestLearnerDoesNotStopOnlyVoterWithCorruptDeletedRows(t *testing.T) {
	t.Parallel()
	if !rocksdb.IsCompiledIn {
		t.Skip("only RocksDB keeps deleted rows")
	}
	configs := threeFastConfigs(t)
	voter, learner := configs[0], configs[1]
	voter.StorageEngine = config.EngineRocksDB
	voter.InitialCluster = voter.Name + "=" + voter.AdvertisePeerURLs[0].String()
	learner.InitialCluster = voter.InitialCluster + "," + learner.Name + "=" + learner.AdvertisePeerURLs[0].String()
	learner.InitialClusterState = "existing"
	n := startReady(t, voter)[0]
	client := clientOf(t, voter.ListenClientURLs[0].Host)
	put := func(value []byte) int64 {
		t.Helper()
		r, err := client.Put(t.Context(), "k", string(value))
		if err != nil {
			t.Fatal(err)
		}
		return r.Header.Revision
	}
	old := make([]byte, 256<<10)
	_, _ = rand.Read(old) // never fails
	put(old)
	if err := n.firstGroupDriver.Machine().Options().Engine.Flush(); err != nil {
		t.Fatal(err)
	}
	if _, err := client.Compact(t.Context(), put(nil), clientv3.WithCompactPhysical()); err != nil {
		t.Fatal(err)
	}
	corruptLargeTables(t, voter.DataDir, len(old))
	if _, err := client.MemberAddAsLearner(t.Context(), config.URLStrings(learner.AdvertisePeerURLs)); err != nil {
		t.Fatal(err)
	}
	joining, err := Start(t.Context(), learner)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = joining.Stop(t.Context()) }()
	until(t, "the snapshot fails", func() bool { return n.latentCorruption.Load() != nil || n.firstGroupDriver.Err() != nil })
	wantNeeded(t, n)
	put(nil)
}

// corruptLargeTables flips a bit in the middle of each table file that is larger than minBytes.
func corruptLargeTables(t *testing.T, dataDir string, minBytes int) {
	tables, _ := filepath.Glob(filepath.Join(dataDir, "engine", "*", "*.sst")) // the pattern is valid
	for _, table := range tables {
		if info, err := os.Stat(table); err == nil && info.Size() > int64(minBytes) {
			flipBit(t, table, 8*info.Size()/2)
		}
	}
}

func TestHashesOfCorruptHistoryDoNotStopANeededMember(t *testing.T) {
	t.Parallel()
	if !rocksdb.IsCompiledIn {
		t.Skip("only RocksDB reads history from disk")
	}
	c := threeConfigs(t)[0]
	c.StorageEngine = config.EngineRocksDB
	c.InitialCluster = ""
	if err := c.FeatureGates.Set("InitialCorruptCheck=true,CompactHashCheck=true"); err != nil {
		t.Fatal(err)
	}
	n := startReady(t, c)[0]
	client := clientOf(t, c.ListenClientURLs[0].Host)
	old := make([]byte, 400<<10)
	var rev int64
	for range 7 {
		_, _ = rand.Read(old) // never fails
		r, err := client.Put(t.Context(), "k", string(old))
		if err != nil {
			t.Fatal(err)
		}
		rev = r.Header.Revision
	}
	if err := n.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	corruptLargeTables(t, c.DataDir, len(old))

	n = startReady(t, c)[0]
	wantNeeded(t, n)
	if _, err := client.HashKV(t.Context(), c.ListenClientURLs[0].Host, 0); err == nil {
		t.Error("HashKV ignores the corrupt block")
	}
	if _, err := client.Compact(t.Context(), rev, clientv3.WithCompactPhysical()); err != nil {
		t.Fatal(err)
	}
	if _, err := client.Put(t.Context(), "k", ""); err != nil {
		t.Fatal(err)
	}
}
