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
		return CheckpointHeader{}, checkpointError(0, err)
	}
	return decodeCheckpointHeader(head[:])
}

// ReadCheckpoint loads an index from the part of a checkpoint that follows the header h. The error wraps
// ErrCheckpointCorrupt if the checkpoint is unusable.
func ReadCheckpoint(checkpoint io.Reader, h CheckpointHeader) (*Index, error) {
	r := &checkpointReader{index: New(), r: checkpoint, h: h, offset: checkpointHeaderBytes}
	if err := r.read(); err != nil {
		return nil, err
	}
	return r.index, nil
}

// checkpointError adds the file offset to an I/O or format error.
func checkpointError(offset int64, err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = fmt.Errorf("%w: unexpected end of file", ErrCheckpointCorrupt)
	}
	return fmt.Errorf("offset %d: %w", offset, err)
}

// The hash table is sized for 1/headroomDivisor more keys than the checkpoint has, because startup usually
// adds some and the table grows slowly.
const headroomDivisor = 4

// maxExpectedKeys limits the memory that is preallocated based on the header alone.
const maxExpectedKeys = 64 << 20

// checkpointReader loads a checkpoint into an empty index.
type checkpointReader struct {
	index *Index
	r     io.Reader
	h     CheckpointHeader
	// offset is the start of the next block. readKeyCount counts the keys read so far.
	offset int64
	keys   uint64
	sum    uint32
	block  []byte
	key    keyEntry
	// unstored holds the most recently read keys, whose bytes are stored once they fill a leaf.
	unstored sortedKeys
	// links holds the keys not yet sent to the inserter. The last of them are also in pendingLeafKeys.
	links  []hashedKey
	linker *linker
}

func (r *checkpointReader) read() error {
	r.index.table.reserve(uint32(r.h.Keys() + r.h.Keys()/headroomDivisor))
	r.linker = newLinker(r.index)
	err := r.readBlocks()
	r.linker.end()
	if err != nil {
		return checkpointError(r.offset, err)
	}
	r.linker.finish()
	return nil
}

func (r *checkpointReader) readBlocks() error {
	for {
		if done, err := r.readBlock(); err != nil {
			return err
		} else if done {
			break
		}
		r.sendToLinker()
	}
	if r.keys != r.h.keys {
		return fmt.Errorf("%w: found %d keys, but the header says %d", ErrCheckpointCorrupt, r.keys, r.h.keys)
	}
	r.store()
	r.sendToLinker()
	return nil
}

// sendToLinker passes the keys whose bytes are stored to the inserter.
func (r *checkpointReader) sendToLinker() {
	n := len(r.links) - len(r.unstored.ids)
	left := append(<-r.linker.spare, r.links[n:]...)
	r.linker.batches <- linkBatch{links: r.links[:n], keys: r.index.keys}
	r.links = left
}

func (r *checkpointReader) readBlock() (done bool, err error) {
	var head [blockHeaderBytes]byte
	if _, err := io.ReadFull(r.r, head[:]); err != nil {
		return false, err
	}
	size, crc := binary.LittleEndian.Uint32(head[:]), binary.LittleEndian.Uint32(head[4:])
	if size == 0 {
		return true, r.end(crc)
	}
	if size > maxCheckpointBlockBytes+checkpointBlockBytes {
		return false, fmt.Errorf("%w: block size %d exceeds the limit", ErrCheckpointCorrupt, size)
	}
	if uint64(cap(r.block)) < uint64(size) {
		r.block = make([]byte, size)
	}
	r.block = r.block[:size]
	if _, err := io.ReadFull(r.r, r.block); err != nil {
		return false, err
	}
	if blockCRC(head[:4], r.block) != crc {
		return false, fmt.Errorf("%w: block checksum mismatch", ErrCheckpointCorrupt)
	}
	r.sum = addCRC(r.sum, crc)
	d := entryDecoder{rest: r.block}
	d.failed = r.block[0] != 0 // the first key of a block has no shared prefix
	for len(d.rest) > 0 {
		if !r.readKey(&d) {
			return false, fmt.Errorf("%w: cannot decode key %d", ErrCheckpointCorrupt, r.keys)
		}
	}
	r.offset += blockHeaderBytes + int64(size)
	return false, nil
}

func (r *checkpointReader) end(sum uint32) error {
	if sum != r.sum {
		return fmt.Errorf("%w: trailer checksum mismatch", ErrCheckpointCorrupt)
	}
	switch _, err := io.ReadFull(r.r, make([]byte, 1)); {
	case err == nil:
		return fmt.Errorf("%w: unexpected data after the trailer", ErrCheckpointCorrupt)
	case !errors.Is(err, io.EOF):
		return err
	}
	return nil
}

// readKey adds the next key to the index.
func (r *checkpointReader) readKey(d *entryDecoder) bool {
	k := &r.key
	d.next(k, r.keys == 0)
	at := k.newest
	if d.failed || at.Main > r.h.Revision || k.created < 0 || k.created > at.Main || k.version < 0 || at.Tombstone && k.lease != 0 {
		return false
	}
	id := r.index.recordFromEntry(k)
	r.links = append(r.links, hashedKey{id, r.index.hash(k.key)})
	r.keys++
	if r.unstored.add(id, k.key); len(r.unstored.ids) == fanout {
		r.store()
	}
	return true
}

// store stores the bytes of pendingLeafKeys, which all belong to one leaf.
func (r *checkpointReader) store() {
	r.index.keys.storeSorted(&r.unstored)
	r.unstored.reset()
}
