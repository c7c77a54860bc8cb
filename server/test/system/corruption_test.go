package system

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/engine/memory"
	"metastore.io/metastore/server/store/engine/rocksdb"
	"metastore.io/metastore/server/sys/disk"
	"metastore.io/metastore/server/test/system/member"
)

// corruptValue changes a key's value directly in the engine of a stopped member, so that no checksum detects
// it.
func corruptValue(t *testing.T, m *member.Member, key string) {
	t.Helper()
	var opener engine.Opener = memory.Opener{}
	if m.Engine == config.EngineRocksDB {
		opener = rocksdb.Opener{Logger: slog.New(slog.DiscardHandler)}
	}
	_, e, err := raftgroup.OpenEngines(disk.OS(), filepath.Join(m.Dir, "engine"), opener)
	if err != nil {
		t.Fatal(err)
	}
	b := engine.NewBatch()
	err = e.Scan(engine.RevisionsSpace, nil, nil, func(rowKey, row []byte) (bool, error) {
		var kv mvccpb.KeyValue
		if err := proto.Unmarshal(row, &kv); err != nil {
			return false, err
		}
		if string(kv.Key) == key {
			kv.Value = append([]byte("not "), kv.Value...)
			changed, err := proto.Marshal(&kv)
			if err != nil {
				return false, err
			}
			b.Put(engine.RevisionsSpace, append([]byte(nil), rowKey...), changed)
		}
		return true, nil
	})
	if err == nil && b.Len() == 0 {
		err = fmt.Errorf("%s is not in the engine of %s: was it flushed?", key, m.Name)
	}
	if err := errors.Join(err, e.Apply(b), e.Flush(), e.Close()); err != nil {
		t.Fatal(err)
	}
}

// A member whose data was changed while it was down is detected by the initial, periodic or compaction hash
// check. The CORRUPT alarm names the member, and writes are rejected.
func TestCorruptAlarmNamesMember(t *testing.T) {
	t.Parallel()
	flush := []string{"--snapshot-count=5", "--snapshot-catchup-entries=5"}
	checks := map[string][]string{
		"periodic":   {"--corrupt-check-time=300ms"},
		"compaction": {"--feature-gates=CompactHashCheck=true", "--compact-hash-check-time=300ms"},
	}
	for name, flags := range checks {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			member.RunForEachEngine(t, func(t *testing.T, engine string) {
				members := member.StartCluster(t, engine, 3, append(flush, flags...)...)
				odd := members[2]
				c := member.Connect(t, members[:2]...)
				ctx := member.ContextWithTimeout(t, time.Minute)
				for i := range 60 {
					key := fmt.Sprintf("key/%d", i%20)
					if i == 0 {
						key = "victim"
					}
					if _, err := c.Put(ctx, key, fmt.Sprint(i)); err != nil {
						t.Fatal(err)
					}
				}
				odd.WaitServing()
				id := member.ID(t, odd)
				odd.Terminate()
				corruptValue(t, odd, "victim")
				if name == "periodic" {
					checkInitialCorruptCheckFails(t, odd)
					if err := os.Remove(filepath.Join(odd.Dir, "log", "CORRUPT")); err != nil {
						t.Fatal(err)
					}
				}
				odd.Start()
				odd.WaitServing()
				if name == "compaction" {
					if _, err := c.Compact(ctx, 40); err != nil {
						t.Fatal(err)
					}
				}
				checkCorruptAlarm(t, c, id)
			})
		})
	}
}

// checkInitialCorruptCheckFails checks that the member exits before it serves requests.
func checkInitialCorruptCheckFails(t *testing.T, m *member.Member) {
	t.Helper()
	m.StartWithArgs(append(m.Args(), "--feature-gates=InitialCorruptCheck=true"))
	if code := m.WaitForExitCode(30 * time.Second); code != exit.DataCorrupt {
		t.Errorf("the exit code is %d, want %d", code, exit.DataCorrupt)
	}
	if out := m.Output.String(); !strings.Contains(out,
		"those members are a majority, so this member must not serve requests: replace it") ||
		strings.Count(out, "ready to serve client requests") != 1 {
		t.Errorf("it said:\n%s", member.LastLines(out, 10))
	}
}

// checkCorruptAlarm checks that the only alarm is CORRUPT for the given member, and that writes are rejected.
func checkCorruptAlarm(t *testing.T, c *clientv3.Client, id uint64) {
	t.Helper()
	member.Eventually(t, 20*time.Second, func() error {
		alarms, err := c.AlarmList(member.ContextWithTimeout(t, 5*time.Second))
		if err != nil {
			return err
		}
		if len(alarms.Alarms) != 1 {
			return fmt.Errorf("alarms: %v", alarms.Alarms)
		}
		if a := alarms.Alarms[0]; a.Alarm != etcdserverpb.AlarmType_CORRUPT || a.MemberID != id {
			t.Fatalf("the alarm is %v, want CORRUPT of member %d", a, id)
		}
		return nil
	})
	if _, err := c.Put(member.ContextWithTimeout(t, 10*time.Second), "x", "y"); !errors.Is(err, rpctypes.ErrCorrupt) {
		t.Errorf("a put gives %v, want %v", err, rpctypes.ErrCorrupt)
	}
	if _, err := c.Get(member.ContextWithTimeout(t, 10*time.Second), "victim"); err != nil {
		t.Errorf("a read gives %v", err)
	}
}
