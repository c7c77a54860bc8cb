// Package memory implements an in-memory storage engine. Flush makes the rows durable by writing all of them
// to one checksummed snapshot file (see snapshot_file.go). After a restart, later writes are replayed from
// the Raft log.
//
// An engine.Snapshot is just a sequence number. It is free to take, never blocks the writer, and retains only
// the old row versions that are visible to it.
//
// Only packages storage and check open this engine. It does not lock its directory, because the enclosing
// data directory is already locked.
package memory

import (
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/sys/disk"
)

// Opener opens memory engines. The zero value uses the OS file system and discards logs.
type Opener struct {
	FS     disk.FS
	Logger *slog.Logger
}

// Name returns the engine's name, as used in flags and in the data directory's MARKER file.
func (o Opener) Name() string { return "memory" }

// FileFormat implements engine.Opener. The memory engine exports no files.
func (Opener) FileFormat() string { return "" }

// VerifyFile implements engine.Opener.
func (Opener) VerifyFile(string) error { return errors.ErrUnsupported }

// Open loads the snapshot file in dir, or returns an empty engine if there is none. If the file is corrupt,
// the error wraps engine.ErrCorrupt and includes the file name and offset.
func (o Opener) Open(dir string) (engine.Engine, error) {
	if o.FS == nil {
		o.FS = disk.OS()
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	e := &memoryEngine{fs: o.FS, dir: dir, log: o.Logger}
	for i := range e.tableBySpace {
		e.tableBySpace[i] = newVersionedTable()
	}
	if err := e.loadSnapshotFile(); err != nil {
		return nil, fmt.Errorf("open memory engine: %w", err)
	}
	return e, nil
}

// memoryEngine implements engine.Engine.
type memoryEngine struct {
	fs  disk.FS
	dir string
	log *slog.Logger

	// Lock order: flushMu, writeMu, mu.

	// flushMu makes Flush and Defragment mutually exclusive. Flush holds an open snapshot, which would
	// prevent Defragment from freeing deleted rows.
	flushMu sync.Mutex
	// writeMu serializes Apply and Defragment, the two operations that modify rows.
	writeMu sync.Mutex
	// mu is write-locked while a whole batch is applied, and read-locked while a reader collects references
	// to rows, so a reader sees all of a batch or none of it. It is never held during a callback or I/O. A
	// batch's bytes are copied to the arena before mu is taken.
	mu sync.RWMutex
	// tableBySpace holds the rows of each engine.Space. It is guarded by mu.
	tableBySpace [engine.SpaceCount]*versionedTable
	// lastBatchSeq is the sequence number of the latest batch. It is guarded by mu.
	lastBatchSeq uint64
	// closed is true once Close has been called. It is guarded by mu.
	closed bool
	// snapshotFileBytes is the size of the latest snapshot file, or 0 if there is none.
	snapshotFileBytes atomic.Int64

	openSnapshots snapshotSet
	// reusableApplyContext and batchAllocations are working memory that Apply reuses for each batch, to avoid
	// allocating.
	reusableApplyContext applyContext
	batchAllocations     []arenaAllocation
}

// gcRowsPerApply is how many obsolete row versions each Apply may garbage-collect, in addition to four for
// each operation in its batch. This keeps up with writes without noticeably slowing Apply.
const gcRowsPerApply = 128

// maxRelocatedBytesPerApply limits how many bytes of live rows each Apply moves out of fragmented arena
// chunks, because the move blocks requests. Apply raises the limit by the size of its batch, so that garbage
// collection keeps up with large puts.
const maxRelocatedBytesPerApply = 1 << 20

// maxReusableAllocationSliceCap is the largest capacity at which Apply reuses the batchAllocations slice. A
// larger slice is dropped to free its memory.
const maxReusableAllocationSliceCap = 16 << 10

// Apply writes a batch atomically.
func (e *memoryEngine) Apply(b *engine.Batch) error {
	e.writeMu.Lock()
	defer e.writeMu.Unlock()
	if err := e.copyRowsToArenas(b); err != nil {
		return fmt.Errorf("apply: %w", err)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.closed {
		return engine.ErrClosed
	}
	w := e.beginBatch()
	rows := e.batchAllocations
	_ = b.ForEachOp(func(op engine.Op) error { // the callback always returns nil
		s := e.tableBySpace[op.Space]
		switch op.Kind {
		case engine.OpPut:
			s.put(w, rows[0], op.Key, op.Value)
			rows = rows[1:]
		case engine.OpDelete:
			s.remove(w, op.Key)
		case engine.OpDeleteRange:
			s.removeRange(w, op.Key, op.RangeEnd)
		}
		return nil
	})
	e.collectGarbage(w, gcRowsPerApply+4*b.Len(), maxRelocatedBytesPerApply+b.SizeBytes())
	return nil
}

// copyRowsToArenas copies the keys and values of a batch's puts into arena memory. Readers cannot see these
// rows until Apply inserts them into the B+ tree. If the batch refers to an unknown space, copyRowsToArenas
// discards the copied rows and returns an error.
func (e *memoryEngine) copyRowsToArenas(b *engine.Batch) error {
	if cap(e.batchAllocations) > maxReusableAllocationSliceCap {
		e.batchAllocations = nil
	}
	e.batchAllocations = e.batchAllocations[:0]
	err := b.ForEachOp(func(op engine.Op) error {
		if err := validateSpace(op.Space); err != nil {
			return err
		}
		if op.Kind == engine.OpPut {
			e.batchAllocations = append(e.batchAllocations, e.tableBySpace[op.Space].arena.appendRow(op.Key, op.Value))
		}
		return nil
	})
	if err != nil {
		e.discardCopiedRows(b)
	}
	return err
}

// discardCopiedRows marks as garbage the rows that copyRowsToArenas copied before it failed.
func (e *memoryEngine) discardCopiedRows(b *engine.Batch) {
	e.mu.Lock()
	defer e.mu.Unlock()
	rows := e.batchAllocations
	_ = b.ForEachOp(func(op engine.Op) error { // the callback always returns nil
		if op.Kind == engine.OpPut && len(rows) > 0 {
			e.tableBySpace[op.Space].arena.markRowAsGarbage(rows[0].arenaLocation, rows[0].sizeBytes)
			rows = rows[1:]
		}
		return nil
	})
}

// beginBatch assigns the next batch sequence number and returns the context for applying that batch. The
// caller must hold mu for writing.
func (e *memoryEngine) beginBatch() *applyContext {
	e.lastBatchSeq++
	e.reusableApplyContext = applyContext{
		batchSeq: e.lastBatchSeq, openSnapshotSeqs: e.openSnapshots.appendOpenSeqs(e.reusableApplyContext.openSnapshotSeqs[:0]),
	}
	return &e.reusableApplyContext
}

func (e *memoryEngine) collectGarbage(w *applyContext, limit, maxBytes int) (more bool) {
	for _, s := range e.tableBySpace {
		more = s.collectGarbage(w, limit, maxBytes) || more
	}
	return more
}

// Size returns the memory used by the keys, the values and the B+ trees. Unused memory of up to a quarter of
// the used size does not count toward the quota.
func (e *memoryEngine) Size(int64) engine.SpaceUsage {
	e.mu.RLock()
	defer e.mu.RUnlock()
	var size engine.SpaceUsage
	for _, s := range e.tableBySpace {
		size.TotalBytes += s.totalBytes()
		size.UsedBytes += s.usedBytes()
	}
	size.QuotaExemptUnusedBytes = size.UsedBytes / 4
	return size
}

// FlushOverheadBytes estimates how much existing data the next Flush would write again: the size of the live
// rows, capped at the size of the current snapshot file. The cap excludes new rows. If they counted as
// overhead, the caller would keep postponing the flush of a growing engine.
func (e *memoryEngine) FlushOverheadBytes() int64 {
	e.mu.RLock()
	defer e.mu.RUnlock()
	var n int64
	for _, s := range e.tableBySpace {
		n += s.liveKeyValueBytes
	}
	return min(n, e.snapshotFileBytes.Load())
}

// InMemory returns true, because this engine keeps all rows in memory.
func (e *memoryEngine) InMemory() bool { return true }

// ScrubFile returns 0, because this engine reads rows from a file only in Open.
func (e *memoryEngine) ScrubFile(uint64, func(int) error) (uint64, error) { return 0, nil }

// ExportFiles is not supported: the snapshot file holds nothing but rows, and every flush rewrites it.
func (e *memoryEngine) ExportFiles() (engine.FileExport, error) { return nil, errors.ErrUnsupported }

// Defragment frees the old row versions that no snapshot needs, and moves live rows out of fragmented arena
// chunks, a few at a time. Go's garbage collector then releases the memory. Defragment first waits for any
// Flush in progress.
func (e *memoryEngine) Defragment(int64) error {
	e.flushMu.Lock()
	defer e.flushMu.Unlock()
	more, err := e.defragmentStep(true)
	for more && err == nil {
		more, err = e.defragmentStep(false)
	}
	return err
}

func (e *memoryEngine) defragmentStep(first bool) (more bool, err error) {
	e.writeMu.Lock()
	defer e.writeMu.Unlock()
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.closed {
		return false, engine.ErrClosed
	}
	if first {
		for _, s := range e.tableBySpace {
			s.arena.queueFragmentedChunks()
		}
	}
	return e.collectGarbage(&applyContext{batchSeq: e.lastBatchSeq, openSnapshotSeqs: e.openSnapshots.appendOpenSeqs(nil)},
		gcRowsPerApply, maxRelocatedBytesPerApply), nil
}

// Close frees the rows. Open snapshots return ErrClosed afterwards.
func (e *memoryEngine) Close() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.closed {
		return engine.ErrClosed
	}
	e.closed = true
	for i := range e.tableBySpace {
		e.tableBySpace[i].arena.close()
		e.tableBySpace[i] = newVersionedTable()
	}
	return nil
}

func validateSpace(s engine.Space) error {
	if s >= engine.SpaceCount {
		return fmt.Errorf("invalid space %d: there are only %d spaces", s, engine.SpaceCount)
	}
	return nil
}
