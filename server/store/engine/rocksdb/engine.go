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

// rocksEngine implements engine.Engine.
type rocksEngine struct {
	db  *grocksdb.DB
	cfs []*grocksdb.ColumnFamilyHandle
	h   handle
	// budget is shared with the member's other engines. compactionSizes changes whenever the budget is
	// divided.
	budget          *Budget
	compactionSizes atomic.Pointer[compactionSizes]
	// gate makes Close wait for in-flight calls before it frees the database.
	gate gate
	// closing is set before the gate closes, so that defragmentation and scans stop early.
	closing atomic.Bool
	// Only Apply uses batchEncoder.
	batch batchBuilder
	sizes sizeCache

	mu sync.Mutex
	// snapshots holds the open snapshots, which Close releases. It is guarded by mu.
	snapshots map[*snapshot]struct{}
}

func newRocksEngine(db *grocksdb.DB, cfs []*grocksdb.ColumnFamilyHandle, w writeBarrier, p compactionSizes) (*rocksEngine, error) {
	e := &rocksEngine{db: db, cfs: cfs, gate: newGate(), snapshots: map[*snapshot]struct{}{}}
	e.compactionSizes.Store(&p)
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

// Apply writes a batch with a single call into RocksDB, bypassing RocksDB's WAL.
func (e *rocksEngine) Apply(b *engine.Batch) error {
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

// Flush atomically writes the memtables of both spaces to SST files.
func (e *rocksEngine) Flush() error {
	if !e.gate.enter() {
		return engine.ErrClosed
	}
	defer e.gate.leave()
	if err := e.h.flush(); err != nil {
		return fmt.Errorf("flush RocksDB: %w", err)
	}
	return nil
}

// FlushCostBytes returns 0, because a flush writes only the new rows.
func (e *rocksEngine) FlushCostBytes() int64 { return 0 }

// InMemory returns false. RocksDB has a block cache, but lookups in it are comparatively slow.
func (e *rocksEngine) InMemory() bool { return false }

// Close waits for in-flight calls, releases the snapshots and closes the database. It does not flush, because
// the Raft log has the unflushed rows.
func (e *rocksEngine) Close() error {
	if e.closing.Swap(true) {
		return engine.ErrClosed
	}
	e.h.cancelCompactions()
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
	e.budget.release(e)
	return nil
}

func checkSpace(s engine.Space) error {
	if s >= engine.SpaceCount {
		return fmt.Errorf("invalid space %d: there are only %d spaces", s, engine.SpaceCount)
	}
	return nil
}
