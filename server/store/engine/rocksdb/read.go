//go:build rocksdb

package rocksdb

import (
	"metastore.io/metastore/server/store/engine"
)

// maxGetManyKeys is the maximum number of keys that one GetMany call looks up. It bounds memory use, because
// the values are briefly held twice, in RocksDB and in Go.
const maxGetManyKeys = 4096

// Get reads the latest value of a key.
func (e *rocksEngine) Get(s engine.Space, key []byte) ([]byte, bool, error) {
	return e.get(s, nil, key)
}

// GetMany reads the latest values of several keys. It takes no snapshot, because releasing one makes RocksDB
// rewrite every file that was moved to the last level without being compacted, which can be the whole store.
func (e *rocksEngine) GetMany(s engine.Space, keys, values [][]byte, mem *engine.ScratchAllocator) (int, error) {
	return e.getMany(s, nil, keys, values, mem)
}

// Scan calls fn for the rows in [from, to). It needs no snapshot to see a consistent view, because a RocksDB
// iterator does not see later writes.
func (e *rocksEngine) Scan(s engine.Space, from, to []byte, fn func(key, value []byte) (bool, error)) error {
	return e.scan(s, nil, from, to, fn)
}

// Snapshot returns a view of the current state.
func (e *rocksEngine) Snapshot() (engine.Snapshot, error) {
	if !e.callGate.tryEnter() {
		return nil, engine.ErrClosed
	}
	defer e.callGate.leave()
	s := &snapshot{engine: e, readGate: newInFlightCallGate(), native: e.native.newSnapshot()}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.openSnapshots[s] = struct{}{}
	return s, nil
}

func (e *rocksEngine) get(s engine.Space, at nativeSnapshot, key []byte) ([]byte, bool, error) {
	var value [1][]byte
	_, err := e.getMany(s, at, [][]byte{key}, value[:], nil)
	return value[0], value[0] != nil, err
}

func (e *rocksEngine) getMany(s engine.Space, at nativeSnapshot, keys, values [][]byte, mem *engine.ScratchAllocator) (int, error) {
	if err := validateSpace(s); err != nil {
		return 0, err
	}
	if !e.callGate.tryEnter() {
		return 0, engine.ErrClosed
	}
	defer e.callGate.leave()
	n := min(len(keys), maxGetManyKeys)
	n, err := e.native.getMany(s, at, keys[:n], values[:n], mem)
	e.budget.blockCache.recordRead(values[:n])
	return n, err
}

func (e *rocksEngine) scan(s engine.Space, at nativeSnapshot, from, to []byte, fn func(key, value []byte) (bool, error)) error {
	if err := validateSpace(s); err != nil {
		return err
	}
	if !e.callGate.tryEnter() {
		return engine.ErrClosed
	}
	defer e.callGate.leave()
	if to != nil && string(from) >= string(to) {
		return nil
	}
	sc := e.native.newChunkedIterator(s, at, from, to)
	defer sc.close()
	return sc.forEachRow(func(key, value []byte) (bool, error) {
		if e.isClosing.Load() { // stop early, because Close is waiting for this scan
			return false, engine.ErrClosed
		}
		return fn(key, value)
	})
}

// snapshot implements engine.Snapshot.
type snapshot struct {
	engine *rocksEngine
	native nativeSnapshot
	// readGate makes Close wait for in-flight reads before it releases the snapshot.
	readGate inFlightCallGate
}

func (s *snapshot) Get(sp engine.Space, key []byte) ([]byte, bool, error) {
	if !s.readGate.tryEnter() {
		return nil, false, engine.ErrClosed
	}
	defer s.readGate.leave()
	return s.engine.get(sp, s.native, key)
}

func (s *snapshot) GetMany(sp engine.Space, keys, values [][]byte, mem *engine.ScratchAllocator) (int, error) {
	if !s.readGate.tryEnter() {
		return 0, engine.ErrClosed
	}
	defer s.readGate.leave()
	return s.engine.getMany(sp, s.native, keys, values, mem)
}

func (s *snapshot) Scan(sp engine.Space, from, to []byte, fn func(key, value []byte) (bool, error)) error {
	if !s.readGate.tryEnter() {
		return engine.ErrClosed
	}
	defer s.readGate.leave()
	return s.engine.scan(sp, s.native, from, to, fn)
}

// Close releases the snapshot, unless closing the engine has already released it.
func (s *snapshot) Close() error {
	if !s.readGate.closeAndWait() {
		return nil
	}
	s.engine.mu.Lock()
	defer s.engine.mu.Unlock()
	if _, open := s.engine.openSnapshots[s]; open {
		delete(s.engine.openSnapshots, s)
		s.engine.native.releaseSnapshot(s.native)
	}
	return nil
}
