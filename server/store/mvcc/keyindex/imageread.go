package keyindex

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// ReadCheckpointHeader reads the header of a checkpoint. The error wraps ErrCheckpointMismatch or
// ErrCheckpointCorrupt if the checkpoint is unusable.
func ReadImageHeader(image io.Reader) (ImageHeader, error) {
	var head [imageHeaderBytes]byte
	if _, err := io.ReadFull(image, head[:]); err != nil {
		return ImageHeader{}, imageError(0, err)
	}
	return decodeImageHeader(head[:])
}

// ReadCheckpoint loads an index from the part of a checkpoint that follows the header h. The error wraps
// ErrCheckpointCorrupt if the checkpoint is unusable.
func ReadImage(image io.Reader, h ImageHeader) (*Index, error) {
	r := &imageReader{index: New(), r: image, h: h, offset: imageHeaderBytes}
	if err := r.read(); err != nil {
		return nil, err
	}
	return r.index, nil
}

// checkpointError adds the file offset to an I/O or format error.
func imageError(offset int64, err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = fmt.Errorf("%w: unexpected end of file", ErrImageDamaged)
	}
	return fmt.Errorf("offset %d: %w", offset, err)
}

// The hash table is sized for 1/headroomDivisor more keys than the checkpoint has, because startup usually
// adds some and the table grows slowly.
const newKeysShare = 4

// maxExpectedKeys limits the memory that is preallocated based on the header alone.
const maxExpectedKeys = 64 << 20

// checkpointReader loads a checkpoint into an empty index.
type imageReader struct {
	index *Index
	r     io.Reader
	h     ImageHeader
	// offset is the start of the next block. keys counts the keys read so far.
	offset int64
	keys   uint64
	sum    uint32
	block  []byte
	key    imageKey
	// unstored holds the most recently read keys, whose bytes are stored once they fill a leaf.
	open sortedKeys
	// links holds the keys not yet sent to the linker. The last of them are also in unstored.
	links  []hashedKey
	linker *imageLinker
}

func (r *imageReader) read() error {
	r.index.table.expect(uint32(r.h.Keys() + r.h.Keys()/newKeysShare))
	r.linker = newImageLinker(r.index)
	err := r.readBlocks()
	r.linker.end()
	if err != nil {
		return imageError(r.offset, err)
	}
	r.linker.finish()
	return nil
}

func (r *imageReader) readBlocks() error {
	for {
		if done, err := r.readBlock(); err != nil {
			return err
		} else if done {
			break
		}
		r.passOn()
	}
	if r.keys != r.h.keys {
		return fmt.Errorf("%w: found %d keys, but the header says %d", ErrImageDamaged, r.keys, r.h.keys)
	}
	r.store()
	r.passOn()
	return nil
}

// sendToLinker passes the keys whose bytes are stored to the linker.
func (r *imageReader) passOn() {
	n := len(r.links) - len(r.open.ids)
	left := append(<-r.linker.spare, r.links[n:]...)
	r.linker.batches <- imageBatch{links: r.links[:n], keys: r.index.keys}
	r.links = left
}

func (r *imageReader) readBlock() (done bool, err error) {
	var head [blockHeaderBytes]byte
	if _, err := io.ReadFull(r.r, head[:]); err != nil {
		return false, err
	}
	size, crc := binary.LittleEndian.Uint32(head[:]), binary.LittleEndian.Uint32(head[4:])
	if size == 0 {
		return true, r.end(crc)
	}
	if size > maxImageBlockBytes+imageBlockBytes {
		return false, fmt.Errorf("%w: block size %d exceeds the limit", ErrImageDamaged, size)
	}
	if uint64(cap(r.block)) < uint64(size) {
		r.block = make([]byte, size)
	}
	r.block = r.block[:size]
	if _, err := io.ReadFull(r.r, r.block); err != nil {
		return false, err
	}
	if imageCRC(head[:4], r.block) != crc {
		return false, fmt.Errorf("%w: block checksum mismatch", ErrImageDamaged)
	}
	r.sum = addCRC(r.sum, crc)
	d := imageDecoder{rest: r.block}
	d.bad = r.block[0] != 0 // the first key of a block has no shared prefix
	for len(d.rest) > 0 {
		if !r.readKey(&d) {
			return false, fmt.Errorf("%w: cannot decode key %d", ErrImageDamaged, r.keys)
		}
	}
	r.offset += blockHeaderBytes + int64(size)
	return false, nil
}

func (r *imageReader) end(sum uint32) error {
	if sum != r.sum {
		return fmt.Errorf("%w: trailer checksum mismatch", ErrImageDamaged)
	}
	switch _, err := io.ReadFull(r.r, make([]byte, 1)); {
	case err == nil:
		return fmt.Errorf("%w: unexpected data after the trailer", ErrImageDamaged)
	case !errors.Is(err, io.EOF):
		return err
	}
	return nil
}

// readKey adds the next key to the index.
func (r *imageReader) readKey(d *imageDecoder) bool {
	k := &r.key
	d.next(k, r.keys == 0)
	at := k.newest
	if d.bad || at.Main > r.h.Revision || k.created < 0 || k.created > at.Main || k.version < 0 || at.Tombstone && k.lease != 0 {
		return false
	}
	id := r.index.begin(k)
	r.links = append(r.links, hashedKey{id, r.index.hash(k.key)})
	r.keys++
	if r.open.add(id, k.key); len(r.open.ids) == fanout {
		r.store()
	}
	return true
}

// store stores the bytes of the unstored keys, which all belong to one leaf.
func (r *imageReader) store() {
	r.index.keys.storeSorted(&r.open)
	r.open.reset()
}
