package keyindex

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// ReadCheckpointHeader reads the header of a checkpoint. The error wraps ErrCheckpointMismatch or
// ErrCheckpointCorrupt if the checkpoint is unusable.
func ReadCheckpointHeader(checkpoint io.Reader) (CheckpointHeader, error) {
	var head [checkpointHeaderBytes]byte
	if _, err := io.ReadFull(checkpoint, head[:]); err != nil {
		return CheckpointHeader{}, wrapErrorWithOffset(0, err)
	}
	return decodeCheckpointHeader(head[:])
}

// ReadCheckpoint loads an index from the part of a checkpoint that follows the header h. The error wraps
// ErrCheckpointCorrupt if the checkpoint is unusable.
func ReadCheckpoint(checkpoint io.Reader, h CheckpointHeader) (*Index, error) {
	r := &checkpointReader{index: New(), input: checkpoint, header: h, nextBlockOffset: checkpointHeaderBytes}
	if err := r.loadIndex(); err != nil {
		return nil, err
	}
	return r.index, nil
}

// wrapErrorWithOffset adds the file offset to an I/O or format error.
func wrapErrorWithOffset(offset int64, err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = fmt.Errorf("%w: unexpected end of file", ErrCheckpointCorrupt)
	}
	return fmt.Errorf("offset %d: %w", offset, err)
}

// hashTableHeadroomDivisor sizes the hash table when a checkpoint with n keys is loaded: it gets room for
// n/hashTableHeadroomDivisor extra keys. Startup usually adds some keys, and growing the table is slow.
const hashTableHeadroomDivisor = 4

// maxPreallocatedKeys limits the number of keys for which memory is preallocated, because the key count in a
// checkpoint's header is not verified until all keys are read.
const maxPreallocatedKeys = 64 << 20

// checkpointReader loads a checkpoint into an empty index.
type checkpointReader struct {
	index  *Index
	input  io.Reader
	header CheckpointHeader
	// nextBlockOffset is the file offset of the next checkpoint block.
	nextBlockOffset int64
	// readKeyCount counts the keys read so far.
	readKeyCount   uint64
	crcOfBlockCRCs uint32
	currentBlock   []byte
	currentEntry   checkpointEntry
	// pendingLeafKeys buffers the most recently read keys until there are enough for one B+ tree leaf. They
	// are then stored together, so that they can share a prefix.
	pendingLeafKeys sortedKeyBuffer
	// keysToInsert holds the keys that have been read but not yet sent to the indexInserter. The keys at its
	// end are also in pendingLeafKeys, and cannot be sent until their bytes are stored in the key table.
	keysToInsert []hashedKey
	inserter     *indexInserter
}

func (r *checkpointReader) loadIndex() error {
	r.index.hashTable.reserve(uint32(r.header.KeyCount() + r.header.KeyCount()/hashTableHeadroomDivisor))
	r.inserter = newIndexInserter(r.index)
	err := r.readBlocks()
	r.inserter.closeAndWait()
	if err != nil {
		return wrapErrorWithOffset(r.nextBlockOffset, err)
	}
	r.inserter.finishTreeAndHashTable()
	return nil
}

func (r *checkpointReader) readBlocks() error {
	for {
		if done, err := r.readBlock(); err != nil {
			return err
		} else if done {
			break
		}
		r.sendKeysToInserter()
	}
	if r.readKeyCount != r.header.keyCount {
		return fmt.Errorf("%w: found %d keys, but the header says %d", ErrCheckpointCorrupt, r.readKeyCount, r.header.keyCount)
	}
	r.storePendingLeafKeys()
	r.sendKeysToInserter()
	return nil
}

// sendKeysToInserter passes the keys read so far to the indexInserter, except those still buffered in
// pendingLeafKeys.
func (r *checkpointReader) sendKeysToInserter() {
	n := len(r.keysToInsert) - len(r.pendingLeafKeys.ids)
	left := append(<-r.inserter.recycledSliceCh, r.keysToInsert[n:]...)
	r.inserter.batchCh <- keyInsertBatch{hashedKeys: r.keysToInsert[:n], keyTable: r.index.keyTable}
	r.keysToInsert = left
}

func (r *checkpointReader) readBlock() (done bool, err error) {
	var head [blockHeaderBytes]byte
	if _, err := io.ReadFull(r.input, head[:]); err != nil {
		return false, err
	}
	size := binary.LittleEndian.Uint32(head[:])
	crc := binary.LittleEndian.Uint32(head[4:])
	if size == 0 {
		return true, r.verifyTrailer(crc)
	}
	if size > maxCheckpointBlockBytes+checkpointBlockBytes {
		return false, fmt.Errorf("%w: block size %d exceeds the limit", ErrCheckpointCorrupt, size)
	}
	if uint64(cap(r.currentBlock)) < uint64(size) {
		r.currentBlock = make([]byte, size)
	}
	r.currentBlock = r.currentBlock[:size]
	if _, err := io.ReadFull(r.input, r.currentBlock); err != nil {
		return false, err
	}
	if blockCRC(head[:4], r.currentBlock) != crc {
		return false, fmt.Errorf("%w: block checksum mismatch", ErrCheckpointCorrupt)
	}
	r.crcOfBlockCRCs = accumulateBlockCRC(r.crcOfBlockCRCs, crc)
	d := checkpointEntryDecoder{remaining: r.currentBlock}
	d.failed = r.currentBlock[0] != 0 // the first key of a block must not be prefix-compressed
	for len(d.remaining) > 0 {
		if !r.readKey(&d) {
			return false, fmt.Errorf("%w: cannot decode key %d", ErrCheckpointCorrupt, r.readKeyCount)
		}
	}
	r.nextBlockOffset += blockHeaderBytes + int64(size)
	return false, nil
}

func (r *checkpointReader) verifyTrailer(sum uint32) error {
	if sum != r.crcOfBlockCRCs {
		return fmt.Errorf("%w: trailer checksum mismatch", ErrCheckpointCorrupt)
	}
	switch _, err := io.ReadFull(r.input, make([]byte, 1)); {
	case err == nil:
		return fmt.Errorf("%w: unexpected data after the trailer", ErrCheckpointCorrupt)
	case !errors.Is(err, io.EOF):
		return err
	}
	return nil
}

// readKey adds the next key to the index.
func (r *checkpointReader) readKey(d *checkpointEntryDecoder) bool {
	k := &r.currentEntry
	d.readEntry(k, r.readKeyCount == 0)
	at := k.newestRev
	invalidRevisions := at.Main > r.header.Revision || k.createRev < 0 || k.createRev > at.Main
	isLeasedTombstone := at.Tombstone && k.lease != 0
	if d.failed || invalidRevisions || k.version < 0 || isLeasedTombstone {
		return false
	}
	id := r.index.newRecordFromCheckpointEntry(k)
	r.keysToInsert = append(r.keysToInsert, hashedKey{id, r.index.hashKey(k.key)})
	r.readKeyCount++
	if r.pendingLeafKeys.add(id, k.key); len(r.pendingLeafKeys.ids) == fanout {
		r.storePendingLeafKeys()
	}
	return true
}

// storePendingLeafKeys stores the bytes of the buffered keys, which all belong to one B+ tree leaf, in the
// key table.
func (r *checkpointReader) storePendingLeafKeys() {
	r.index.keyTable.storeSortedKeys(&r.pendingLeafKeys)
	r.pendingLeafKeys.reset()
}
