//go:build rocksdb

package rocksdb

import (
	"errors"
	"fmt"
	"sync"

	"github.com/linxGnu/grocksdb"
)

// SharedBudget divides resources among the engines of a member: the block cache, memtable memory, and disk space
// for compactions. Together, the engines use no more than a single engine would. All of them must have the
// same Options and VolumeBytes.
//
// Each engine gets an equal share of memtable memory. RocksDB's WriteBufferManager would give more to busy
// engines, but it flushes only the engine that is being written to. If idle engines held most of the memory,
// a busy engine would be flushed every few rows.
type SharedBudget struct {
	mu sync.Mutex
	// shareCount is the number of equal shares into which the budget is divided. Each engine gets one share.
	shareCount int
	// blockCache is the RocksDB block cache that all engines share. It exists only while engineCount is
	// positive.
	blockCache *blockCache
	// engineCount is the number of engines that are open or being opened.
	engineCount int
	// openerByEngine maps each open engine to its Opener, from which the engine's options are recomputed when
	// shareCount changes.
	openerByEngine map[*rocksEngine]Opener
}

// NewSharedBudget returns a budget with a single share, which gives one engine all resources. Call
// SetShareCount to divide it.
func NewSharedBudget() *SharedBudget {
	return &SharedBudget{shareCount: 1, openerByEngine: map[*rocksEngine]Opener{}}
}

// minWriteBufferBytes is the smallest memtable size that an engine gets, however small its share of the
// budget. It matches the minimum that Options.Validate allows.
const minWriteBufferBytes = 64 << 10

// SetShareCount splits the budget into the given number of equal shares, one per engine. Open engines resize
// their memtables immediately.
func (b *SharedBudget) SetShareCount(parts int) error {
	if b == nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.shareCount == parts {
		return nil
	}
	b.shareCount = parts
	var errs []error
	for e, o := range b.openerByEngine {
		errs = append(errs, e.updateResourceLimits(o.perEngineOptions(parts)))
	}
	return errors.Join(errs...)
}

// perEngineOptions returns the options and compaction limits of one engine when the SharedBudget is divided
// equally among the given number of engines.
func (o Opener) perEngineOptions(engineCount int) (Options, compactionLimits) {
	o.Options.WriteBufferBytes = max(o.Options.WriteBufferBytes/int64(engineCount), minWriteBufferBytes)
	return o.Options, compactionLimitsForVolume(o.VolumeBytes / int64(engineCount))
}

// acquireBlockCache returns the budget's current share count and the shared block cache, for an engine that
// is about to be opened. The caller must then call registerEngine, or releaseEngine if opening fails.
func (b *SharedBudget) acquireBlockCache(o Options) (parts int, cache *grocksdb.Cache) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.engineCount++; b.engineCount == 1 {
		b.blockCache = newBlockCache(o.BlockCacheBytes)
	}
	return b.shareCount, b.blockCache.Cache
}

// registerEngine adds a newly opened engine to the budget. parts is the share count for which the engine was
// configured; if the count has changed since, the engine is reconfigured.
func (b *SharedBudget) registerEngine(e *rocksEngine, o Opener, parts int) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	e.budget = b
	b.openerByEngine[e] = o
	if parts == b.shareCount {
		return nil
	}
	// The share count changed while the engine was being opened, so update the engine's limits.
	return e.updateResourceLimits(o.perEngineOptions(b.shareCount))
}

// releaseEngine records that an engine was closed. e is nil if the engine failed to open.
func (b *SharedBudget) releaseEngine(e *rocksEngine) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.openerByEngine, e)
	if b.engineCount--; b.engineCount == 0 {
		b.blockCache.Destroy()
	}
}

// updateResourceLimits changes the memtable size and compaction limits of an open engine, after its share of
// the SharedBudget has changed.
func (e *rocksEngine) updateResourceLimits(o Options, p compactionLimits) error {
	if !e.callGate.tryEnter() {
		return nil // the engine is closed
	}
	defer e.callGate.leave()
	e.compactionLimits.Store(&p)
	var names, values []string
	for name, value := range p.dynamicOptions(o) {
		names = append(names, name)
		values = append(values, fmt.Sprint(value))
	}
	for _, cf := range e.columnFamilies { // corrupt_compaction.cc reads the options of the empty default column family
		if err := e.db.SetOptionsCF(cf, names, values); err != nil {
			return fmt.Errorf("set RocksDB options: %w", err)
		}
	}
	return nil
}
