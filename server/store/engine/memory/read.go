package memory

import (
	"slices"
	"sync/atomic"

	"metastore.io/metastore/server/store/engine"
)

const (
	// A scan reads firstChunkRows rows under its first lock acquisition, because many scans stop early, and
	// then more each time, up to maxChunkRows.
	firstChunkRows, maxChunkRows = 16, 512
	// getChunkKeys is how many keys GetMany looks up per lock acquisition.
	getChunkKeys = 256
)

// latestSeq is a sequence number at which reads see the latest version.
const latestSeq = seqMask

// Get reads the latest value of a key.
func (e *memory) Get(s engine.Space, key []byte) ([]byte, bool, error) {
	return e.get(s, key, latestSeq)
}

// GetMany reads several keys from one consistent view. It does not copy values, so it always looks up all
// keys.
func (e *memory) GetMany(s engine.Space, keys, values [][]byte, _ *engine.Scratch) (int, error) {
	if len(keys) <= getChunkKeys {
		return len(keys), e.getMany(s, keys, values, latestSeq)
	}
	snap, err := e.snapshot()
	if err != nil {
		return 0, err
	}
	defer snap.release()
	return snap.GetMany(s, keys, values, nil)
}

// Scan reads rows from a temporary snapshot.
func (e *memory) Scan(s engine.Space, from, to []byte, fn func(key, value []byte) (bool, error)) error {
	snap, err := e.snapshot()
	if err != nil {
		return err
	}
	defer snap.release()
	return snap.Scan(s, from, to, fn)
}

// ScanStep implements engine.Engine. It takes no snapshot, which would retain deleted rows.
func (e *memory) ScanStep(s engine.Space, from, to []byte, maxRows int, fn func(key, value []byte) error) (next []byte, err error) {
	if err := checkSpace(s); err != nil {
		return nil, err
	}
	n := max(min(maxRows, maxChunkRows), 1)
	rows, buffers := make([]keyValue, 0, n), make([]keyBuffer, n)
	for bytes := 0; ; {
		if rows, from, err = e.scanChunk(s, rows[:0], buffers, from, to, latestSeq, n); err != nil {
			return nil, err
		}
		for _, r := range rows {
			if bytes >= engine.MaxScanStepBytes {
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
func (e *memory) Snapshot() (engine.Snapshot, error) {
	s, err := e.snapshot()
	if err != nil {
		return nil, err // not s: it would be a non-nil interface
	}
	return s, nil
}

func (e *memory) snapshot() (*snapshot, error) {
	e.mu.RLock()
	defer e.mu.RUnlock()
	if e.closed {
		return nil, engine.ErrClosed
	}
	e.snapshots.add(e.seq)
	return &snapshot{e: e, seq: e.seq}, nil
}

func (e *memory) get(s engine.Space, key []byte, seq uint64) ([]byte, bool, error) {
	if err := checkSpace(s); err != nil {
		return nil, false, err
	}
	e.mu.RLock()
	defer e.mu.RUnlock()
	if e.closed {
		return nil, false, engine.ErrClosed
	}
	sp := e.spaces[s]
	if r := sp.tree.get(key); r != nil {
		if r = sp.versionAt(r, seq); r != nil {
			var buf keyBuffer
			_, value, _ := sp.arena.row(r.location, &buf)
			return value, true, nil
		}
	}
	return nil, false, nil
}

// getMany looks up keys under one lock acquisition.
func (e *memory) getMany(s engine.Space, keys, values [][]byte, seq uint64) error {
	if err := checkSpace(s); err != nil {
		return err
	}
	e.mu.RLock()
	defer e.mu.RUnlock()
	if e.closed {
		return engine.ErrClosed
	}
	sp := e.spaces[s]
	var near cursor
	var buf keyBuffer
	for i, key := range keys {
		values[i] = nil
		if r := sp.tree.getNear(&near, key); r != nil {
			if r = sp.versionAt(r, seq); r != nil {
				_, values[i], _ = sp.arena.row(r.location, &buf)
			}
		}
	}
	return nil
}

// scanChunk returns references to the next rows of a scan. It examines up to limit rows.
func (e *memory) scanChunk(s engine.Space, dst []keyValue, buffers []keyBuffer, from, to []byte, seq uint64, limit int) (rows []keyValue, next []byte, err error) {
	e.mu.RLock()
	defer e.mu.RUnlock()
	if e.closed {
		return nil, nil, engine.ErrClosed
	}
	rows, next = e.spaces[s].scanChunk(dst, buffers, from, to, seq, limit)
	return rows, next, nil
}

// snapshot implements engine.Snapshot.
type snapshot struct {
	e   *memory
	seq uint64
	// closed makes Close idempotent.
	closed atomic.Bool
}

func (s *snapshot) Get(sp engine.Space, key []byte) ([]byte, bool, error) {
	if s.closed.Load() {
		return nil, false, engine.ErrClosed
	}
	return s.e.get(sp, key, s.seq)
}

func (s *snapshot) GetMany(sp engine.Space, keys, values [][]byte, _ *engine.Scratch) (int, error) {
	for done := 0; done < len(keys); {
		if s.closed.Load() {
			return done, engine.ErrClosed
		}
		to := min(len(keys), done+getChunkKeys)
		if err := s.e.getMany(sp, keys[done:to], values[done:to], s.seq); err != nil {
			return done, err
		}
		done = to
	}
	return len(keys), nil
}

// Scan repeatedly collects references to a chunk of rows under the lock, and calls fn for them without the
// lock. This is safe because row bytes are immutable.
func (s *snapshot) Scan(sp engine.Space, from, to []byte, fn func(key, value []byte) (bool, error)) error {
	if err := checkSpace(sp); err != nil {
		return err
	}
	rows, buffers := make([]keyValue, 0, firstChunkRows), make([]keyBuffer, firstChunkRows)
	for {
		if s.closed.Load() {
			return engine.ErrClosed
		}
		var err error
		rows, from, err = s.e.scanChunk(sp, rows[:0], buffers, from, to, s.seq, maxChunkRows)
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
		if n := cap(rows); n < maxChunkRows {
			n = min(4*n, maxChunkRows)
			rows, buffers = make([]keyValue, 0, n), make([]keyBuffer, n)
		}
	}
}

// Close lets the engine free the versions that only this snapshot can see.
func (s *snapshot) Close() error {
	s.release()
	return nil
}

func (s *snapshot) release() {
	if s.closed.CompareAndSwap(false, true) {
		s.e.snapshots.remove(s.seq)
	}
}
