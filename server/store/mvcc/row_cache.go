package mvcc

import (
	"math"
	"runtime/debug"
	"runtime/metrics"
	"sync"

	"metastore.io/metastore/server/store/mvcc/keyindex"
)

const (
	// rowCacheBytes limits the row cache of a store, and sharedCacheBytes that of a shared store. Rows are
	// evicted in chunks of rowChunkBytes; the first chunks are smaller. Rows larger than a quarter of
	// rowChunkBytes are not cached.
	rowCacheBytes    = 64 << 20
	sharedCacheBytes = 1 << 20
	rowChunkBytes    = 64 << 10
	// The cache shrinks while the process uses more than 1/memoryPressureDivisor of the Go memory limit.
	memoryPressureDivisor = 2
	// The cache holds at most twice as many rows as the store has keys, plus extraRows. Most rows beyond that
	// have been overwritten.
	extraRows = 1 << 10
	// maxEvictedChunks limits the chunks evicted for one new chunk, because eviction blocks readers.
	maxEvictedChunks = 8
)

// rowCache is a FIFO cache of rows read from an on-disk engine. It needs no invalidation: the row of a
// revision never changes, and a row that a compaction has removed is never requested, because its revision is
// no longer in the index. It is safe for concurrent use.
type rowCache struct {
	mu        sync.RWMutex
	locations shardedRowTable
	// chunks holds the rows, oldest chunk first. Chunks are numbered consecutively, and firstChunkNumber is
	// the number of chunks[0].
	chunks []rowChunk
	first  uint32
	// keys returns the number of keys in the store.
	keys     func() int
	maxBytes int
}

// rowID is the revision of a row.
type rowID struct {
	main int64
	sub  uint32
}

type rowLocation struct{ chunk, from, to uint32 }

type rowChunk struct {
	data []byte
	rows []rowID
}

// cachedRow is a row to add to the cache.
type cachedRow struct {
	id  rowID
	row []byte
}

func newRowCache(keys func() int) *rowCache {
	return &rowCache{keys: keys, maxBytes: rowCacheBytes}
}

func toRowID(at keyindex.Revision) rowID { return rowID{at.Main, at.Sub} }

// get returns a cached row, or nil. The row pins its whole chunk, so the caller must copy it to retain it.
func (c *rowCache) get(id rowID) []byte {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.find(id)
}

// find is like get, but the caller must hold mu.
func (c *rowCache) find(id rowID) []byte {
	p, ok := c.locations.get(id)
	if !ok {
		return nil
	}
	return c.chunks[p.chunk-c.first].data[p.from:p.to:p.to]
}

// fill sets the rows of those pairs that are cached.
func (c *rowCache) fill(part []pendingPair) error {
	size := 0
	c.mu.RLock()
	for i := range part {
		part[i].row = c.find(toRowID(part[i].at))
		size += len(part[i].row)
	}
	c.mu.RUnlock()
	if size == 0 || part[0].kv == nil {
		return nil
	}
	all := make([]byte, 0, size)
	for i := range part {
		if row := part[i].row; row != nil {
			all = append(all, row...)
			if err := part[i].setRow(tail(all, len(row))); err != nil {
				return err
			}
		}
	}
	return nil
}

// add copies rows to the cache.
func (c *rowCache) add(rows []cachedRow) {
	if len(rows) == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range rows {
		if _, known := c.locations.get(r.id); known || len(r.row) > rowChunkBytes/4 {
			continue
		}
		if n := len(c.chunks); n == 0 || cap(c.chunks[n-1].data)-len(c.chunks[n-1].data) < len(r.row) {
			c.evict()
			c.chunks = append(c.chunks, rowChunk{data: make([]byte, 0, c.nextChunkBytes(len(r.row)))})
		}
		last := &c.chunks[len(c.chunks)-1]
		from := len(last.data)
		last.data, last.rows = append(last.data, r.row...), append(last.rows, r.id)
		c.locations.put(r.id, rowLocation{c.first + uint32(len(c.chunks)) - 1, uint32(from), uint32(len(last.data))})
	}
}

// nextChunkBytes returns the size for a new chunk that must hold a row of the given size. Chunks double in
// size, so that a few rows use little memory.
func (c *rowCache) nextChunkBytes(row int) int {
	last := 0
	if n := len(c.chunks); n > 0 {
		last = cap(c.chunks[n-1].data)
	}
	return min(max(2*last, 4*row), rowChunkBytes)
}

// evict drops the oldest chunks before a new one is added.
func (c *rowCache) evict() {
	maxChunks := c.maxBytes/rowChunkBytes - 1
	if underMemoryPressure() {
		maxChunks = len(c.chunks) / 2
	}
	maxRows := 2*c.keys() + extraRows
	for n := 0; n < maxEvictedChunks && len(c.chunks) > 0 && (len(c.chunks) > maxChunks || c.locations.count > maxRows); n++ {
		for _, id := range c.chunks[0].rows {
			c.locations.remove(id)
		}
		c.chunks[0] = rowChunk{}
		c.chunks = c.chunks[1:]
		c.first++
	}
}

// underMemoryPressure reports whether the process uses more than 1/memoryPressureDivisor of the Go memory
// limit.
func underMemoryPressure() bool {
	limit := debug.SetMemoryLimit(-1)
	if limit == math.MaxInt64 {
		return false
	}
	samples := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(samples)
	return samples[0].Value.Uint64()-samples[1].Value.Uint64() > uint64(limit/memoryPressureDivisor)
}
