package mvcc

import (
	"math"
	"runtime/debug"
	"runtime/metrics"
	"sync"

	"metastore.io/metastore/server/store/mvcc/keyindex"
)

const (
	// maxRowCacheBytes limits the row cache of a store opened with Open.
	maxRowCacheBytes = 64 << 20
	// maxSharedStoreCacheBytes limits the row cache of a store opened with OpenShared.
	maxSharedStoreCacheBytes = 1 << 20
	// rowCacheChunkBytes is the size of the chunks in which rows are cached and evicted; the first chunks
	// are smaller. Rows larger than a quarter of this size are not cached.
	rowCacheChunkBytes = 64 << 10
	// The row cache shrinks while the process uses more than 1/memoryPressureDivisor of the Go memory limit.
	memoryPressureDivisor = 2
	// The row cache holds at most twice as many rows as the store has keys, plus rowCacheHeadroomRows. Any
	// further rows would mostly be old revisions of overwritten keys.
	rowCacheHeadroomRows = 1 << 10
	// maxChunksPerEviction limits how many chunks the row cache evicts at a time, because eviction blocks
	// readers.
	maxChunksPerEviction = 8
	// A read of at least minLongReadRows rows does not cache those of minLargeRowBytes or more. A list of pods
	// would otherwise copy every row, only to evict the rows that are read repeatedly.
	minLongReadRows  = 32
	minLargeRowBytes = 4 << 10
)

// rowCache is a FIFO cache of rows read from an on-disk engine. It needs no invalidation: the row of a
// revision never changes, and a row that a compaction has removed is never requested, because its revision is
// no longer in the index. It is safe for concurrent use.
type rowCache struct {
	mu        sync.RWMutex
	locations shardedRowTable
	// chunks holds the cached rows, oldest chunk first.
	chunks []rowCacheChunk
	// firstChunkNumber is the sequence number of chunks[0]. Chunks are numbered consecutively.
	firstChunkNumber uint32
	// expiredChunks counts the oldest chunks that were full before the last compaction but one, and agingChunks those
	// that were full before the last one.
	expiredChunks, agingChunks int
	// countStoreKeys returns the number of keys in the store.
	countStoreKeys func() int
	maxBytes       int
}

// rowRevision is the main and sub revision that identify a row in the row cache.
type rowRevision struct {
	mainRev int64
	subRev  uint32
}

type cachedRowLocation struct{ chunkNumber, startOffset, endOffset uint32 }

type rowCacheChunk struct {
	data         []byte
	rowRevisions []rowRevision
}

// cachedRow is a row to add to the cache.
type cachedRow struct {
	revision rowRevision
	row      []byte
}

func newRowCache(keys func() int) *rowCache {
	return &rowCache{countStoreKeys: keys, maxBytes: maxRowCacheBytes}
}

func toRowRevision(at keyindex.Revision) rowRevision { return rowRevision{at.Main, at.Sub} }

// get returns a cached row, or nil. A caller that retains the row must copy it, because the slice would keep
// the row's whole cache chunk in memory.
func (c *rowCache) get(id rowRevision) []byte {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.getLocked(id)
}

// getLocked is like get, but the caller must hold mu.
func (c *rowCache) getLocked(id rowRevision) []byte {
	p, ok := c.locations.get(id)
	if !ok {
		return nil
	}
	return c.chunks[p.chunkNumber-c.firstChunkNumber].data[p.startOffset:p.endOffset:p.endOffset]
}

// fillFromCache fills in each pendingKV whose row is in the cache, and leaves the others to be loaded from
// the engine.
func (c *rowCache) fillFromCache(part []pendingKV) error {
	size := 0
	c.mu.RLock()
	for i := range part {
		part[i].encodedRow = c.getLocked(toRowRevision(part[i].revision))
		size += len(part[i].encodedRow)
	}
	c.mu.RUnlock()
	if size == 0 || part[0].kv == nil {
		return nil
	}
	all := make([]byte, 0, size)
	for i := range part {
		if row := part[i].encodedRow; row != nil {
			all = append(all, row...)
			if err := part[i].setRow(lastNBytes(all, len(row))); err != nil {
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
		if _, known := c.locations.get(r.revision); known || len(r.row) > rowCacheChunkBytes/4 {
			continue
		}
		if n := len(c.chunks); n == 0 || cap(c.chunks[n-1].data)-len(c.chunks[n-1].data) < len(r.row) {
			c.evictOldestChunks()
			c.chunks = append(c.chunks, rowCacheChunk{data: make([]byte, 0, c.nextChunkBytes(len(r.row)))})
		}
		last := &c.chunks[len(c.chunks)-1]
		from := len(last.data)
		last.data = append(last.data, r.row...)
		last.rowRevisions = append(last.rowRevisions, r.revision)
		c.locations.put(r.revision, cachedRowLocation{c.firstChunkNumber + uint32(len(c.chunks)) - 1, uint32(from), uint32(len(last.data))})
	}
}

// recordCompaction expires the rows that were cached before the previous compaction, so that removed rows do not fill
// the cache. Reading the others again once per compaction costs less than finding out which ones were removed.
func (c *rowCache) recordCompaction() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.expiredChunks = c.agingChunks
	c.agingChunks = max(len(c.chunks)-1, 0)
	c.evictOldestChunks()
}

// nextChunkBytes returns the size for a new chunk that must hold a row of the given size. Chunks double in
// size, so that a few rows use little memory.
func (c *rowCache) nextChunkBytes(row int) int {
	last := 0
	if n := len(c.chunks); n > 0 {
		last = cap(c.chunks[n-1].data)
	}
	return min(max(2*last, 4*row), rowCacheChunkBytes)
}

// evictOldestChunks drops the oldest chunks before a new one is added.
func (c *rowCache) evictOldestChunks() {
	maxChunks := c.maxBytes/rowCacheChunkBytes - 1
	if underMemoryPressure() {
		maxChunks = len(c.chunks) / 2
	}
	maxRows := 2*c.countStoreKeys() + rowCacheHeadroomRows
	for n := 0; n < maxChunksPerEviction && len(c.chunks) > 0; n++ {
		withinLimits := len(c.chunks) <= maxChunks && c.locations.rowCount <= maxRows
		if withinLimits && c.expiredChunks == 0 {
			break
		}
		for _, id := range c.chunks[0].rowRevisions {
			c.locations.remove(id)
		}
		c.chunks[0] = rowCacheChunk{}
		c.chunks = c.chunks[1:]
		c.firstChunkNumber++
		c.expiredChunks = max(c.expiredChunks-1, 0)
		c.agingChunks = max(c.agingChunks-1, 0)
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
