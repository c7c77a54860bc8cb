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
	db             *grocksdb.DB
	columnFamilies []*grocksdb.ColumnFamilyHandle
	native         nativeDB
	// budget holds the memory and disk allowance that this engine shares with the member's other engines.
	budget *SharedBudget
	// compactionLimits holds the current limits on compaction size. They change when the SharedBudget is
	// divided among a different number of engines.
	compactionLimits atomic.Pointer[compactionLimits]
	// callGate makes Close wait for in-flight calls before it frees the database.
	callGate inFlightCallGate
	// isClosing is set as soon as Close starts, so that running defragmentations and scans stop early instead
	// of delaying Close.
	isClosing atomic.Bool
	// batchEncoder needs no lock, because only Apply uses it and Apply has one caller at a time.
	batchEncoder writeBatchEncoder
	sizeCache    sizeCache
	// maxIndexBytes is the largest index and filter of an SST file, as of the last measurement for Size.
	maxIndexBytes atomic.Int64

	mu sync.Mutex
	// openSnapshots holds the snapshots that callers have not closed yet, so that Close can release them. It
	// is guarded by mu.
	openSnapshots map[*snapshot]struct{}
}

func newRocksEngine(db *grocksdb.DB, cfs []*grocksdb.ColumnFamilyHandle, w writeBarrier, p compactionLimits) (*rocksEngine, error) {
	e := &rocksEngine{db: db, columnFamilies: cfs, callGate: newInFlightCallGate(), openSnapshots: map[*snapshot]struct{}{}}
	e.compactionLimits.Store(&p)
	for s, cf := range cfs[1:] {
		e.batchEncoder.columnFamilyIDBySpace[s] = cf.ID()
	}
	var err error
	if e.native, err = newNativeDB(db, cfs, w); err != nil {
		return nil, err
	}
	e.sizeCache = sizeCache{measureStats: e.measureSizeStats, now: time.Now}
	return e, nil
}

// Apply writes a batch with a single call into RocksDB, bypassing RocksDB's WAL.
func (e *rocksEngine) Apply(b *engine.Batch) error {
	if !e.callGate.tryEnter() {
		return engine.ErrClosed
	}
	defer e.callGate.leave()
	rep, err := e.batchEncoder.encode(b, &e.native)
	if err == nil {
		err = e.native.writeBatch(rep)
	}
	if err != nil {
		return fmt.Errorf("apply: %w", err)
	}
	e.sizeCache.bytesSinceMeasurement.Add(int64(b.SizeBytes()))
	e.batchEncoder.releaseOversizedBuffer()
	return nil
}

// Flush atomically writes the memtables of all column families to SST files.
func (e *rocksEngine) Flush() error {
	if !e.callGate.tryEnter() {
		return engine.ErrClosed
	}
	defer e.callGate.leave()
	if err := e.native.flush(); err != nil {
		return fmt.Errorf("flush RocksDB: %w", err)
	}
	return nil
}

// FlushOverheadBytes returns 0, because a flush writes only the new rows.
func (e *rocksEngine) FlushOverheadBytes() int64 { return 0 }

// InMemory returns false, so that callers keep their own cache of rows. RocksDB has a block cache, but
// lookups in it are comparatively slow.
func (e *rocksEngine) InMemory() bool { return false }

// Close waits for in-flight calls, releases the snapshots and closes the database. It does not flush, because
// unflushed writes are replayed from the Raft log at the next start.
func (e *rocksEngine) Close() error {
	if e.isClosing.Swap(true) {
		return engine.ErrClosed
	}
	e.native.cancelCompactions()
	e.callGate.closeAndWait()
	e.mu.Lock()
	defer e.mu.Unlock()
	for s := range e.openSnapshots {
		e.native.releaseSnapshot(s.native)
	}
	e.openSnapshots = nil
	for _, cf := range e.columnFamilies {
		cf.Destroy()
	}
	e.db.Close()
	e.budget.releaseEngine(e)
	return nil
}

func validateSpace(s engine.Space) error {
	if s >= engine.SpaceCount {
		return fmt.Errorf("invalid space %d: there are only %d spaces", s, engine.SpaceCount)
	}
	return nil
}
