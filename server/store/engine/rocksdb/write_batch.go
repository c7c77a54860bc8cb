//go:build rocksdb

package rocksdb

import (
	"encoding/binary"

	"metastore.io/metastore/server/store/engine"
)

// RocksDB's write batch encoding (db/write_batch.cc), little endian:
//
//	batch  = sequence (8, set by RocksDB) | operations (4) | operation*
//	put    = batchTagPut    | column family varint | key | value
//	delete = batchTagDelete | column family varint | key
//
// Keys and values are prefixed with their lengths as varints. Building the encoding in Go takes one cgo call
// per batch instead of one per operation.
const (
	batchTagDelete = 0x4
	batchTagPut    = 0x5

	batchHeaderBytes = 12
)

// writeBatchEncoder encodes write batches into a reused buffer.
type writeBatchEncoder struct {
	encodedBatch []byte
	// opCount counts the operations in encodedBatch.
	opCount uint32
	// columnFamilyIDBySpace holds the column family ID of each space.
	columnFamilyIDBySpace [engine.SpaceCount]uint32
}

// rowReader lets a writeBatchEncoder read the database, which it needs to expand a range delete into point
// deletes.
type rowReader interface {
	// scan calls fn for the current rows in [from, to).
	scan(s engine.Space, from, to []byte, fn func(key, value []byte) (bool, error)) error
}

// encode converts a batch to RocksDB's write batch format. The result must be written before any other write,
// because range deletes are expanded to the keys that exist now.
func (w *writeBatchEncoder) encode(b *engine.Batch, rows rowReader) ([]byte, error) {
	w.encodedBatch = append(w.encodedBatch[:0], make([]byte, batchHeaderBytes)...)
	w.opCount = 0
	i := 0
	err := b.ForEachOp(func(op engine.Op) error {
		defer func() { i++ }()
		if err := validateSpace(op.Space); err != nil {
			return err
		}
		switch op.Kind {
		case engine.OpPut:
			w.appendOp(batchTagPut, op.Space, op.Key, op.Value)
		case engine.OpDelete:
			w.appendOp(batchTagDelete, op.Space, op.Key)
		case engine.OpDeleteRange:
			return w.deleteRange(b, i, op, rows)
		}
		return nil
	})
	binary.LittleEndian.PutUint32(w.encodedBatch[8:], w.opCount)
	return w.encodedBatch, err
}

// deleteRange encodes operation i of the batch, a range delete, as one point delete per key.
//
// It avoids RocksDB's range tombstones for two reasons. They slow down reads until a compaction removes them,
// and RocksDB 7.8 iterators that check for them can stop silently at a corrupt SST file
// (https://github.com/facebook/rocksdb/pull/11782). This engine's iterators skip that check; see At in
// shim.cc.
func (w *writeBatchEncoder) deleteRange(b *engine.Batch, i int, op engine.Op, rows rowReader) error {
	one := func(key, _ []byte) (bool, error) {
		w.appendOp(batchTagDelete, op.Space, key)
		return true, nil
	}
	if err := rows.scan(op.Space, op.Key, op.RangeEnd, one); err != nil {
		return err
	}
	return forEachEarlierPutInRange(b, i, op, one)
}

// forEachEarlierPutInRange calls fn for each put that precedes the range delete op in the batch and whose key
// is in the deleted range. i is the index of op in the batch.
func forEachEarlierPutInRange(b *engine.Batch, i int, op engine.Op, fn func(key, value []byte) (bool, error)) error {
	return b.ForEachOp(func(p engine.Op) error {
		i--
		if i < 0 || p.Kind != engine.OpPut || p.Space != op.Space {
			return nil
		}
		pastEnd := op.RangeEnd != nil && string(p.Key) >= string(op.RangeEnd)
		if string(p.Key) < string(op.Key) || pastEnd {
			return nil
		}
		_, err := fn(p.Key, p.Value)
		return err
	})
}

func (w *writeBatchEncoder) appendOp(tag byte, s engine.Space, parts ...[]byte) {
	w.opCount++
	w.encodedBatch = append(w.encodedBatch, tag)
	w.encodedBatch = binary.AppendUvarint(w.encodedBatch, uint64(w.columnFamilyIDBySpace[s]))
	for _, p := range parts {
		w.encodedBatch = binary.AppendUvarint(w.encodedBatch, uint64(len(p)))
		w.encodedBatch = append(w.encodedBatch, p...)
	}
}

// releaseOversizedBuffer drops the encoding buffer if an unusually large batch has grown it, so that its
// memory can be freed.
func (w *writeBatchEncoder) releaseOversizedBuffer() {
	if cap(w.encodedBatch) > maxRetainedBatchBytes {
		w.encodedBatch = nil
	}
}

const maxRetainedBatchBytes = 4 << 20
