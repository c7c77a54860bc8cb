package config

import (
	"math"
	"strings"
	"testing"
	"time"

	"metastore.io/metastore/server/store/engine/rocksdb"
)

func TestNativeBytes(t *testing.T) {
	c := Default()
	c.RocksDBOptions = rocksdb.DefaultOptions()
	c.StorageEngine = EngineRocksDB
	if got := c.RocksDBMemoryBytes(); got != 176<<20 {
		t.Errorf("RocksDB takes %d, want 176 MiB", got)
	}
	c.StorageEngine = EngineMemory
	if got := c.RocksDBMemoryBytes(); got != 0 {
		t.Errorf("the memory engine takes %d outside the heap", got)
	}
}

func TestMinLeaseSeconds(t *testing.T) {
	for _, want := range []struct {
		heartbeat, election uint
		seconds             int64
	}{{100, 1000, 2}, {10, 100, 1}, {100, 500, 1}, {100, 700, 1}, {300, 1000, 2}, {500, 5000, 8}, {1, 50000, 75}} {
		c := Config{HeartbeatIntervalMillis: want.heartbeat, ElectionTimeoutMillis: want.election}
		if got := c.MinLeaseTTLSeconds(); got != want.seconds {
			t.Errorf("election in %d ms, heartbeat of %d ms: got %d s, want %d s", want.election, want.heartbeat, got, want.seconds)
		}
	}
}

func TestKeyspaceDomains(t *testing.T) {
	for text, want := range map[string]string{
		"": "", "x.svc": "x.svc", "x.svc, x.svc.cluster.local": "x.svc|x.svc.cluster.local",
		// An empty element may come from an unset environment variable. If it were accepted, clients of the
		// intended domain would be routed to the default keyspace.
		",": "refused", "x.svc,": "refused", ".": "refused", "*.x.svc": "refused", "x.svc;y.svc": "refused",
	} {
		c := Default()
		c.KeyspaceDomain = text
		got := strings.Join(c.KeyspaceDomains(), "|")
		if err := c.validateMember(); err != nil {
			got = "refused"
		}
		if got != want {
			t.Errorf("%q: %s, want %s", text, got, want)
		}
	}
}

func TestCompactionOfKeyspaces(t *testing.T) {
	off, hour := CompactionPolicy{}, CompactionPolicy{RetentionPeriod: time.Hour}
	for _, tc := range []struct {
		members CompactionPolicy
		seconds int64
		want    CompactionPolicy
	}{
		{off, 0, CompactionPolicy{RetentionPeriod: DefaultHistoryRetention}}, {hour, 0, hour},
		{hour, 60, CompactionPolicy{RetentionPeriod: time.Minute}},
		{hour, -1, off}, {off, -1, off}, {CompactionPolicy{RetainedRevisions: 9}, 0, CompactionPolicy{RetainedRevisions: 9}},
	} {
		if got := tc.members.ForKeyspace(tc.seconds); got != tc.want {
			t.Errorf("members %+v, keyspace %d: %+v, want %+v", tc.members, tc.seconds, got, tc.want)
		}
	}
	if c := off.ForKeyspace(math.MaxInt64); c.RetentionPeriod <= 0 {
		t.Errorf("a very long history is kept for %s", c.RetentionPeriod)
	}
}
