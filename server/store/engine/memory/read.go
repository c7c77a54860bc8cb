package memory

import (
	"slices"
	"sync/atomic"

	"metastore.io/metastore/server/store/engine"
)

const (
	// A scan holds the read lock for one batch of rows at a time. The first batch has firstScanBatchRows
	// rows, because many scans stop early. Later batches grow up to maxScanBatchRows.
	firstScanBatchRows, maxScanBatchRows = 16, 512
	// maxKeysPerReadLock is how many keys GetMany looks up before it releases the read lock, so that it does
	// not block writers for long.
	maxKeysPerReadLock = 256
)

// maxBatchSeq is the largest possible batch sequence number. A read at maxBatchSeq sees the latest version of
// every row.
const maxBatchSeq = batchSeqMask

// Get reads the latest value of a key.
func (e *memoryEngine) Get(s engine.Space, key []byte) ([]byte, bool, error) {
	return e.getAtSeq(s, key, maxBatchSeq)
}

// GetMany reads several keys from one consistent view. It does not copy values, so it always looks up all
// keys.
func (e *memoryEngine) GetMany(s engine.Space, keys, values [][]byte, _ *engine.ScratchAllocator) (int, error) {
	if len(keys) <= maxKeysPerReadLock {
		return len(keys), e.getManyAtSeq(s, keys, values, maxBatchSeq)
	}
	snap, err := e.openSnapshot()
	if err != nil {
		return 0, err
	}
	defer snap.release()
	return snap.GetMany(s, keys, values, nil)
}

// Scan calls fn for the rows in [from, to). It reads from a temporary snapshot, so it sees a consistent view.
func (e *memoryEngine) Scan(s engine.Space, from, to []byte, fn func(key, value []byte) (bool, error)) error {
	snap, err := e.openSnapshot()
	if err != nil {
		return err
	}
	defer snap.release()
	return snap.Scan(s, from, to, fn)
}

// ScanBounded implements engine.Engine. Unlike Scan, it takes no snapshot, because an open snapshot would
// keep deleted rows in memory.
func (e *memoryEngine) ScanBounded(
	s engine.Space, from, to []byte, maxRows int, fn func(key, value []byte) error,
) (next []byte, err error) {
	if err := validateSpace(s); err != nil {
		return nil, err
	}
	n := max(min(maxRows, maxScanBatchRows), 1)
	rows := make([]keyValue, 0, n)
	buffers := make([]revisionKeyBuffer, n)
	for bytes := 0; ; {
		if rows, from, err = e.scanNextRows(s, rows[:0], buffers, from, to, maxBatchSeq, n); err != nil {
			return nil, err
		}
		for _, r := range rows {
			if bytes >= engine.MaxBoundedScanBytes {
				return slices.Clone(r.key), nil
			}
			if err := fn(r.key, r.value); err != nil {
				return nil, err
			}
			bytes += len(r.key) + len(r.value)
		}
		if maxRows -= n; from == nil || maxRows <= 0 {
			return from, nil
		}
	}
}

// Snapshot returns a view of the current state.
func (e *memoryEngine) Snapshot() (engine.Snapshot, error) {
	s, err := e.openSnapshot()
	if err != nil {
		return nil, err // return a literal nil, because a nil *snapshot would be a non-nil interface
	}
	return s, nil
}

func (e *memoryEngine) openSnapshot() (*snapshot, error) {
	e.mu.RLock()
	defer e.mu.RUnlock()
	if e.closed {
		return nil, engine.ErrClosed
	}
	e.openSnapshots.add(e.lastBatchSeq)
	return &snapshot{engine: e, batchSeq: e.lastBatchSeq}, nil
}

func (e *memoryEngine) getAtSeq(s engine.Space, key []byte, seq uint64) ([]byte, bool, error) {
	if err := validateSpace(s); err != nil {
		return nil, false, err
	}
	e.mu.RLock()
	defer e.mu.RUnlock()
	if e.closed {
		return nil, false, engine.ErrClosed
	}
	sp := e.tableBySpace[s]
	if r := sp.latestVersions.get(key); r != nil {
		if r = sp.versionVisibleAt(r, seq); r != nil {
			var buf revisionKeyBuffer
			_, value, _ := sp.arena.decodeRowAt(r.arenaLocation, &buf)
			return value, true, nil
		}
	}
	return nil, false, nil
}

// getManyAtSeq looks up keys as of batch sequence number seq, taking the read lock only once.
func (e *memoryEngine) getManyAtSeq(s engine.Space, keys, values [][]byte, seq uint64) error {
	if err := validateSpace(s); err != nil {
		return err
	}
	e.mu.RLock()
	defer e.mu.RUnlock()
	if e.closed {
		return engine.ErrClosed
	}
	sp := e.tableBySpace[s]
	var near treeCursor
	var buf revisionKeyBuffer
	for i, key := range keys {
		values[i] = nil
		if r := sp.latestVersions.getWithCursor(&near, key); r != nil {
			if r = sp.versionVisibleAt(r, seq); r != nil {
				_, values[i], _ = sp.arena.decodeRowAt(r.arenaLocation, &buf)
			}
		}
	}
	return nil
}

// scanNextRows takes the read lock and returns the next rows of a scan, without copying them, and the key to
// resume from. It examines up to limit rows.
func (e *memoryEngine) scanNextRows(
	s engine.Space, dst []keyValue, buffers []revisionKeyBuffer, from, to []byte, seq uint64, limit int,
) (rows []keyValue, next []byte, err error) {
	e.mu.RLock()
	defer e.mu.RUnlock()
	if e.closed {
		return nil, nil, engine.ErrClosed
	}
	rows, next = e.tableBySpace[s].scanNextRows(dst, buffers, from, to, seq, limit)
	return rows, next, nil
}

// snapshot implements engine.Snapshot.
type snapshot struct {
	engine   *memoryEngine
	batchSeq uint64
	// closed makes Close idempotent.
	closed atomic.Bool
}

func (s *snapshot) Get(sp engine.Space, key []byte) ([]byte, bool, error) {
	if s.closed.Load() {
		return nil, false, engine.ErrClosed
	}
	return s.engine.getAtSeq(sp, key, s.batchSeq)
}

func (s *snapshot) GetMany(sp engine.Space, keys, values [][]byte, _ *engine.ScratchAllocator) (int, error) {
	for done := 0; done < len(keys); {
		if s.closed.Load() {
			return done, engine.ErrClosed
		}
		to := min(len(keys), done+maxKeysPerReadLock)
		if err := s.engine.getManyAtSeq(sp, keys[done:to], values[done:to], s.batchSeq); err != nil {
			return done, err
		}
		done = to
	}
	return len(keys), nil
}

// Scan repeatedly collects references to a chunk of rows under the lock, and calls fn for them without the
// lock. This is safe because row bytes are immutable.
func (s *snapshot) Scan(sp engine.Space, from, to []byte, fn func(key, value []byte) (bool, error)) error {
	if err := validateSpace(sp); err != nil {
		return err
	}
	rows := make([]keyValue, 0, firstScanBatchRows)
	buffers := make([]revisionKeyBuffer, firstScanBatchRows)
	for {
		if s.closed.Load() {
			return engine.ErrClosed
		}
		var err error
		rows, from, err = s.engine.scanNextRows(sp, rows[:0], buffers, from, to, s.batchSeq, maxScanBatchRows)
		if err != nil {
			return err
		}
		for i := range rows {
			if more, err := fn(rows[i].key, rows[i].value); err != nil || !more {
				return err
			}
		}
		if from == nil {
			return nil
		}
		if n := cap(rows); n < maxScanBatchRows {
			n = min(4*n, maxScanBatchRows)
			rows = make([]keyValue, 0, n)
			buffers = make([]revisionKeyBuffer, n)
		}
	}
}

// Close releases the snapshot, so that the engine can free the old row versions that only this snapshot could
// see.
func (s *snapshot) Close() error {
	s.release()
	return nil
}

func (s *snapshot) release() {
	if s.closed.CompareAndSwap(false, true) {
		s.engine.openSnapshots.remove(s.batchSeq)
	}
}
