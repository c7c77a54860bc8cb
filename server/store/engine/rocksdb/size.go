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
	// tableBytes and memoryBytes are the sizes of the SST files and of the memtables.
	tableBytes, memoryBytes int64
	// otherBytes is the size of everything except RevisionsSpace.
	otherBytes int64
	// compressionRatio is the size of the SST files divided by the size of the revisions in them. It is less
	// than 1 if the data compresses.
	compressionRatio float64
	// freeBytes is the free space of the volume, and reserveBytes is the part of it that rows must not use.
	freeBytes, reserveBytes int64
}

// toSize returns the engine size, given rowBytes of live revisions. RocksDB does not know that number,
// because it counts a deleted row until a compaction removes it.
func (m sizeStats) toSize(rowBytes int64) engine.Size {
	total := m.tableBytes + m.memoryBytes
	return engine.Size{
		TotalBytes: total,
		UsedBytes:  min(total, m.otherBytes+int64(float64(rowBytes)*m.compressionRatio)),
		// A written byte occupies space three times: in the WAL, in an SST file, and in another SST file
		// during compaction. The memtables have yet to be written.
		SpareBytes: max(m.freeBytes-m.memoryBytes-m.reserveBytes, 0) / 3,
	}
}

// sizeCache caches the last measured size and adds the bytes written since. Measuring takes a RocksDB lock,
// which is too slow to do on every request.
type sizeCache struct {
	measure func(last sizeStats) sizeStats
	now     func() time.Time
	// added counts the bytes applied since the last measurement.
	added atomic.Int64

	mu sync.Mutex
	// lastStats and measuredAt are the last measurement and its time. They are guarded by mu.
	last       sizeStats
	measuredAt time.Time
}

// sizeCacheTTL is how long a measurement is reused.
const sizeCacheTTL = time.Second

func (c *sizeCache) get() sizeStats {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now := c.now(); c.measuredAt.IsZero() || now.Sub(c.measuredAt) > sizeCacheTTL {
		c.added.Store(0)
		c.last, c.measuredAt = c.measure(c.last), now
	}
	m, added := c.last, c.added.Load()
	m.memoryBytes += added
	m.freeBytes -= added // the WAL has grown by the same amount
	return m
}

// expire forces the next get to measure again.
func (c *sizeCache) expire() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.measuredAt = time.Time{}
}

// Size returns the size of the SST files and memtables, measured at most a second ago.
func (e *rocksEngine) Size(rowBytes int64) engine.Size {
	if !e.gate.enter() {
		return engine.Size{}
	}
	defer e.gate.leave()
	return e.sizes.get().toSize(rowBytes)
}

func (e *rocksEngine) measure(last sizeStats) sizeStats {
	m := sizeStats{compressionRatio: last.compressionRatio, freeBytes: e.h.freeBytes(), reserveBytes: e.compactionSizes.Load().reserveBytes}
	for i, cf := range e.cfs {
		property := func(name string) int64 {
			n, _ := e.db.GetIntPropertyCF("rocksdb."+name, cf) // 0 if the property is unavailable
			return int64(n)
		}
		memory := property("cur-size-all-mem-tables")
		m.tableBytes += property("total-sst-files-size")
		m.memoryBytes += memory
		if i != 1+int(engine.Revisions) {
			m.otherBytes += property("estimate-live-data-size") + memory
		}
	}
	// compressionRatio reads the properties of all SST files, which is slow if there are thousands.
	if change := m.tableBytes - last.tableBytes; m.compressionRatio == 0 || max(change, -change) > last.tableBytes/10 {
		m.compressionRatio = e.h.compressionRatio(engine.Revisions)
	}
	return m
}
