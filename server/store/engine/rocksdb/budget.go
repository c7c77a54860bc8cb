//go:build rocksdb

package rocksdb

import (
	"errors"
	"fmt"
	"sync"

	"github.com/linxGnu/grocksdb"
)

// Budget divides resources among the engines of a member: the block cache, memtable memory, and disk space
// for compactions. Together, the engines use no more than a single engine would. All of them must have the
// same Options and VolumeBytes.
//
// Each engine gets an equal share of memtable memory. RocksDB's WriteBufferManager would give more to busy
// engines, but it flushes only the engine that is being written to. If idle engines held most of the memory,
// a busy engine would be flushed every few rows.
type Budget struct {
	mu sync.Mutex
	// parts is the number of shares into which the budget is divided.
	parts int
	// engineCount counts the engines that are open or being opened. blockCache exists while engineCount is
	// positive.
	cache *grocksdb.Cache
	refs  int
	// open maps each open engine to its Opener.
	open map[*rocksEngine]Opener
}

// NewBudget returns a budget for one engine.
func NewBudget() *Budget { return &Budget{parts: 1, open: map[*rocksEngine]Opener{}} }

// minWriteBufferBytes matches the minimum that Options.Validate allows.
const minWriteBufferBytes = 64 << 10

// Divide splits the budget into equal shares, one per engine. Open engines resize their buffers immediately.
func (b *Budget) Divide(parts int) error {
	if b == nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.parts == parts {
		return nil
	}
	b.parts = parts
	var errs []error
	for e, o := range b.open {
		errs = append(errs, e.resize(o.share(parts)))
	}
	return errors.Join(errs...)
}

// share returns the options and compaction sizes of one engine when the budget is divided into the given
// number of shares.
func (o Opener) share(parts int) (Options, compactionSizes) {
	o.Options.WriteBufferBytes = max(o.Options.WriteBufferBytes/int64(parts), minWriteBufferBytes)
	return o.Options, compactionSizesFor(o.VolumeBytes / int64(parts))
}

// acquireBlockCache returns the number of shares and the block cache for an engine that is about to be
// opened. It must be followed by registerEngine or releaseEngine.
func (b *Budget) acquire(o Options) (parts int, cache *grocksdb.Cache) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.refs++; b.refs == 1 {
		b.cache = grocksdb.NewLRUCache(uint64(o.BlockCacheBytes))
	}
	return b.parts, b.cache
}

// register records an engine that was opened while the budget had the given number of shares.
func (b *Budget) register(e *rocksEngine, o Opener, parts int) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	e.budget, b.open[e] = b, o
	if parts == b.parts {
		return nil
	}
	return e.resize(o.share(b.parts)) // SetShareCount was called meanwhile
}

// release records that an engine was closed. e is nil if the engine failed to open.
func (b *Budget) release(e *rocksEngine) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.open, e)
	if b.refs--; b.refs == 0 {
		b.cache.Destroy()
	}
}

// resize changes the options of an open engine.
func (e *rocksEngine) resize(o Options, p compactionSizes) error {
	if !e.gate.enter() {
		return nil // the engine is closed
	}
	defer e.gate.leave()
	e.compactionSizes.Store(&p)
	var names, values []string
	for name, value := range p.dynamicOptions(o) {
		names, values = append(names, name), append(values, fmt.Sprint(value))
	}
	for _, cf := range e.cfs[1:] { // the default column family has no rows
		if err := e.db.SetOptionsCF(cf, names, values); err != nil {
			return fmt.Errorf("set RocksDB options: %w", err)
		}
	}
	return nil
}
