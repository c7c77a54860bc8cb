package sizing

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/raft/driver"
)

const mib, gib = 1 << 20, 1 << 30

// For any volume size, the data up to the quota (twice with the memory engine) and the WAL at its largest fit
// on the volume together.
func TestPartsFitTheVolume(t *testing.T) {
	for _, size := range []volumeSize{200 * mib, 256 * mib, 512 * mib, gib, 5 * gib, 8 * gib, 20 * gib, 1 << 40} {
		limits := size.raftLogLimits(1)
		log := limits.MaxUnflushedBytes + limits.MaxCatchUpBytes + 4*size.walSegmentBytes()
		if log > int64(size)/4 {
			t.Errorf("volume of %d MiB: the log takes %d", size/mib, log/mib)
		}
		each := size.raftLogLimits(3)
		if 3*(each.MaxUnflushedBytes+each.MaxCatchUpBytes)+4*size.walSegmentBytes() > log {
			t.Errorf("volume of %d MiB: the log of three groups takes more than %d", size/mib, log/mib)
		}
		quota, dump := size.maxQuotaBytes(config.EngineRocksDB), size.maxQuotaBytes(config.EngineMemory)
		added := 4 * size.walSegmentBytes()
		for groups := 1; groups <= 3; groups++ {
			l := size.raftLogLimits(groups)
			added += l.MaxUnflushedBytes + l.MaxCatchUpBytes
		}
		if size < 4*gib && quota+added > int64(size) {
			t.Errorf("volume of %d MiB: a quota of %d beside a log of %d while groups are added", size/mib, quota/mib, added/mib)
		}
		if quota >= int64(size) || size < 4*gib && quota+log > int64(size) || quota < int64(size)/2 {
			t.Errorf("volume of %d MiB: a quota of %d beside a log of %d", size/mib, quota/mib, log/mib)
		}
		if size < 4*gib && 2*dump+log > int64(size) || dump < int64(size)/3 {
			t.Errorf("volume of %d MiB: two dumps of %d beside a log of %d", size/mib, dump/mib, log/mib)
		}
	}
	if v := volumeSize(0); v.walSegmentBytes() != 0 || v.raftLogLimits(1) != (driver.LogLimits{}) || v.capBudgetByVolumeSize(7, 2) != 7 {
		t.Error("an unknown volume bounds something")
	}
}

// While the WAL retains entries for members that are catching up after a snapshot, a volume filled to its
// quota still has space for the unflushed entries, and for writing them twice.
func TestWALLeavesFreeSpace(t *testing.T) {
	for _, size := range []volumeSize{200 * mib, 256 * mib, gib, 5 * gib} {
		unflushed := size.raftLogLimits(1).MaxUnflushedBytes / 2
		if reserve := size.reservedFreeBytes(config.EngineRocksDB, int64(size)); reserve < 3*unflushed {
			t.Errorf("volume of %d MiB: the log leaves %d", size/mib, reserve/mib)
		}
		dump := size.maxQuotaBytes(config.EngineMemory)
		if reserve := size.reservedFreeBytes(config.EngineMemory, -1); reserve < dump+2*unflushed {
			t.Errorf("volume of %d MiB: the log leaves %d, and the next dump may have %d", size/mib, reserve/mib, dump/mib)
		}
	}
	b := New(&config.Config{DataDir: t.TempDir(), StorageEngine: config.EngineRocksDB, QuotaBackendBytes: -1})
	if room := b.WALHeadroomBytes(maxRetainedWALBytes + 1); room >= 0 {
		t.Errorf("a log that is too long for a start may take %d bytes more", room)
	}
}

func TestQuotaIsLoweredToTheVolume(t *testing.T) {
	for _, c := range []struct {
		volume      volumeSize
		engine      string
		quota, want int64
	}{
		{0, config.EngineRocksDB, 0, 0},
		{100 * gib, config.EngineRocksDB, 0, 0},
		{100 * gib, config.EngineRocksDB, 90 * gib, 90 * gib},
		{100 * gib, config.EngineRocksDB, 100 * gib, 98 * gib},
		{256 * mib, config.EngineRocksDB, 128 * mib, 128 * mib},
		{256 * mib, config.EngineRocksDB, 256 * mib, 160 * mib},
		{256 * mib, config.EngineRocksDB, 0, 160 * mib},
		{256 * mib, config.EngineMemory, 0, 96 * mib},
		{256 * mib, config.EngineRocksDB, -1, -1},
	} {
		var out bytes.Buffer
		conf := config.Config{StorageEngine: c.engine, QuotaBackendBytes: c.quota, Logger: slog.New(slog.NewTextHandler(&out, nil))}
		b := ResourceBudgets{cfg: &conf, volumeSize: c.volume}
		b.LowerQuotaToFitVolume()
		if conf.QuotaBackendBytes != c.want || strings.Contains(out.String(), "level=WARN") != (c.want != c.quota) {
			t.Errorf("%s, volume %d MiB, quota %d: got %d, want %d; log %q", c.engine, c.volume/mib, c.quota,
				conf.QuotaBackendBytes, c.want, out.String())
		}
	}
}
