package system

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"metastore.io/metastore/hack/test/fault"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/test/system/member"
)

const sendsTableFiles = `"table-files":true`

// startWithLaggingMember returns a RocksDB cluster with 4 MiB of table files, and its member that is stopped and
// needs a snapshot.
func startWithLaggingMember(t *testing.T, lagEngine string) (l *fault.Links, leader, follower, lag *member.Member) {
	t.Helper()
	if !slices.Contains(member.StorageEngines(), "rocksdb") {
		t.Skip("only RocksDB sends table files")
	}
	members := member.NewCluster(t, "rocksdb", 3, "--snapshot-count=20", "--snapshot-catchup-entries=10")
	for _, m := range members[:2] { // No compaction rewrites, or reads, the files before they are sent.
		m.Flags = append(slices.Clone(m.Flags), "--rocksdb-level0-file-num-compaction-trigger=20")
	}
	lag = members[2]
	lag.Engine = lagEngine
	l = connectByRelays(t, members)
	member.StartAll(members)
	lag.Terminate()
	c := member.Connect(t, members[:2]...)
	value := make([]byte, 32<<10)
	for i := range 128 {
		_, _ = rand.Read(value) // never fails
		member.Eventually(t, member.RequestTimeout, func() error {
			_, err := c.Put(member.ContextWithTimeout(t, member.RequestTimeout), fmt.Sprint("k", i), string(value))
			return err
		})
	}
	for _, m := range members[:2] { // A graceful shutdown flushes the engine and truncates the log.
		m.Terminate()
	}
	member.StartAll(members[:2])
	leader = member.Leader(t, members[:2])
	return l, leader, member.AllExcept(members[:2], leader)[0], lag
}

func awaitEngineFiles(t *testing.T, m *member.Member, pattern string, want func(files []string) bool) {
	t.Helper()
	member.Eventually(t, member.StartTimeout, func() error {
		files, err := filepath.Glob(filepath.Join(m.Dir, "engine", pattern))
		if err == nil && !want(files) {
			err = fmt.Errorf("%s matches %v", pattern, files)
		}
		return err
	})
}

// Neither member keeps anything of a transfer that the sender's or the receiver's crash interrupts.
func TestFaultsInterruptedFileSnapshot(t *testing.T) {
	t.Parallel()
	for _, victim := range []string{"sender", "receiver"} {
		t.Run(victim, func(t *testing.T) {
			t.Parallel()
			l, leader, follower, lag := startWithLaggingMember(t, "rocksdb")
			members := []*member.Member{leader, follower, lag}
			l.SetFault(len(members), fault.Link{Rate: 256 << 10}, fault.LinksTo(2))
			lag.Start()
			awaitEngineFiles(t, lag, "2/*.sst", func(files []string) bool { return len(files) > 0 })
			killed := lag
			if victim == "sender" {
				if killed = leader; !logged(sendsTableFiles, leader) {
					killed = follower // The leader has changed.
				}
			}
			killed.Kill()
			l.Heal()
			killed.Start()
			member.Eventually(t, member.StartTimeout, func() error { return linearizableRead(member.Connect(t, lag)) })
			member.RequireEqualKVHashes(t, members)
			if !logged(`"index-checkpoint":true`, lag) {
				t.Error("the member did not use the sender's index checkpoint")
			}
			for _, m := range members {
				awaitEngineFiles(t, m, "[0-9]*", func(files []string) bool {
					return len(files) == 1 || len(files) == 2 && files[1] == files[0]+".index"
				})
			}
		})
	}
}

// A leader with a damaged table file does not pass it on. It lets an intact member send the snapshot, and then stops.
func TestFaultsFileSnapshotFromDamagedLeader(t *testing.T) {
	t.Parallel()
	_, leader, follower, lag := startWithLaggingMember(t, "rocksdb")
	tables, err := filepath.Glob(filepath.Join(leader.Dir, "engine/1/*.sst"))
	if err != nil {
		t.Fatal(err)
	}
	damaged := 0
	for _, table := range tables {
		if info, err := os.Stat(table); err == nil && info.Size() > 100<<10 {
			flipBit(t, table, info.Size()/2)
			damaged++
		}
	}
	if damaged == 0 {
		t.Fatalf("none of %v holds the values", tables)
	}
	lag.Start()
	member.Eventually(t, member.StartTimeout, func() error { return linearizableRead(member.Connect(t, lag)) })
	member.RequireEqualKVHashes(t, []*member.Member{follower, lag})
	if !logged(sendsTableFiles, leader) {
		return // The leader lost its leadership before it sent anything.
	}
	if code := leader.WaitForExitCode(member.StartTimeout); code != exit.DataCorrupt {
		t.Errorf("the damaged leader exits with %d", code)
	}
	if !strings.Contains(lag.Output.String(), "is damaged") {
		t.Error("the receiver does not say why it refused the files")
	}
}

func TestMemoryMemberGetsRowsFromRocksDB(t *testing.T) {
	t.Parallel()
	_, leader, follower, lag := startWithLaggingMember(t, "memory")
	lag.Start()
	member.Eventually(t, member.StartTimeout, func() error {
		if !logged("snapshot installed", lag) {
			return errors.New("no snapshot is installed")
		}
		return nil
	})
	member.RequireEqualKVHashes(t, []*member.Member{leader, follower, lag})
	if logged(sendsTableFiles, leader, follower) {
		t.Error("table files were sent to the memory engine")
	}
}
