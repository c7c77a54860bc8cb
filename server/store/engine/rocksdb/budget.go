//go:build rocksdb

package rocksdb

import (
	"errors"
	"fmt"
	"sync"

	"github.com/linxGnu/grocksdb"
)

// Budget is shared by the engines of a member. It covers the block cache, the memory for the
// newest rows, and the room for compactions. Together they need no more than one engine would.
// All of them have the same Options and VolumeBytes.
//
// Each engine has an equal part of the memory for rows. RocksDB's WriteBufferManager would give
// more to busy engines, but it flushes only the engine that is being written to. While
// idle engines held most of the memory, a busy one would be flushed after every few rows.
type Budget struct {
	mu sync.Mutex
	// parts is how many parts the budget is divided into.
	parts int
	// users counts the engines that are open or being opened. cache exists while there are any.
	cache *grocksdb.Cache
	users int
	// open maps each open engine to its Opener.
	open map[*rocks]Opener
}

// NewBudget returns a budget for one engine.
func NewBudget() *Budget { return &Budget{parts: 1, open: map[*rocks]Opener{}} }

// minWriteBufferBytes is the least that Options allow, too.
const minWriteBufferBytes = 64 << 10

// Divide divides the budget into so many equal parts, one for each engine. Open engines change
// their buffers at once.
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
		errs = append(errs, e.resize(o.part(parts)))
	}
	return errors.Join(errs...)
}

// part returns the options and pieces of an engine if the budget is divided into the given
// number of parts.
func (o Opener) part(parts int) (Options, pieces) {
	o.Options.WriteBufferBytes = max(o.Options.WriteBufferBytes/int64(parts), minWriteBufferBytes)
	return o.Options, piecesOn(o.VolumeBytes / int64(parts))
}

// use returns the number of parts and the cache for an engine that is about to be opened. add or
// leave follows.
func (b *Budget) use(o Options) (parts int, cache *grocksdb.Cache) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.users++; b.users == 1 {
		b.cache = grocksdb.NewLRUCache(uint64(o.BlockCacheBytes))
	}
	return b.parts, b.cache
}

// add notes an engine that was opened while the budget was divided into the given number of
// parts.
func (b *Budget) add(e *rocks, o Opener, parts int) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	e.budget, b.open[e] = b, o
	if parts == b.parts {
		return nil
	}
	return e.resize(o.part(b.parts)) // Divide was called meanwhile
}

// leave notes that an engine is closed. It is nil if it could not be opened.
func (b *Budget) leave(e *rocks) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.open, e)
	if b.users--; b.users == 0 {
		b.cache.Destroy()
	}
}

// resize changes the options of an open engine.
func (e *rocks) resize(o Options, p pieces) error {
	if !e.gate.enter() {
		return nil // it is closed
	}
	defer e.gate.leave()
	e.pieces.Store(&p)
	var names, values []string
	for name, value := range p.resizable(o) {
		names, values = append(names, name), append(values, fmt.Sprint(value))
	}
	for _, cf := range e.cfs[1:] { // the first one has no rows
		if err := e.db.SetOptionsCF(cf, names, values); err != nil {
			return fmt.Errorf("change the options of RocksDB: %w", err)
		}
	}
	return nil
}
