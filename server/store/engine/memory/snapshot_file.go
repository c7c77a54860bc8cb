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
	snapshotFileMagic   = "MSMEMDMP"
	snapshotFileVersion = 1

	fileHeaderBytes  = 16
	blockHeaderBytes = 16
	trailerBytes     = 12

	blockKindRows    = 1
	blockKindTrailer = 2

	// targetBlockBytes is the size limit of a block in the snapshot file. A block exceeds it only if it holds
	// a single, larger row.
	targetBlockBytes = 256 << 10
)

var crc32cTable = crc32.MakeTable(crc32.Castagnoli)

// appendFileHeader appends the header of a snapshot file (magic, format version and CRC) to dst.
func appendFileHeader(dst []byte) []byte {
	start := len(dst)
	dst = append(dst, snapshotFileMagic...)
	dst = binary.LittleEndian.AppendUint32(dst, snapshotFileVersion)
	return binary.LittleEndian.AppendUint32(dst, crc32.Checksum(dst[start:], crc32cTable))
}

// blockCRC returns the checksum of a block's header (excluding the crc field) and payload.
func blockCRC(header, payload []byte) uint32 {
	return crc32.Update(crc32.Checksum(header[:12], crc32cTable), crc32cTable, payload)
}

// updateFileChecksum folds a block's crc into the file checksum.
func updateFileChecksum(sum, crc uint32) uint32 {
	return crc32.Update(sum, crc32cTable, binary.LittleEndian.AppendUint32(nil, crc))
}

// snapshotFileDecoder reads a snapshot file sequentially.
type snapshotFileDecoder struct {
	reader io.Reader
	// offset is the file position of the next unread byte, and remainingBytes is the number of bytes after
	// it. A length field that exceeds remainingBytes is treated as corruption.
	offset, remainingBytes int64
	fileChecksum           uint32
	decodedRowCount        uint64
	currentSpace           engine.Space
	// lastKey is the most recently decoded key of currentSpace, or nil before its first key. It is used to
	// verify that keys are ascending.
	lastKey      []byte
	blockPayload []byte
}

// snapshotFileRow is one row of a snapshot file. key and value are valid only during the callback of
// decodeSnapshotFile.
type snapshotFileRow struct {
	space      engine.Space
	key, value []byte
}

// decodeSnapshotFile verifies a snapshot file of the given size and calls fn for each row in order.
// Corruption errors wrap engine.ErrCorrupt and include the offset.
func decodeSnapshotFile(r io.Reader, size int64, fn func(snapshotFileRow)) error {
	d := &snapshotFileDecoder{reader: r, remainingBytes: size}
	if err := d.readFileHeader(); err != nil {
		return err
	}
	for {
		if done, err := d.readBlock(fn); err != nil || done {
			return err
		}
	}
}

func corruptionError(offset int64, format string, args ...any) error {
	return fmt.Errorf("offset %d: %s: %w", offset, fmt.Sprintf(format, args...), engine.ErrCorrupt)
}

// readFull fills buf from the snapshot file. what names the part being read, for error messages.
func (d *snapshotFileDecoder) readFull(buf []byte, what string) error {
	if int64(len(buf)) > d.remainingBytes {
		return corruptionError(d.offset, "unexpected end of file in a %s", what)
	}
	if _, err := io.ReadFull(d.reader, buf); err != nil {
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return corruptionError(d.offset, "unexpected end of file in a %s", what)
		}
		return fmt.Errorf("read a %s at offset %d: %w", what, d.offset, err)
	}
	d.offset += int64(len(buf))
	d.remainingBytes -= int64(len(buf))
	return nil
}

func (d *snapshotFileDecoder) readFileHeader() error {
	var h [fileHeaderBytes]byte
	if err := d.readFull(h[:], "file header"); err != nil {
		return err
	}
	if string(h[:8]) != snapshotFileMagic {
		return corruptionError(0, "not a memory-engine snapshot file")
	}
	if crc32.Checksum(h[:12], crc32cTable) != binary.LittleEndian.Uint32(h[12:]) {
		return corruptionError(0, "the file header does not match its checksum")
	}
	if v := binary.LittleEndian.Uint32(h[8:]); v != snapshotFileVersion {
		return fmt.Errorf("the snapshot file has format version %d, but this binary supports only version %d", v, snapshotFileVersion)
	}
	return nil
}

func (d *snapshotFileDecoder) readBlock(fn func(snapshotFileRow)) (done bool, err error) {
	start := d.offset
	var h [blockHeaderBytes]byte
	if err := d.readFull(h[:], "block header"); err != nil {
		return false, err
	}
	size := binary.LittleEndian.Uint32(h[4:])
	if int64(size) > d.remainingBytes {
		return false, corruptionError(start, "a block has a size of %d bytes, but only %d bytes remain", size, d.remainingBytes)
	}
	d.blockPayload = slices.Grow(d.blockPayload[:0], int(size))[:size]
	if err := d.readFull(d.blockPayload, "block"); err != nil {
		return false, err
	}
	crc := binary.LittleEndian.Uint32(h[12:])
	if blockCRC(h[:], d.blockPayload) != crc {
		return false, corruptionError(start, "a block does not match its checksum")
	}
	rows := binary.LittleEndian.Uint32(h[8:])
	switch h[0] {
	case blockKindRows:
		d.fileChecksum = updateFileChecksum(d.fileChecksum, crc)
		return false, d.decodeRowsBlock(start, engine.Space(h[1]), rows, fn)
	case blockKindTrailer:
		return true, d.verifyTrailer(start)
	}
	return false, corruptionError(start, "unknown block kind %d", h[0])
}

func (d *snapshotFileDecoder) decodeRowsBlock(start int64, s engine.Space, rows uint32, fn func(snapshotFileRow)) error {
	if s >= engine.SpaceCount || s < d.currentSpace {
		return corruptionError(start,
			"a block has key space ID %d, which is unknown or lower than the previous block's ID %d", s, d.currentSpace)
	}
	if s != d.currentSpace {
		d.currentSpace = s
		d.lastKey = nil
	}
	rest := d.blockPayload
	for range rows {
		key, value, n := decodeFirstRow(rest)
		at := start + blockHeaderBytes + int64(len(d.blockPayload)-len(rest))
		if n == 0 || n != encodedRowLen(len(key), len(value)) {
			return corruptionError(at, "a row does not fit in its block")
		}
		if d.lastKey != nil && string(key) <= string(d.lastKey) {
			return corruptionError(at, "keys are not in ascending order")
		}
		fn(snapshotFileRow{s, key, value})
		d.lastKey = append(d.lastKey[:0], key...)
		if d.lastKey == nil {
			d.lastKey = []byte{}
		}
		rest = rest[n:]
	}
	if len(rest) != 0 {
		return corruptionError(start, "%d unexpected bytes follow the last row of a block", len(rest))
	}
	d.decodedRowCount += uint64(rows)
	return nil
}

// appendRow appends an encoded row to a block's payload.
func appendRow(dst, key, value []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(key)))
	dst = binary.AppendUvarint(dst, uint64(len(value)))
	return append(append(dst, key...), value...)
}

// decodeFirstRow decodes the row at the start of b. n is its encoded length, or 0 if there is no valid row.
func decodeFirstRow(b []byte) (key, value []byte, n int) {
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

// encodedRowLen returns the encoded length of a row.
func encodedRowLen(keyLen, valLen int) int {
	return uvarintLen(keyLen) + uvarintLen(valLen) + keyLen + valLen
}

func uvarintLen(n int) int { return max(1, (bits.Len(uint(n))+6)/7) }

func (d *snapshotFileDecoder) verifyTrailer(start int64) error {
	if len(d.blockPayload) != trailerBytes {
		return corruptionError(start, "the trailer has %d bytes, want %d", len(d.blockPayload), trailerBytes)
	}
	if n := binary.LittleEndian.Uint64(d.blockPayload); n != d.decodedRowCount {
		return corruptionError(start, "the trailer counts %d rows, but the file holds %d", n, d.decodedRowCount)
	}
	if binary.LittleEndian.Uint32(d.blockPayload[8:]) != d.fileChecksum {
		return corruptionError(start, "the file checksum in the trailer does not match the blocks")
	}
	if d.remainingBytes != 0 {
		return corruptionError(d.offset, "%d unexpected bytes follow the trailer", d.remainingBytes)
	}
	return nil
}
