package keyindex

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
)

// An image is a file with the index of one moment, so that a start need not read every
// row. The header names the moment. The image is of use while the engine still has the
// rows of that moment; a start also reads the rows that came later. Integers
// are little endian, uvarints where no size is given.
//
//	image   = header block* trailer
//	header  = magic 8 | version 4 | prefix 4 | applied index 8 | its term 8 |
//	          revision 8 | compact revision 8 | keys 8 | crc 4
//	block   = size 4 | crc 4 | key* (size)
//	trailer = 0 (4) | sum 4; nothing follows
//
//	key     = length of the prefix that it shares with the key before it in the
//	          block | length of the rest | the rest | newest | older*
//	newest  = flags 1 | main | sub, if flagSub | of a live key: main - created,
//	          version; lease, if flagLease | number of older, if flagOlder
//	older   = main of the next newer one - main | sub << 1, 1 for a tombstone
//
// Keys ascend strictly, revisions of a key descend strictly. A crc is the CRC32C
// of what precedes it in the header, and of size and keys in a block; sum is the
// CRC32C of all crcs before it.
const (
	imageMagic   = "MSINDEX\n"
	imageVersion = 1

	imageHeaderBytes = 60
	blockHeaderBytes = 8
	// A block ends when it has imageBlockBytes. Its last key may make it longer, up to
	// maxImageBlockBytes.
	imageBlockBytes    = 256 << 10
	maxImageBlockBytes = 64 << 20

	flagTombstone = 1
	flagSub       = 2
	flagLease     = 4
	flagOlder     = 8
)

var (
	// ErrNoImage says that an image is intact but belongs to other rows.
	ErrNoImage = errors.New("mvcc: the image is not of these rows")
	// ErrImageDamaged says that an image does not verify.
	ErrImageDamaged = errors.New("mvcc: the image does not verify")
	// ErrLongKey says that there can be no image, since a key with its revisions is too long for it.
	ErrLongKey = errors.New("mvcc: a key with its revisions is too long for an image")
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// ImageHeader identifies the rows that an image describes.
type ImageHeader struct {
	Prefix uint32
	// AppliedIndex and AppliedTerm name the last applied entry of the log.
	AppliedIndex, AppliedTerm uint64
	Revision, CompactRevision int64

	keys uint64
}

// Keys is the approximate number of keys in the image.
func (h ImageHeader) Keys() int { return int(min(h.keys, maxExpectedKeys)) }

func (h ImageHeader) encode() []byte {
	b := append([]byte(nil), imageMagic...)
	b = binary.LittleEndian.AppendUint32(b, imageVersion)
	b = binary.LittleEndian.AppendUint32(b, h.Prefix)
	for _, v := range []uint64{h.AppliedIndex, h.AppliedTerm, uint64(h.Revision), uint64(h.CompactRevision), h.keys} {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

func decodeImageHeader(b []byte) (h ImageHeader, err error) {
	if string(b[:8]) != imageMagic || crc32.Checksum(b[:imageHeaderBytes-4], castagnoli) != binary.LittleEndian.Uint32(b[imageHeaderBytes-4:]) {
		return h, fmt.Errorf("offset 0: %w: the header", ErrImageDamaged)
	}
	if v := binary.LittleEndian.Uint32(b[8:]); v != imageVersion {
		return h, fmt.Errorf("%w: its format is version %d", ErrNoImage, v)
	}
	at := func(offset int) uint64 { return binary.LittleEndian.Uint64(b[offset:]) }
	return ImageHeader{
		Prefix: binary.LittleEndian.Uint32(b[12:]), AppliedIndex: at(16), AppliedTerm: at(24),
		Revision: int64(at(32)), CompactRevision: int64(at(40)), keys: at(48),
	}, nil
}

// imageWriter writes the blocks and the trailer.
type imageWriter struct {
	w io.Writer
	// block is the one that is being filled, with room for its header; last is its
	// block is being filled; it has room for its header. last is the last key in it.
	block, last []byte
	sum         uint32
}

func newImageWriter(w io.Writer) *imageWriter {
	iw := &imageWriter{w: w}
	iw.reset()
	return iw
}

func (w *imageWriter) reset() {
	w.block, w.last = append(w.block[:0], make([]byte, blockHeaderBytes)...), w.last[:0]
}

func (w *imageWriter) key(k *imageKey) error {
	w.block = k.appendTo(w.block, w.last)
	w.last = append(w.last[:0], k.key...)
	return w.add(nil, true)
}

// begin appends a key without its older revisions to part, which add takes later.
func (w *imageWriter) begin(part []byte, k *imageKey, older int) []byte {
	part = k.appendNewest(part, w.last, older)
	w.last = append(w.last[:0], k.key...)
	return part
}

// add appends encoded keys to the block. whole is false if the last one goes on in the
// next part.
func (w *imageWriter) add(part []byte, whole bool) error {
	w.block = append(w.block, part...)
	if whole && len(w.block) >= imageBlockBytes {
		return w.flush()
	}
	return w.checkSize()
}

func (w *imageWriter) checkSize() error {
	if size := len(w.block) - blockHeaderBytes; size > maxImageBlockBytes {
		return fmt.Errorf("%w: it takes %d bytes, %d are allowed", ErrLongKey, size, maxImageBlockBytes)
	}
	return nil
}

// flush writes the block and begins the next one.
func (w *imageWriter) flush() error {
	if err := w.checkSize(); err != nil {
		return err
	}
	binary.LittleEndian.PutUint32(w.block, uint32(len(w.block)-blockHeaderBytes))
	crc := imageCRC(w.block[:4], w.block[blockHeaderBytes:])
	binary.LittleEndian.PutUint32(w.block[4:], crc)
	w.sum = addCRC(w.sum, crc)
	_, err := w.w.Write(w.block)
	w.reset()
	return err
}

func (w *imageWriter) end() error {
	if len(w.block) > blockHeaderBytes {
		if err := w.flush(); err != nil {
			return err
		}
	}
	_, err := w.w.Write(binary.LittleEndian.AppendUint32(make([]byte, 4, blockHeaderBytes), w.sum))
	return err
}

// imageCRC is the checksum of a block.
func imageCRC(size, keys []byte) uint32 {
	return crc32.Update(crc32.Checksum(size, castagnoli), castagnoli, keys)
}

func addCRC(sum, crc uint32) uint32 {
	return crc32.Update(sum, castagnoli, binary.LittleEndian.AppendUint32(nil, crc))
}
