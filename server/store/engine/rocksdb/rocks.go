//go:build rocksdb

package rocksdb

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/linxGnu/grocksdb"

	"metastore.io/metastore/server/store/engine"
)

// rocks implements engine.Engine.
type rocks struct {
	db  *grocksdb.DB
	cfs []*grocksdb.ColumnFamilyHandle
	h   handle
	// budget is shared with the member's other engines. pieces says how much compactions
	// rewrite at a time, and changes with the budget.
	budget *Budget
	pieces atomic.Pointer[pieces]
	// gate makes Close wait for running calls before it frees the database.
	gate gate
	// closing is set before the gate closes, so that defragmentations and scans end early.
	closing atomic.Bool
	// Only Apply uses batch.
	batch batchBuilder
	sizes sizeCache

	mu sync.Mutex
	// snapshots are open; Close releases them. Guarded by mu.
	snapshots map[*snapshot]struct{}
}

func newRocks(db *grocksdb.DB, cfs []*grocksdb.ColumnFamilyHandle, w writers, p pieces) (*rocks, error) {
	e := &rocks{db: db, cfs: cfs, gate: newGate(), snapshots: map[*snapshot]struct{}{}}
	e.pieces.Store(&p)
	for s, cf := range cfs[1:] {
		e.batch.families[s] = cf.ID()
	}
	var err error
	if e.h, err = newHandle(db, cfs, w); err != nil {
		return nil, err
	}
	e.sizes = sizeCache{measure: e.measure, now: time.Now}
	return e, nil
}

// Apply writes a batch in one call of RocksDB, without its write-ahead log.
func (e *rocks) Apply(b *engine.Batch) error {
	if !e.gate.enter() {
		return engine.ErrClosed
	}
	defer e.gate.leave()
	rep, err := e.batch.build(b, &e.h)
	if err == nil {
		err = e.h.write(rep)
	}
	if err != nil {
		return fmt.Errorf("apply: %w", err)
	}
	e.sizes.added.Add(int64(b.SizeBytes()))
	e.batch.shrink()
	return nil
}

// Flush writes the memtables of both spaces to table files as one step.
func (e *rocks) Flush() error {
	if !e.gate.enter() {
		return engine.ErrClosed
	}
	defer e.gate.leave()
	if err := e.h.flush(); err != nil {
		return fmt.Errorf("flush RocksDB: %w", err)
	}
	return nil
}

// FlushCostBytes is 0: a flush writes the new rows only.
func (e *rocks) FlushCostBytes() int64 { return 0 }

// InMemory is false. RocksDB has a cache, but a row takes long to find there.
func (e *rocks) InMemory() bool { return false }

// Close waits for running calls, releases the snapshots and closes the database. It does
// not flush: the raft log has the rows that were not flushed.
func (e *rocks) Close() error {
	if e.closing.Swap(true) {
		return engine.ErrClosed
	}
	e.h.endCompactions()
	e.gate.close()
	e.mu.Lock()
	defer e.mu.Unlock()
	for s := range e.snapshots {
		e.h.release(s.at)
	}
	e.snapshots = nil
	for _, cf := range e.cfs {
		cf.Destroy()
	}
	e.db.Close()
	e.budget.leave(e)
	return nil
}

func checkSpace(s engine.Space) error {
	if s >= engine.SpaceCount {
		return fmt.Errorf("space %d: there are %d", s, engine.SpaceCount)
	}
	return nil
}
