// Package memory is the engine that keeps its rows in memory. Flush makes them durable: it
// writes all of them to one file with checksums (dump.go). Later writes are
// replayed from the raft log.
//
// A snapshot is a sequence number. It costs nothing to take, never blocks the writer, and
// keeps only those old versions of rows that it sees.
//
// Only the packages storage and check open this engine. The engine does not lock its folder, since that lies
// in a data dir that is locked.
package memory

import (
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/sys/disk"
)

// Opener opens memory engines. The zero value works on the operating system's
// files and logs nothing.
type Opener struct {
	FS     disk.FS
	Logger *slog.Logger
}

// Name is the engine's name in flags and markers.
func (o Opener) Name() string { return "memory" }

// Open loads the dump in a folder; without one the engine is empty. A dump that
// does not verify is an error that wraps engine.ErrCorrupt and names the file
// and the offset.
func (o Opener) Open(dir string) (engine.Engine, error) {
	if o.FS == nil {
		o.FS = disk.OS()
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	e := &memory{fs: o.FS, dir: dir, log: o.Logger}
	for i := range e.spaces {
		e.spaces[i] = newSpace()
	}
	if err := e.load(); err != nil {
		return nil, fmt.Errorf("open memory engine: %w", err)
	}
	return e, nil
}

// memory implements engine.Engine.
type memory struct {
	fs  disk.FS
	dir string
	log *slog.Logger

	// The locks are taken in this order: dumping, writing, mu.

	// dumping keeps Flush and Defragment apart: the snapshot of Flush keeps deleted rows,
	// which Defragment is to free.
	dumping sync.Mutex
	// writing is held by Apply and Defragment, which change rows.
	writing sync.Mutex
	// mu is held for writing while a whole batch is applied, and for reading while a reader
	// collects references to rows. So a reader sees all of a batch or nothing of it. Nobody
	// holds mu during a callback or I/O. The bytes of a batch are copied to the heap before
	// mu is taken.
	mu sync.RWMutex
	// spaces are guarded by mu.
	spaces [engine.SpaceCount]*space
	// seq is the number of the newest batch. Guarded by mu.
	seq uint64
	// closed is guarded by mu.
	closed bool
	// dumpBytes is the length of the newest dump, 0 if there is none.
	dumpBytes atomic.Int64

	snapshots snapshots
	// Apply uses current and placed. They are kept to save allocations.
	current write
	placed  []placed
}

// collectRows is how many old versions an Apply frees in addition to four per operation.
// That is enough to keep up, and too few to make the Apply noticeably slower.
const collectRows = 128

// moveBytes is how many bytes of rows an Apply moves in addition to the size of its batch, to
// empty sparse chunks. Requests wait meanwhile. Each move frees more memory than it takes, so
// this keeps up with puts of any size.
const moveBytes = 1 << 20

// keptPlaces is the greatest capacity of placed that is kept for the next batch.
const keptPlaces = 16 << 10

// Apply writes a batch.
func (e *memory) Apply(b *engine.Batch) error {
	e.writing.Lock()
	defer e.writing.Unlock()
	if err := e.place(b); err != nil {
		return fmt.Errorf("apply: %w", err)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.closed {
		return engine.ErrClosed
	}
	w, rows := e.begin(), e.placed
	_ = b.Each(func(op engine.Op) error { // the function returns no error
		s := e.spaces[op.Space]
		switch op.Kind {
		case engine.OpPut:
			s.put(w, rows[0], op.Key, op.Value)
			rows = rows[1:]
		case engine.OpDelete:
			s.remove(w, op.Key)
		case engine.OpDeleteRange:
			s.removeRange(w, op.Key, op.To)
		}
		return nil
	})
	e.collect(w, collectRows+4*b.Len(), moveBytes+b.SizeBytes())
	return nil
}

// place copies the rows of a batch to the heaps. Readers do not find them before they are
// in the tree. If the batch names an unknown space, it returns an error and takes the rows
// back.
func (e *memory) place(b *engine.Batch) error {
	if cap(e.placed) > keptPlaces {
		e.placed = nil
	}
	e.placed = e.placed[:0]
	err := b.Each(func(op engine.Op) error {
		if err := checkSpace(op.Space); err != nil {
			return err
		}
		if op.Kind == engine.OpPut {
			e.placed = append(e.placed, e.spaces[op.Space].heap.put(op.Key, op.Value))
		}
		return nil
	})
	if err != nil {
		e.unplace(b)
	}
	return err
}

// unplace drops the rows that place has copied before it found an error.
func (e *memory) unplace(b *engine.Batch) {
	e.mu.Lock()
	defer e.mu.Unlock()
	rows := e.placed
	_ = b.Each(func(op engine.Op) error { // the function returns no error
		if op.Kind == engine.OpPut && len(rows) > 0 {
			e.spaces[op.Space].heap.drop(rows[0].place, rows[0].size)
			rows = rows[1:]
		}
		return nil
	})
}

// begin starts the next batch. The caller holds mu for writing.
func (e *memory) begin() *write {
	e.seq++
	e.current = write{seq: e.seq, open: e.snapshots.list(e.current.open[:0])}
	return &e.current
}

func (e *memory) collect(w *write, limit, maxBytes int) (more bool) {
	for _, s := range e.spaces {
		more = s.collect(w, limit, maxBytes) || more
	}
	return more
}

// Size counts keys, values and the tree. Up to a quarter of the used size may be unused in
// addition.
func (e *memory) Size(int64) engine.Size {
	e.mu.RLock()
	defer e.mu.RUnlock()
	var size engine.Size
	for _, s := range e.spaces {
		size.TotalBytes += s.totalBytes()
		size.UsedBytes += s.usedBytes()
	}
	size.SpareBytes = size.UsedBytes / 4
	return size
}

// FlushCostBytes estimates how much of the next dump is in the newest one already. If it
// were the whole next dump, an engine that only grows would never be dumped, and a start
// would have to replay everything.
func (e *memory) FlushCostBytes() int64 {
	e.mu.RLock()
	defer e.mu.RUnlock()
	var n int64
	for _, s := range e.spaces {
		n += s.liveBytes
	}
	return min(n, e.dumpBytes.Load())
}

// InMemory is true.
func (e *memory) InMemory() bool { return true }

// Defragment frees old versions that no snapshot needs, and empties chunks with garbage, a
// few rows at a time. Go's garbage collector then returns the memory. Defragment waits for
// a dump that is being written.
func (e *memory) Defragment(int64) error {
	e.dumping.Lock()
	defer e.dumping.Unlock()
	more, err := e.defragment(true)
	for more && err == nil {
		more, err = e.defragment(false)
	}
	return err
}

func (e *memory) defragment(first bool) (more bool, err error) {
	e.writing.Lock()
	defer e.writing.Unlock()
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.closed {
		return false, engine.ErrClosed
	}
	if first {
		for _, s := range e.spaces {
			s.heap.noteGarbage()
		}
	}
	return e.collect(&write{seq: e.seq, open: e.snapshots.list(nil)}, collectRows, moveBytes), nil
}

// Close frees the rows. Open snapshots return ErrClosed from then on.
func (e *memory) Close() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.closed {
		return engine.ErrClosed
	}
	e.closed = true
	for i := range e.spaces {
		e.spaces[i].heap.close()
		e.spaces[i] = newSpace()
	}
	return nil
}

func checkSpace(s engine.Space) error {
	if s >= engine.SpaceCount {
		return fmt.Errorf("space %d: there are %d", s, engine.SpaceCount)
	}
	return nil
}
