package keyindex

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
)

// An index checkpoint is a file with the index at one revision, so that startup does not have to scan every
// row. The header identifies that state. The checkpoint is usable as long as the engine still has the rows of
// that state; startup replays the rows written since. Integers are little endian, or uvarints where no size
// is given.
//
//	file    = header block* trailer
//	header  = magic 8 | version 4 | prefix 4 | applied index 8 | applied term 8 |
//	          revision 8 | compact revision 8 | keys 8 | crc 4
//	block   = size 4 | crc 4 | key* (size)
//	trailer = 0 (4) | sum 4; nothing follows
//
//	key     = length of the prefix shared with the previous key in the block |
//	          length of the suffix | suffix | newest | older*
//	newest  = flags 1 | main | sub, if entryFlagHasSubRev | for a live key: main - created,
//	          version, row bytes; lease, if entryFlagHasLease | number of older, if entryFlagHasOlderRevs
//	older   = main of the next newer revision - main | sub << 1, 1 for a tombstone |
//	          row bytes, except for a tombstone
//
// Keys are strictly ascending, and the revisions of a key strictly descending. The header's crc is the
// CRC-32C of the preceding fields, and a block's crc that of its size and keys. sum is the CRC-32C of all
// block crcs. Version 1 lacked the row bytes; such a checkpoint is ignored, and the index is rebuilt.
const (
	checkpointMagic   = "MSINDEX\n"
	checkpointVersion = 2

	checkpointHeaderBytes = 60
	blockHeaderBytes      = 8
	// A checkpoint block is written out once it reaches checkpointBlockBytes. A key is never split across
	// blocks, so the last key may extend the block up to maxCheckpointBlockBytes.
	checkpointBlockBytes    = 256 << 10
	maxCheckpointBlockBytes = 64 << 20

	entryFlagTombstone    = 1
	entryFlagHasSubRev    = 2
	entryFlagHasLease     = 4
	entryFlagHasOlderRevs = 8
)

var (
	// ErrCheckpointMismatch means that a checkpoint is intact but does not match the stored rows.
	ErrCheckpointMismatch = errors.New("mvcc: the index checkpoint does not match the stored data")
	// ErrCheckpointCorrupt means that a checkpoint is truncated, malformed or fails its checksums.
	ErrCheckpointCorrupt = errors.New("mvcc: the index checkpoint is corrupt")
	// ErrKeyHistoryTooLarge means that a key with its revisions does not fit into a checkpoint block.
	ErrKeyHistoryTooLarge = errors.New("mvcc: the history of a key is too large for an index checkpoint")
)

var crc32cTable = crc32.MakeTable(crc32.Castagnoli)

// CheckpointHeader is the header of an index checkpoint file. It identifies the keyspace, Raft index and
// revision at which the checkpoint was taken.
type CheckpointHeader struct {
	KeyspacePrefix uint32
	// AppliedIndex and AppliedTerm identify the last applied Raft entry.
	AppliedIndex, AppliedTerm uint64
	// CompactRevision is the latest compaction that had finished.
	Revision, CompactRevision int64

	keyCount uint64
}

// KeyCount returns the number of keys in the checkpoint, capped at maxPreallocatedKeys.
func (h CheckpointHeader) KeyCount() int { return int(min(h.keyCount, maxPreallocatedKeys)) }

func (h CheckpointHeader) encode() []byte {
	b := append([]byte(nil), checkpointMagic...)
	b = binary.LittleEndian.AppendUint32(b, checkpointVersion)
	b = binary.LittleEndian.AppendUint32(b, h.KeyspacePrefix)
	for _, v := range []uint64{h.AppliedIndex, h.AppliedTerm, uint64(h.Revision), uint64(h.CompactRevision), h.keyCount} {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, crc32cTable))
}

func decodeCheckpointHeader(b []byte) (h CheckpointHeader, err error) {
	if string(b[:8]) != checkpointMagic ||
		crc32.Checksum(b[:checkpointHeaderBytes-4], crc32cTable) != binary.LittleEndian.Uint32(b[checkpointHeaderBytes-4:]) {
		return h, fmt.Errorf("offset 0: %w: invalid header", ErrCheckpointCorrupt)
	}
	if v := binary.LittleEndian.Uint32(b[8:]); v != checkpointVersion {
		return h, fmt.Errorf("%w: unsupported format version %d", ErrCheckpointMismatch, v)
	}
	at := func(offset int) uint64 { return binary.LittleEndian.Uint64(b[offset:]) }
	return CheckpointHeader{
		KeyspacePrefix: binary.LittleEndian.Uint32(b[12:]), AppliedIndex: at(16), AppliedTerm: at(24),
		Revision: int64(at(32)), CompactRevision: int64(at(40)), keyCount: at(48),
	}, nil
}

// checkpointBlockWriter writes the blocks and the trailer of a checkpoint.
type checkpointBlockWriter struct {
	w io.Writer
	// currentBlock is the checkpoint block being filled, including space for its header. lastKey is the last
	// key in that block, against which the next key is prefix-compressed.
	currentBlock, lastKey []byte
	crcOfBlockCRCs        uint32
}

func newCheckpointBlockWriter(w io.Writer) *checkpointBlockWriter {
	iw := &checkpointBlockWriter{w: w}
	iw.resetBlock()
	return iw
}

func (w *checkpointBlockWriter) resetBlock() {
	w.currentBlock = append(w.currentBlock[:0], make([]byte, blockHeaderBytes)...)
	w.lastKey = w.lastKey[:0]
}

func (w *checkpointBlockWriter) writeKey(k *checkpointEntry) error {
	w.currentBlock = k.appendTo(w.currentBlock, w.lastKey)
	w.lastKey = append(w.lastKey[:0], k.key...)
	return w.appendEncodedKeys(nil, true)
}

// appendKeyHeader appends the encoding of a checkpoint entry to part, up to but excluding its older
// revisions. The caller appends those and then passes part to appendEncodedKeys.
func (w *checkpointBlockWriter) appendKeyHeader(part []byte, k *checkpointEntry, older int) []byte {
	part = k.appendWithoutOlderRevs(part, w.lastKey, older)
	w.lastKey = append(w.lastKey[:0], k.key...)
	return part
}

// appendEncodedKeys appends encoded entries to the current checkpoint block. complete must be false if the
// last entry continues in the next call, because a block cannot end within an entry.
func (w *checkpointBlockWriter) appendEncodedKeys(part []byte, complete bool) error {
	w.currentBlock = append(w.currentBlock, part...)
	if complete && len(w.currentBlock) >= checkpointBlockBytes {
		return w.flushBlock()
	}
	return w.checkBlockSize()
}

func (w *checkpointBlockWriter) checkBlockSize() error {
	if size := len(w.currentBlock) - blockHeaderBytes; size > maxCheckpointBlockBytes {
		return fmt.Errorf("%w: the encoded size is %d bytes, the limit is %d", ErrKeyHistoryTooLarge, size, maxCheckpointBlockBytes)
	}
	return nil
}

// flushBlock writes the current block and starts a new one.
func (w *checkpointBlockWriter) flushBlock() error {
	if err := w.checkBlockSize(); err != nil {
		return err
	}
	binary.LittleEndian.PutUint32(w.currentBlock, uint32(len(w.currentBlock)-blockHeaderBytes))
	crc := blockCRC(w.currentBlock[:4], w.currentBlock[blockHeaderBytes:])
	binary.LittleEndian.PutUint32(w.currentBlock[4:], crc)
	w.crcOfBlockCRCs = accumulateBlockCRC(w.crcOfBlockCRCs, crc)
	_, err := w.w.Write(w.currentBlock)
	w.resetBlock()
	return err
}

func (w *checkpointBlockWriter) writeTrailer() error {
	if len(w.currentBlock) > blockHeaderBytes {
		if err := w.flushBlock(); err != nil {
			return err
		}
	}
	_, err := w.w.Write(binary.LittleEndian.AppendUint32(make([]byte, 4, blockHeaderBytes), w.crcOfBlockCRCs))
	return err
}

// blockCRC returns the checksum of a block.
func blockCRC(size, keys []byte) uint32 {
	return crc32.Update(crc32.Checksum(size, crc32cTable), crc32cTable, keys)
}

func accumulateBlockCRC(sum, crc uint32) uint32 {
	return crc32.Update(sum, crc32cTable, binary.LittleEndian.AppendUint32(nil, crc))
}
