package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/engine/memory"
	"metastore.io/metastore/server/store/engine/rocksdb"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk"
)

// A new keyspace is placed in the group with the fewest keyspaces.
func TestKeyspacesSpreadOverGroups(t *testing.T) {
	t.Parallel()
	// With one member, every group always has a leader.
	n := startReady(t, singleMemberConfig(config.EngineMemory, t.TempDir()))[0]
	addGroups(t, n, 3)
	for id := 1; id <= 3; id++ {
		k, err := n.raftGroups.Catalog().CreateKeyspace(t.Context(), auth.Identity{}, state.KeyspaceInfo{Name: fmt.Sprint("new", id)})
		if err != nil || int(k.Group()) != id {
			t.Fatalf("new keyspace %d is %v, %v", id, k, err)
		}
	}
}

// Each group's leader compacts that group's keyspaces.
func TestKeyspacesOfAllGroupsAreCompacted(t *testing.T) {
	t.Parallel()
	configs := engineConfigs(t, config.EngineMemory)
	for i := range configs {
		configs[i].AutoCompactionRetention = "100ms"
	}
	nodes := startReady(t, configs...)
	addGroups(t, nodes[0], 3)
	for id := 1; id <= 3; id++ {
		for i := range 5 {
			putIn(t, nodes[0], fmt.Sprint("g", id), "k", fmt.Sprint(i))
		}
		until(t, "a keyspace is compacted", func() bool {
			return nodes[1].raftGroups.FindKeyspace(fmt.Sprint("g", id)).KV().CompactRev() == 7
		})
	}
}

// The metastore_group_has_leader metric shows which Raft groups have no leader.
func TestGroupsWithoutLeader(t *testing.T) {
	t.Parallel()
	nodes := startReady(t, engineConfigs(t, config.EngineMemory)...)
	addGroups(t, nodes[0], 2)
	for _, want := range []float64{1, 0} {
		for _, group := range []string{"1", "2"} {
			waitMetric(t, nodes[0].metrics.Registry, "metastore_group_has_leader{"+group+"}", func(v float64) bool { return v == want })
		}
		for _, n := range nodes[1:] {
			if err := n.Stop(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// A member's data is modified while it is stopped. With the initial corruption check, the member refuses to
// start. Otherwise the group's leader detects the difference.
func TestCorruptKeyspaceInAnotherGroup(t *testing.T) {
	t.Parallel()
	eachEngine(t, func(t *testing.T, engine string) {
		configs := engineConfigs(t, engine)
		for i := range configs {
			configs[i].CorruptCheckInterval = 300 * time.Millisecond
		}
		nodes := startReady(t, configs...)
		addGroups(t, nodes[0], 2)
		until(t, "the last member has the key", func() bool { return valueIn(t, nodes[2], "g2", "k") == "v" })
		odd := nodes[2].firstGroupDriver.Status().ID
		if err := nodes[2].Stop(t.Context()); err != nil { // Stopping flushes the storage engines to disk.
			t.Fatal(err)
		}
		changeStored(t, configs[2])

		checking := configs[2]
		checking.FeatureGates = config.Default().FeatureGates
		if err := checking.FeatureGates.Set("InitialCorruptCheck=true"); err != nil {
			t.Fatal(err)
		}
		n, err := Start(t.Context(), checking)
		var exitErr *exit.Error
		if !errors.As(err, &exitErr) || exitErr.Code != exit.DataCorrupt {
			t.Errorf("the start ends with %v", err)
		}
		if n != nil {
			_ = n.Stop(context.Background()) // The member should have refused to start; clean up if it did start.
		}
		wantStaysDown(t, configs[2], "those members are a majority")

		deleteCorruptionRecord(t, configs[2])
		startReady(t, configs[2])
		until(t, "the alarm is raised", func() bool { return len(nodes[0].raftGroups.FindKeyspace("g2").Alarms()) > 0 })
		a := nodes[0].raftGroups.FindKeyspace("g2").Alarms()
		if len(a) != 1 || a[0].Alarm != pb.AlarmType_CORRUPT || a[0].MemberID != odd {
			t.Errorf("the alarms are %v, want CORRUPT of %x", a, odd)
		}
		putIn(t, nodes[0], "g1", "k", "v") // The other keyspaces still accept writes.
	})
}

// changeStored corrupts a stopped member's data: it changes the value of the key k in Raft group 2, but keeps
// the checksums valid.
func changeStored(t *testing.T, c config.Config) {
	t.Helper()
	var opener engine.Opener = memory.Opener{}
	if c.StorageEngine == config.EngineRocksDB {
		opener = rocksdb.Opener{Logger: slog.New(slog.DiscardHandler)}
	}
	_, e, err := raftgroup.OpenEngines(disk.OS(), filepath.Join(c.DataDir, "engine-2"), opener)
	if err != nil {
		t.Fatal(err)
	}
	b := engine.NewBatch()
	err = e.Scan(engine.RevisionsSpace, nil, nil, func(rowKey, row []byte) (bool, error) {
		var kv mvccpb.KeyValue
		if err := proto.Unmarshal(row, &kv); err != nil || string(kv.Key) != "k" {
			return err == nil, err
		}
		kv.Value = []byte("w")
		changed, err := proto.Marshal(&kv)
		b.Put(engine.RevisionsSpace, append([]byte(nil), rowKey...), changed)
		return true, err
	})
	if b.Len() != 1 {
		t.Fatalf("%d rows are changed", b.Len())
	}
	if err := errors.Join(err, e.Apply(b), e.Flush(), e.Close()); err != nil {
		t.Fatal(err)
	}
}

// Members add groups automatically until the configured number is reached, and no more.
func TestConfiguredGroupsAreAdded(t *testing.T) {
	t.Parallel()
	configs := engineConfigs(t, config.EngineMemory)
	for i := range configs {
		configs[i].MinRaftGroups = 3
	}
	for range 2 { // The second start must not add any more groups.
		nodes := startReady(t, configs...)
		for _, n := range nodes {
			until(t, "there are three groups", func() bool {
				return len(n.raftGroups.Drivers()) == 3 && n.raftGroups.GroupStatus()[2].LeaderID != 0
			})
		}
		if err := nodes[0].addMissingGroups(t.Context()); err != nil {
			t.Error(err)
		}
		if all := nodes[0].firstGroupDriver.Machine().AdditionalGroups(); len(all) != 2 {
			t.Errorf("beside the first group there are %v", all)
		}
		for _, n := range nodes {
			if err := n.Stop(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// While an unresponsive member blocks the addition of groups, the log names that member.
func TestMissingGroupsAreExplained(t *testing.T) {
	t.Parallel()
	configs := engineConfigs(t, config.EngineMemory)
	log, logged := logToFile(t)
	for i := range configs {
		configs[i].MinRaftGroups, configs[i].Logger = 2, log
	}
	nodes := startReady(t, configs[:2]...)
	until(t, "the log says who is missing", func() bool {
		return strings.Contains(logged(), "failed to add the missing Raft groups") && strings.Contains(logged(), "does not respond")
	})
	startReady(t, configs[2])
	until(t, "there are two groups", func() bool { return len(nodes[0].raftGroups.Drivers()) == 2 })
}

// With authentication enabled, --raft-groups does not add groups, because only root may add them.
func TestOnlyRootAddsGroups(t *testing.T) {
	t.Parallel()
	c := defaultConfig(t)
	log, logged := logToFile(t)
	c.Logger = log
	n := startReady(t, c)[0]
	user, ctx := clientFor(t, n, "127.0.0.1"), t.Context()
	_, err1 := user.UserAdd(ctx, "root", "secret")
	_, err2 := user.UserGrantRole(ctx, "root", "root")
	_, err3 := user.AuthEnable(ctx)
	if err := errors.Join(err1, err2, err3, n.Stop(ctx)); err != nil {
		t.Fatal(err)
	}
	c.MinRaftGroups = 2
	n = startReady(t, c)[0]
	until(t, "the log says why there is one group", func() bool {
		return strings.Contains(logged(), "failed to add the missing Raft groups") &&
			strings.Contains(logged(), "only root may add a group")
	})
	if len(n.firstGroupDriver.Machine().AdditionalGroups()) != 0 {
		t.Error("there is another group")
	}
}
