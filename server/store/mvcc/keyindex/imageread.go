package keyindex

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// ReadImageHeader reads the beginning of an image. Errors wrap ErrNoImage or
// ErrImageDamaged where the image is of no use.
func ReadImageHeader(image io.Reader) (ImageHeader, error) {
	var head [imageHeaderBytes]byte
	if _, err := io.ReadFull(image, head[:]); err != nil {
		return ImageHeader{}, imageError(0, err)
	}
	return decodeImageHeader(head[:])
}

// ReadImage reads the index from an image, behind its header h. Errors wrap
// ErrImageDamaged where the image is of no use.
func ReadImage(image io.Reader, h ImageHeader) (*Index, error) {
	r := &imageReader{index: New(), r: image, h: h, offset: imageHeaderBytes}
	if err := r.read(); err != nil {
		return nil, err
	}
	return r.index, nil
}

// imageError adds the offset to an error of the disk or of the image.
func imageError(offset int64, err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = fmt.Errorf("%w: it ends there", ErrImageDamaged)
	}
	return fmt.Errorf("offset %d: %w", offset, err)
}

// newKeysShare says for how many new keys the hash table has room at first: this share of the
// image's keys. A start usually adds some, and the table grows slowly.
const newKeysShare = 4

// maxExpectedKeys bounds the memory that is taken before the keys are read.
const maxExpectedKeys = 64 << 20

// imageReader fills an empty index.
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
	// open are the last keys that were read; they are stored with the next ones.
	open sortedKeys
	// links are the keys that the linker has not got yet. The last of them are also in open.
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
		return fmt.Errorf("%w: it holds %d keys, the header says %d", ErrImageDamaged, r.keys, r.h.keys)
	}
	r.store()
	r.passOn()
	return nil
}

// passOn gives the linker the keys that are stored.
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
		return false, fmt.Errorf("%w: a block of %d bytes", ErrImageDamaged, size)
	}
	if uint64(cap(r.block)) < uint64(size) {
		r.block = make([]byte, size)
	}
	r.block = r.block[:size]
	if _, err := io.ReadFull(r.r, r.block); err != nil {
		return false, err
	}
	if imageCRC(head[:4], r.block) != crc {
		return false, fmt.Errorf("%w: a block", ErrImageDamaged)
	}
	r.sum = addCRC(r.sum, crc)
	d := imageDecoder{rest: r.block}
	d.bad = r.block[0] != 0 // the first key of a block shares nothing
	for len(d.rest) > 0 {
		if !r.readKey(&d) {
			return false, fmt.Errorf("%w: key %d does not decode", ErrImageDamaged, r.keys)
		}
	}
	r.offset += blockHeaderBytes + int64(size)
	return false, nil
}

func (r *imageReader) end(sum uint32) error {
	if sum != r.sum {
		return fmt.Errorf("%w: the trailer", ErrImageDamaged)
	}
	switch _, err := io.ReadFull(r.r, make([]byte, 1)); {
	case err == nil:
		return fmt.Errorf("%w: bytes follow the trailer", ErrImageDamaged)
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

// store stores the open keys. All of them belong to the same leaf.
func (r *imageReader) store() {
	r.index.keys.storeSorted(&r.open)
	r.open.reset()
}
