package mvcc

import (
	"google.golang.org/protobuf/encoding/protowire"

	"metastore.io/metastore/server/store/mvcc/keyindex"
)

// RowBytes returns the total size of the keys and values of all rows. The store tracks it because an on-disk
// engine keeps deleted rows until it rewrites its files, and cannot tell how many of its bytes are in use.
func (s *Store) RowBytes() int64 { return s.rowBytes.Load() }

// rowSizeBytes returns the size of the engine key and the row of a revision of key. The row of a tombstone
// holds only the key.
func rowSizeBytes(at Revision, key []byte) int64 {
	if at.Tombstone {
		return int64(rowKeyLen + 1 + 1 + protowire.SizeBytes(len(key)))
	}
	return rowKeyLen + int64(at.RowBytes)
}

// indexedRowBytes returns the size of the rows of a key's revisions at the positions [from, to), oldest
// first. Only the apply goroutine may call it.
func (s *Store) indexedRowBytes(id keyindex.KeyID, from, to int) (n int64) {
	mem := s.writer.buffers
	for i := from; i < to; i++ {
		at := s.index.NthRevision(id, i)
		if at.Tombstone {
			mem.scratchKey = s.index.AppendKey(mem.scratchKey[:0], id)
		}
		n += rowSizeBytes(at, mem.scratchKey)
	}
	return n
}
