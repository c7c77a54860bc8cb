//go:build rocksdb

package rocksdb

// #include "shim.h"
import "C"

import (
	"math/bits"
	"sync/atomic"

	"github.com/linxGnu/grocksdb"
)

const (
	// minCacheShardBytes is the minimum size of a block cache shard. Half of a shard is reserved for indexes
	// and filters, and those of one SST file take up to about 1 MiB. With RocksDB's minimum of 512 KiB, they
	// would evict each other, and be read again for every lookup.
	minCacheShardBytes = 16 << 20
	// maxCacheShardBits is RocksDB's own limit on the default number of shards, as a power of two.
	maxCacheShardBits = 6

	// A shard shrinks no further than to minAdaptedShardBytes, or indexesPerShard times the largest index and filter.
	indexesPerShard      = 3
	minAdaptedShardBytes = 512 << 10
	// A cache is busy for busyCacheIntervals after an interval in which busyCacheReadBytes were read. Each row counts as
	// at least a block, which is what a miss decompresses. Below that rate, misses cost less than 1% of a CPU.
	busyCacheReadBytes = 4 << 20
	busyCacheIntervals = 10
	// A busy cache may have busyCacheFactor times the size of the rows, because blocks also hold deleted ones. Otherwise
	// it has 1/quietCacheDivisor of their size.
	busyCacheFactor   = 2
	quietCacheDivisor = 8
)

// blockCache is the RocksDB block cache that the engines of a member share. SharedBudget.mu guards the fields that are
// not atomic.
type blockCache struct {
	*grocksdb.Cache
	shardCount, maxBytes int64
	// readBytes is what was read since the last call to adapt.
	readBytes      atomic.Int64
	quietIntervals int
}

func newBlockCache(sizeBytes int64) *blockCache {
	o := grocksdb.NewLRUCacheOptions()
	defer o.Destroy()
	o.SetCapacity(uint(sizeBytes))
	shardBits := min(bits.Len64(uint64(sizeBytes/minCacheShardBytes/2)), maxCacheShardBits)
	o.SetNumShardBits(shardBits)
	return &blockCache{
		Cache:      grocksdb.NewLRUCacheWithOptions(o),
		shardCount: 1 << shardBits,
		maxBytes:   sizeBytes,
	}
}

// AdaptBlockCache lowers the capacity of the block cache to what rows of this total size need. RocksDB keeps the blocks
// of deleted files until the cache is full, so any store would otherwise fill it in time. Call it once a second.
func (b *SharedBudget) AdaptBlockCache(rowBytes int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	var maxIndexBytes int64
	for e := range b.openerByEngine {
		maxIndexBytes = max(maxIndexBytes, e.maxIndexBytes.Load())
	}
	if b.engineCount > 0 {
		b.blockCache.adapt(rowBytes, maxIndexBytes)
	}
}

func (c *blockCache) recordRead(rows [][]byte) {
	total := 0
	for _, row := range rows {
		total += max(len(row), sstBlockBytes)
	}
	c.readBytes.Add(int64(total))
}

func (c *blockCache) adapt(rowBytes, maxIndexBytes int64) {
	c.quietIntervals++
	if c.readBytes.Swap(0) >= busyCacheReadBytes {
		c.quietIntervals = 0
	}
	isBusy := c.quietIntervals < busyCacheIntervals
	wanted := rowBytes / quietCacheDivisor
	if isBusy {
		wanted = rowBytes * busyCacheFactor
	}
	minBytes := c.shardCount * max(minAdaptedShardBytes, indexesPerShard*maxIndexBytes)
	c.SetCapacity(uint64(min(max(wanted, minBytes), c.maxBytes)))
	// glibc keeps the memory of evicted blocks, flushed memtables and finished compactions.
	if !isBusy && c.quietIntervals%busyCacheIntervals == 0 {
		C.ms_release_free_memory()
	}
}
