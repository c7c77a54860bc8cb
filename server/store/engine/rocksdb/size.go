//go:build rocksdb

package rocksdb

import (
	"sync"
	"sync/atomic"
	"time"

	"metastore.io/metastore/server/store/engine"
)

// measured are RocksDB's figures about its size.
type measured struct {
	// tableBytes and memoryBytes are the sizes of the table files and of the memtables.
	tableBytes, memoryBytes int64
	// otherBytes is the size of everything but revisions.
	otherBytes int64
	// packing is the ratio of the size of the table files to the size of the revisions in
	// them. Compression makes it less than 1.
	packing float64
	// roomBytes is the free space of the volume, reserveBytes the part that is not for
	// rows.
	roomBytes, reserveBytes int64
}

// holding returns the size if rowBytes of revisions are in use. RocksDB cannot tell that,
// since it counts a deleted row until a compaction removes it.
func (m measured) holding(rowBytes int64) engine.Size {
	total := m.tableBytes + m.memoryBytes
	return engine.Size{
		TotalBytes: total,
		UsedBytes:  min(total, m.otherBytes+int64(float64(rowBytes)*m.packing)),
		// A written byte takes room three times: in the raft log, in a table file, and in
		// another one when that is compacted. The memtables are still to be written.
		SpareBytes: max(m.roomBytes-m.memoryBytes-m.reserveBytes, 0) / 3,
	}
}

// sizeCache keeps the last measured size and adds what was written since. Measuring takes
// a lock of RocksDB, which is too slow for every request.
type sizeCache struct {
	measure func(last measured) measured
	now     func() time.Time
	// added counts the bytes applied since the last measurement.
	added atomic.Int64

	mu sync.Mutex
	// last and at are the last measurement and its time. Guarded by mu.
	last measured
	at   time.Time
}

// sizeAge is how long a measurement is used.
const sizeAge = time.Second

func (c *sizeCache) get() measured {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now := c.now(); c.at.IsZero() || now.Sub(c.at) > sizeAge {
		c.added.Store(0)
		c.last, c.at = c.measure(c.last), now
	}
	m, added := c.last, c.added.Load()
	m.memoryBytes += added
	m.roomBytes -= added // the raft log has taken as much
	return m
}

// expire makes the next get measure.
func (c *sizeCache) expire() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.at = time.Time{}
}

// Size returns the size of table files and memtables, from at most a second ago.
func (e *rocks) Size(rowBytes int64) engine.Size {
	if !e.gate.enter() {
		return engine.Size{}
	}
	defer e.gate.leave()
	return e.sizes.get().holding(rowBytes)
}

func (e *rocks) measure(last measured) measured {
	m := measured{packing: last.packing, roomBytes: e.h.room(), reserveBytes: e.pieces.Load().reserveBytes}
	for i, cf := range e.cfs {
		property := func(name string) int64 {
			n, _ := e.db.GetIntPropertyCF("rocksdb."+name, cf) // 0 where there is none
			return int64(n)
		}
		memory := property("cur-size-all-mem-tables")
		m.tableBytes += property("total-sst-files-size")
		m.memoryBytes += memory
		if i != 1+int(engine.Revisions) {
			m.otherBytes += property("estimate-live-data-size") + memory
		}
	}
	// packing reads properties of all table files, which takes a while if there are
	// thousands.
	if change := m.tableBytes - last.tableBytes; m.packing == 0 || max(change, -change) > last.tableBytes/10 {
		m.packing = e.h.packing(engine.Revisions)
	}
	return m
}
