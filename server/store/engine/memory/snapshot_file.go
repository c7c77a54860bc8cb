package memory

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/bits"
	"slices"

	"metastore.io/metastore/server/store/engine"
)

// A snapshot file (named "dump" on disk) holds all rows as of one point in time. Integers are
// little endian.
//
//	file    = header block* trailer
//
//	header  = +---------------+------------+------------+
//	          | magic (8)     | version (4)| crc (4)    |
//	          +---------------+------------+------------+
//
//	block   = +---------+---------+-----------+---------+
//	          | kind (1)| space(1)| zero (2)  | size (4)|
//	          +---------+---------+-----------+---------+
//	          | rows (4)          | crc (4)             |
//	          +-------------------+---------------------+
//	          | payload (size)                          |
//	          +-----------------------------------------+
//
//	trailer = a block of its own kind whose payload is
//	          +---------------+------------+
//	          | all rows (8)  | sum (4)    |
//	          +---------------+------------+
//
// A payload is a sequence of rows, each encoded as (key length uvarint, value length uvarint,
// key, value). Keys are strictly ascending within a space, and blocks are ordered by space. The
// header's crc is the CRC32C of the preceding header bytes; a block's crc also covers its
// payload. sum is the CRC32C of all block crcs, which detects a missing or misplaced block.
// Nothing follows the trailer.
const (
	fileMagic   = "MSMEMDMP"
	fileVersion = 1

	headerBytes      = 16
	blockHeaderBytes = 16
	trailerBytes     = 12

	kindRows    = 1
	kindTrailer = 2

	// targetBlockBytes is the maximum size of a block that has more than one row.
	targetBlockBytes = 256 << 10
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// appendHeader appends a file header.
func appendHeader(dst []byte) []byte {
	start := len(dst)
	dst = append(dst, fileMagic...)
	dst = binary.LittleEndian.AppendUint32(dst, fileVersion)
	return binary.LittleEndian.AppendUint32(dst, crc32.Checksum(dst[start:], castagnoli))
}

// blockCRC returns the checksum of a block's header (excluding the crc field) and payload.
func blockCRC(header, payload []byte) uint32 {
	return crc32.Update(crc32.Checksum(header[:12], castagnoli), castagnoli, payload)
}

// addCRC folds a block's crc into the file checksum.
func addCRC(sum, crc uint32) uint32 {
	return crc32.Update(sum, castagnoli, binary.LittleEndian.AppendUint32(nil, crc))
}

// decoder reads a snapshot file sequentially.
type decoder struct {
	r io.Reader
	// offset is the position of the next unread byte. A length field that exceeds remainingBytes is treated
	// as corruption.
	offset, remaining int64
	sum               uint32
	rows              uint64
	space             engine.Space
	// lastKey is the previous key in the current space, or nil before the first.
	lastKey []byte
	payload []byte
}

// fileRow is one row of a snapshot file. key and value are valid only during the callback.
type fileRow struct {
	space      engine.Space
	key, value []byte
}

// decodeFile verifies a snapshot file of the given size and calls fn for each row in order. Corruption errors
// wrap engine.ErrCorrupt and include the offset.
func decodeFile(r io.Reader, size int64, fn func(fileRow)) error {
	d := &decoder{r: r, remaining: size}
	if err := d.header(); err != nil {
		return err
	}
	for {
		if done, err := d.block(fn); err != nil || done {
			return err
		}
	}
}

func corruptionError(offset int64, format string, args ...any) error {
	return fmt.Errorf("offset %d: %s: %w", offset, fmt.Sprintf(format, args...), engine.ErrCorrupt)
}

// read fills buf from the file.
func (d *decoder) read(buf []byte, what string) error {
	if int64(len(buf)) > d.remaining {
		return corruptionError(d.offset, "unexpected end of file in a %s", what)
	}
	if _, err := io.ReadFull(d.r, buf); err != nil {
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return corruptionError(d.offset, "unexpected end of file in a %s", what)
		}
		return fmt.Errorf("read a %s at offset %d: %w", what, d.offset, err)
	}
	d.offset += int64(len(buf))
	d.remaining -= int64(len(buf))
	return nil
}

func (d *decoder) header() error {
	var h [headerBytes]byte
	if err := d.read(h[:], "file header"); err != nil {
		return err
	}
	if string(h[:8]) != fileMagic {
		return corruptionError(0, "not a memory-engine snapshot file")
	}
	if crc32.Checksum(h[:12], castagnoli) != binary.LittleEndian.Uint32(h[12:]) {
		return corruptionError(0, "the file header does not match its checksum")
	}
	if v := binary.LittleEndian.Uint32(h[8:]); v != fileVersion {
		return fmt.Errorf("the snapshot file has format version %d, but this binary supports only version %d", v, fileVersion)
	}
	return nil
}

func (d *decoder) block(fn func(fileRow)) (done bool, err error) {
	start := d.offset
	var h [blockHeaderBytes]byte
	if err := d.read(h[:], "block header"); err != nil {
		return false, err
	}
	size := binary.LittleEndian.Uint32(h[4:])
	if int64(size) > d.remaining {
		return false, corruptionError(start, "a block has a size of %d bytes, but only %d bytes remain", size, d.remaining)
	}
	d.payload = slices.Grow(d.payload[:0], int(size))[:size]
	if err := d.read(d.payload, "block"); err != nil {
		return false, err
	}
	crc := binary.LittleEndian.Uint32(h[12:])
	if blockCRC(h[:], d.payload) != crc {
		return false, corruptionError(start, "a block does not match its checksum")
	}
	rows := binary.LittleEndian.Uint32(h[8:])
	switch h[0] {
	case kindRows:
		d.sum = addCRC(d.sum, crc)
		return false, d.rowsBlock(start, engine.Space(h[1]), rows, fn)
	case kindTrailer:
		return true, d.trailer(start)
	}
	return false, corruptionError(start, "unknown block kind %d", h[0])
}

func (d *decoder) rowsBlock(start int64, s engine.Space, rows uint32, fn func(fileRow)) error {
	if s >= engine.SpaceCount || s < d.space {
		return corruptionError(start, "invalid space %d after space %d", s, d.space)
	}
	if s != d.space {
		d.space, d.lastKey = s, nil
	}
	rest := d.payload
	for range rows {
		key, value, n := cutRow(rest)
		at := start + blockHeaderBytes + int64(len(d.payload)-len(rest))
		if n == 0 || n != rowLen(len(key), len(value)) {
			return corruptionError(at, "a row does not fit in its block")
		}
		if d.lastKey != nil && string(key) <= string(d.lastKey) {
			return corruptionError(at, "keys are not in ascending order")
		}
		fn(fileRow{s, key, value})
		d.lastKey = append(d.lastKey[:0], key...)
		if d.lastKey == nil {
			d.lastKey = []byte{}
		}
		rest = rest[n:]
	}
	if len(rest) != 0 {
		return corruptionError(start, "%d unexpected bytes follow the last row of a block", len(rest))
	}
	d.rows += uint64(rows)
	return nil
}

// appendRow appends an encoded row to a block's payload.
func appendRow(dst, key, value []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(key)))
	dst = binary.AppendUvarint(dst, uint64(len(value)))
	return append(append(dst, key...), value...)
}

// cutRow decodes the row at the start of b. n is its encoded length, or 0 if there is no valid row.
func cutRow(b []byte) (key, value []byte, n int) {
	keyLen, i := binary.Uvarint(b)
	if i <= 0 {
		return nil, nil, 0
	}
	valLen, j := binary.Uvarint(b[i:])
	if j <= 0 {
		return nil, nil, 0
	}
	rest := uint64(len(b) - i - j)
	if keyLen > rest || valLen > rest-keyLen {
		return nil, nil, 0
	}
	k := i + j
	v := k + int(keyLen)
	n = v + int(valLen)
	return b[k:v:v], b[v:n:n], n
}

// rowLen returns the encoded length of a row.
func rowLen(keyLen, valLen int) int {
	return uvarintLen(keyLen) + uvarintLen(valLen) + keyLen + valLen
}

func uvarintLen(n int) int { return max(1, (bits.Len(uint(n))+6)/7) }

func (d *decoder) trailer(start int64) error {
	if len(d.payload) != trailerBytes {
		return corruptionError(start, "the trailer has %d bytes, want %d", len(d.payload), trailerBytes)
	}
	if n := binary.LittleEndian.Uint64(d.payload); n != d.rows {
		return corruptionError(start, "the trailer counts %d rows, but the file holds %d", n, d.rows)
	}
	if binary.LittleEndian.Uint32(d.payload[8:]) != d.sum {
		return corruptionError(start, "the blocks do not match the checksum of the trailer")
	}
	if d.remaining != 0 {
		return corruptionError(d.offset, "%d unexpected bytes follow the trailer", d.remaining)
	}
	return nil
}
