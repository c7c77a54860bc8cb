//go:build rocksdb

package rocksdb

import (
	"metastore.io/metastore/server/store/engine"
)

// maxGetManyKeys is the maximum number of keys that one GetMany call looks up. Their values are briefly in
// memory twice, in RocksDB and in Go.
const maxGetManyKeys = 4096

// Get reads the latest value of a key.
func (e *rocksEngine) Get(s engine.Space, key []byte) ([]byte, bool, error) {
	return e.get(s, nil, key)
}

// GetMany reads several keys from one consistent view.
func (e *rocksEngine) GetMany(s engine.Space, keys, values [][]byte, mem *engine.Scratch) (int, error) {
	return e.getMany(s, nil, keys, values, mem)
}

// Scan reads rows from one consistent view, because an iterator does not see later writes.
func (e *rocksEngine) Scan(s engine.Space, from, to []byte, fn func(key, value []byte) (bool, error)) error {
	return e.scan(s, nil, from, to, fn)
}

// Snapshot returns a view of the current state.
func (e *rocksEngine) Snapshot() (engine.Snapshot, error) {
	if !e.gate.enter() {
		return nil, engine.ErrClosed
	}
	defer e.gate.leave()
	s := &snapshot{e: e, gate: newGate(), at: e.h.snapshot()}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.snapshots[s] = struct{}{}
	return s, nil
}

func (e *rocksEngine) get(s engine.Space, at view, key []byte) ([]byte, bool, error) {
	var value [1][]byte
	_, err := e.getMany(s, at, [][]byte{key}, value[:], nil)
	return value[0], value[0] != nil, err
}

func (e *rocksEngine) getMany(s engine.Space, at view, keys, values [][]byte, mem *engine.Scratch) (int, error) {
	if err := checkSpace(s); err != nil {
		return 0, err
	}
	if !e.gate.enter() {
		return 0, engine.ErrClosed
	}
	defer e.gate.leave()
	n := min(len(keys), maxGetManyKeys)
	return e.h.get(s, at, keys[:n], values[:n], mem)
}

func (e *rocksEngine) scan(s engine.Space, at view, from, to []byte, fn func(key, value []byte) (bool, error)) error {
	if err := checkSpace(s); err != nil {
		return err
	}
	if !e.gate.enter() {
		return engine.ErrClosed
	}
	defer e.gate.leave()
	if to != nil && string(from) >= string(to) {
		return nil
	}
	sc := e.h.openScan(s, at, from, to)
	defer sc.close()
	return sc.each(func(key, value []byte) (bool, error) {
		if e.closing.Load() { // Close is waiting, and fn may be slow
			return false, engine.ErrClosed
		}
		return fn(key, value)
	})
}

// snapshot implements engine.Snapshot.
type snapshot struct {
	e  *rocksEngine
	at view
	// gate makes Close wait for in-flight reads before it releases the snapshot.
	gate gate
}

func (s *snapshot) Get(sp engine.Space, key []byte) ([]byte, bool, error) {
	if !s.gate.enter() {
		return nil, false, engine.ErrClosed
	}
	defer s.gate.leave()
	return s.e.get(sp, s.at, key)
}

func (s *snapshot) GetMany(sp engine.Space, keys, values [][]byte, mem *engine.Scratch) (int, error) {
	if !s.gate.enter() {
		return 0, engine.ErrClosed
	}
	defer s.gate.leave()
	return s.e.getMany(sp, s.at, keys, values, mem)
}

func (s *snapshot) Scan(sp engine.Space, from, to []byte, fn func(key, value []byte) (bool, error)) error {
	if !s.gate.enter() {
		return engine.ErrClosed
	}
	defer s.gate.leave()
	return s.e.scan(sp, s.at, from, to, fn)
}

// Close releases the snapshot, unless closing the engine has already released it.
func (s *snapshot) Close() error {
	if !s.gate.close() {
		return nil
	}
	s.e.mu.Lock()
	defer s.e.mu.Unlock()
	if _, open := s.e.snapshots[s]; open {
		delete(s.e.snapshots, s)
		s.e.h.release(s.at)
	}
	return nil
}
