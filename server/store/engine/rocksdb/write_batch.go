//go:build rocksdb

package rocksdb

import (
	"encoding/binary"

	"metastore.io/metastore/server/store/engine"
)

// RocksDB's write batch encoding (db/write_batch.cc), little endian:
//
//	batch  = sequence (8, set by RocksDB) | operations (4) | operation*
//	put    = tagPut    | column family varint | key | value
//	delete = tagDelete | column family varint | key
//
// Keys and values are prefixed with their lengths as varints. Building the encoding in Go takes one cgo call
// per batch instead of one per operation.
const (
	tagDelete = 0x4
	tagPut    = 0x5

	batchHeaderBytes = 12
)

// batchBuilder encodes write batches into a reused buffer.
type batchBuilder struct {
	rep []byte
	// opCount counts the operations in encodedBatch.
	ops uint32
	// families holds the column family ID of each space.
	families [engine.SpaceCount]uint32
}

// rowReader gives a batchBuilder read access to the database.
type rowReader interface {
	// scan reads the latest rows.
	scan(s engine.Space, from, to []byte, fn func(key, value []byte) (bool, error)) error
}

// build encodes a batch. The result must be written before any other write.
func (w *batchBuilder) build(b *engine.Batch, rows rowReader) ([]byte, error) {
	w.rep, w.ops = append(w.rep[:0], make([]byte, batchHeaderBytes)...), 0
	i := 0
	err := b.Each(func(op engine.Op) error {
		defer func() { i++ }()
		if err := checkSpace(op.Space); err != nil {
			return err
		}
		switch op.Kind {
		case engine.OpPut:
			w.add(tagPut, op.Space, op.Key, op.Value)
		case engine.OpDelete:
			w.add(tagDelete, op.Space, op.Key)
		case engine.OpDeleteRange:
			return w.deleteRange(b, i, op, rows)
		}
		return nil
	})
	binary.LittleEndian.PutUint32(w.rep[8:], w.ops)
	return w.rep, err
}

// deleteRange encodes operation i of the batch, a range delete, as point deletes. RocksDB's range tombstones
// would slow down every read of their space until a compaction removes them. In addition, RocksDB 7.8
// iterators that check for range tombstones stop without an error if the next SST file is corrupt
// (https://github.com/facebook/rocksdb/pull/11782). So this engine writes no range tombstones, and its
// iterators ignore them; see At in shim.cc.
func (w *batchBuilder) deleteRange(b *engine.Batch, i int, op engine.Op, rows rowReader) error {
	one := func(key, _ []byte) (bool, error) {
		w.add(tagDelete, op.Space, key)
		return true, nil
	}
	if err := rows.scan(op.Space, op.Key, op.To, one); err != nil {
		return err
	}
	return putsBefore(b, i, op, one)
}

// putsBefore calls fn for each row in op's range that the batch puts before operation i.
func putsBefore(b *engine.Batch, i int, op engine.Op, fn func(key, value []byte) (bool, error)) error {
	return b.Each(func(p engine.Op) error {
		i--
		if i < 0 || p.Kind != engine.OpPut || p.Space != op.Space ||
			string(p.Key) < string(op.Key) || (op.To != nil && string(p.Key) >= string(op.To)) {
			return nil
		}
		_, err := fn(p.Key, p.Value)
		return err
	})
}

func (w *batchBuilder) add(tag byte, s engine.Space, parts ...[]byte) {
	w.ops++
	w.rep = append(w.rep, tag)
	w.rep = binary.AppendUvarint(w.rep, uint64(w.families[s]))
	for _, p := range parts {
		w.rep = binary.AppendUvarint(w.rep, uint64(len(p)))
		w.rep = append(w.rep, p...)
	}
}

// shrink releases the buffer after an unusually large batch.
func (w *batchBuilder) shrink() {
	if cap(w.rep) > maxRetainedBatchBytes {
		w.rep = nil
	}
}

const maxRetainedBatchBytes = 4 << 20
