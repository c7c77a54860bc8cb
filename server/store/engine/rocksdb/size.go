//go:build rocksdb

package rocksdb

import (
	"sync"
	"sync/atomic"
	"time"

	"metastore.io/metastore/server/store/engine"
)

// sizeStats holds the size statistics that RocksDB reports.
type sizeStats struct {
	// sstFileBytes and memtableBytes are the sizes of the SST files and of the memtables.
	sstFileBytes, memtableBytes int64
	// nonRevisionColumnFamilyBytes is the size of the data in all column families except engine.RevisionsSpace.
	nonRevisionColumnFamilyBytes int64
	// revisionMemtableBytes is the part of memtableBytes that belongs to engine.RevisionsSpace.
	revisionMemtableBytes int64
	// compression describes the SST files of engine.RevisionsSpace as of RocksDB's version compressionVersion of
	// that column family. compressionAge counts the measurements that have reused it.
	compression                        compressionEstimate
	compressionVersion, compressionAge int64
	// volumeFreeBytes is the free space of the volume. reservedFreeBytes is how much of that space must stay
	// free for the Raft WAL and concurrent writes.
	volumeFreeBytes, reservedFreeBytes int64
}

// toSpaceUsage converts the statistics to an engine.SpaceUsage. rowBytes is the total size of the live key
// revisions, which the caller supplies because RocksDB counts a deleted row until a compaction removes it.
func (m sizeStats) toSpaceUsage(rowBytes int64) engine.SpaceUsage {
	total := m.sstFileBytes + m.memtableBytes
	uncompressed := min(rowBytes, m.revisionMemtableBytes)
	used := m.nonRevisionColumnFamilyBytes + uncompressed + m.compression.storedBytes(rowBytes-uncompressed)
	used = min(total, used)
	// At best, all that compression has saved is due to the live rows, and at worst, none of it.
	highest := m.nonRevisionColumnFamilyBytes + rowBytes
	lowest := m.nonRevisionColumnFamilyBytes + max(rowBytes-m.compression.savedBytes(), 0)
	return engine.SpaceUsage{
		TotalBytes:       total,
		UsedBytes:        used,
		OverstatedBytes:  max(used-lowest, 0),
		UnderstatedBytes: max(min(total, highest)-used, 0),
		// Unused space is exempt from the quota up to a third of the available disk space, because each byte
		// is stored up to three times: in the Raft WAL, in an SST file, and in a compaction's output.
		// Memtables reduce the available space, because they have yet to be flushed.
		QuotaExemptUnusedBytes: max(m.volumeFreeBytes-m.memtableBytes-m.reservedFreeBytes, 0) / 3,
	}
}

// sizeCache estimates the engine's size as the last measured size plus the bytes written since. Measuring
// takes a RocksDB lock, which is too slow to do on every request.
type sizeCache struct {
	measureStats func(last sizeStats) sizeStats
	now          func() time.Time
	// bytesSinceMeasurement is the total size of the batches applied since the engine's size was last
	// measured.
	bytesSinceMeasurement atomic.Int64

	mu sync.Mutex
	// lastStats is the most recent size measurement, taken at measuredAt. Both are guarded by mu.
	lastStats  sizeStats
	measuredAt time.Time
}

const (
	// sizeCacheTTL is how long a measurement of the engine's size is reused.
	sizeCacheTTL = time.Second
	// A measurement also expires once this share of the size was written, because flushes may have compressed that.
	sizeCacheGrowthDivisor  = 64
	minSizeCacheGrowthBytes = 256 << 10
)

func (c *sizeCache) get() sizeStats {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.now()
	isOld := c.measuredAt.IsZero() || now.Sub(c.measuredAt) > sizeCacheTTL
	hasGrown := c.bytesSinceMeasurement.Load() > max(c.lastStats.sstFileBytes/sizeCacheGrowthDivisor, minSizeCacheGrowthBytes)
	if isOld || hasGrown {
		c.bytesSinceMeasurement.Store(0)
		c.lastStats = c.measureStats(c.lastStats)
		c.measuredAt = now
	}
	m := c.lastStats
	added := c.bytesSinceMeasurement.Load()
	m.memtableBytes += added
	m.revisionMemtableBytes += added
	m.volumeFreeBytes -= added // each write also consumed disk space in the Raft WAL
	return m
}

// invalidate discards the cached size, so that the next call to get measures it again.
func (c *sizeCache) invalidate() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastStats = sizeStats{}
	c.measuredAt = time.Time{}
}

// Size returns the size of the SST files and memtables, measured at most a second ago.
func (e *rocksEngine) Size(rowBytes int64) engine.SpaceUsage {
	if !e.callGate.tryEnter() {
		return engine.SpaceUsage{}
	}
	defer e.callGate.leave()
	return e.sizeCache.get().toSpaceUsage(rowBytes)
}

// maxTablesPerMeasurement limits how many SST files' properties are read per measurement, on average. Reading those
// of thousands of files is slow, and a few more files hardly change the result.
const maxTablesPerMeasurement = 100

func (e *rocksEngine) measureSizeStats(last sizeStats) sizeStats {
	m := sizeStats{
		volumeFreeBytes: e.native.volumeFreeBytes(), reservedFreeBytes: e.compactionLimits.Load().reservedFreeBytes,
		compression: last.compression, compressionVersion: last.compressionVersion, compressionAge: last.compressionAge + 1,
	}
	for i, cf := range e.columnFamilies {
		property := func(name string) int64 {
			n, _ := e.db.GetIntPropertyCF("rocksdb."+name, cf) // 0 if the property is unavailable
			return int64(n)
		}
		memory := property("cur-size-all-mem-tables")
		m.sstFileBytes += property("total-sst-files-size")
		m.memtableBytes += memory
		if i != 1+int(engine.RevisionsSpace) {
			m.nonRevisionColumnFamilyBytes += property("estimate-live-data-size") + memory
			continue
		}
		m.revisionMemtableBytes = memory
		version := property("current-super-version-number") // changes with the set of files
		if version != m.compressionVersion && m.compressionAge*maxTablesPerMeasurement >= int64(len(m.compression)) {
			tables, maxIndexBytes := e.native.tableSizes(engine.RevisionsSpace)
			e.maxIndexBytes.Store(maxIndexBytes)
			m.compression = newCompressionEstimate(tables)
			m.compressionVersion = version
			m.compressionAge = 0
		}
	}
	return m
}
