package replica

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/state"
)

// A snapshot is sent to a peer as a stream of blocks:
//
//	header   "MSSNAP" | version 1 B | group 4 B BE | index 8 B BE | term 8 B BE | CRC32C 4 B BE
//	block    length 4 B BE (> 0) | CRC32C of the payload 4 B BE | payload
//	trailer  length 0 | rows 8 B BE | CRC32C of all block CRCs 4 B BE
//
// A payload is a sequence of rows:
//
//	space 1 B | key length uvarint | key | value length uvarint | value
//
// Neither side holds more than one block in memory, however large the snapshot is.
const (
	snapshotMagic       = "MSSNAP"
	snapshotVersion     = 1
	snapshotHeaderBytes = len(snapshotMagic) + 1 + 4 + 8 + 8
	// snapshotBlockBytes is the target size of a block. The last row may exceed it.
	snapshotBlockBytes = 256 << 10
	// maxSnapshotBlockBytes exceeds any block that a sender writes, so a longer block indicates corruption.
	maxSnapshotBlockBytes = 512 << 20
)

// ErrSnapshotCorrupt means that a received snapshot is corrupt or incomplete. None of it is used.
var ErrSnapshotCorrupt = errors.New("replica: the snapshot is corrupt")

var crc32cTable = crc32.MakeTable(crc32.Castagnoli)

// groupKeyRanges returns the ranges of engine keys that a group's snapshot contains: the prefix of the
// group's metadata and default keyspace, and the prefixes of its other keyspaces.
func groupKeyRanges(g state.GroupID) [][2][]byte {
	own := g.Prefix().NewKey()
	return [][2][]byte{{own, engine.PrefixEnd(own)}, {engine.FirstKeyspacePrefix.NewKey(), engine.UnreplicatedRowsPrefix.NewKey()}}
}

// WriteSnapshot streams all rows of a group from an immutable view of the engine.
func WriteSnapshot(dst io.Writer, g state.GroupID, index, term uint64, view engine.Reader) error {
	w := &snapshotWriter{dst: bufio.NewWriterSize(dst, snapshotBlockBytes)}
	w.writeHeader(g, index, term)
	for s := engine.Space(0); s < engine.SpaceCount; s++ {
		for _, span := range groupKeyRanges(g) {
			err := view.Scan(s, span[0], span[1], func(k, v []byte) (bool, error) {
				w.writeRow(s, k, v)
				return w.err == nil, w.err
			})
			if err != nil {
				return fmt.Errorf("stream snapshot: %w", err)
			}
		}
	}
	return w.flushAndWriteTrailer()
}

type snapshotWriter struct {
	dst               *bufio.Writer
	blockBuf          []byte
	rowCount          uint64
	blockCRCsChecksum uint32
	err               error
}

func (w *snapshotWriter) write(b []byte) {
	if w.err == nil {
		_, w.err = w.dst.Write(b)
	}
}

func (w *snapshotWriter) writeHeader(g state.GroupID, index, term uint64) {
	b := append([]byte(snapshotMagic), snapshotVersion)
	b = binary.BigEndian.AppendUint32(b, uint32(g))
	b = binary.BigEndian.AppendUint64(b, index)
	b = binary.BigEndian.AppendUint64(b, term)
	w.write(binary.BigEndian.AppendUint32(b, crc32.Checksum(b, crc32cTable)))
}

func (w *snapshotWriter) writeRow(s engine.Space, key, value []byte) {
	w.blockBuf = append(w.blockBuf, byte(s))
	w.blockBuf = append(binary.AppendUvarint(w.blockBuf, uint64(len(key))), key...)
	w.blockBuf = append(binary.AppendUvarint(w.blockBuf, uint64(len(value))), value...)
	w.rowCount++
	if len(w.blockBuf) >= snapshotBlockBytes {
		w.flushBlock()
	}
}

func (w *snapshotWriter) flushBlock() {
	if len(w.blockBuf) == 0 {
		return
	}
	sum := crc32.Checksum(w.blockBuf, crc32cTable)
	w.blockCRCsChecksum = crc32.Update(w.blockCRCsChecksum, crc32cTable, binary.BigEndian.AppendUint32(nil, sum))
	w.write(binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(nil, uint32(len(w.blockBuf))), sum))
	w.write(w.blockBuf)
	w.blockBuf = w.blockBuf[:0]
}

func (w *snapshotWriter) flushAndWriteTrailer() error {
	w.flushBlock()
	b := binary.BigEndian.AppendUint32(nil, 0)
	b = binary.BigEndian.AppendUint64(b, w.rowCount)
	w.write(binary.BigEndian.AppendUint32(b, w.blockCRCsChecksum))
	if w.err == nil {
		w.err = w.dst.Flush()
	}
	if w.err != nil {
		return fmt.Errorf("stream snapshot: %w", w.err)
	}
	return nil
}

// ReadSnapshot reads a snapshot into an empty engine, verifies it, and flushes the engine. It returns the
// snapshot's applied index and term.
func ReadSnapshot(src io.Reader, g state.GroupID, into engine.Engine) (index, term uint64, err error) {
	r := bufio.NewReaderSize(src, snapshotBlockBytes)
	index, term, err = readSnapshotHeader(r, g)
	if err != nil {
		return 0, 0, err
	}
	batch := engine.NewBatch()
	var rows uint64
	var sums uint32
	for {
		block, sum, err := readSnapshotBlock(r)
		if err != nil {
			return 0, 0, err
		}
		if block == nil {
			break
		}
		sums = crc32.Update(sums, crc32cTable, binary.BigEndian.AppendUint32(nil, sum))
		batch.Reset()
		n, err := decodeSnapshotRows(block, g, batch)
		if err != nil {
			return 0, 0, err
		}
		rows += n
		if err := into.Apply(batch); err != nil {
			return 0, 0, fmt.Errorf("store snapshot: %w", err)
		}
	}
	var end [12]byte
	if _, err := io.ReadFull(r, end[:]); err != nil {
		return 0, 0, fmt.Errorf("%w: the trailer is missing: %w", ErrSnapshotCorrupt, err)
	}
	if binary.BigEndian.Uint64(end[:]) != rows || binary.BigEndian.Uint32(end[8:]) != sums {
		return 0, 0, fmt.Errorf("%w: the trailer does not match: expected %d rows, received %d", ErrSnapshotCorrupt, binary.BigEndian.Uint64(end[:]), rows)
	}
	if err := into.Flush(); err != nil {
		return 0, 0, fmt.Errorf("store snapshot: %w", err)
	}
	return index, term, nil
}

func readSnapshotHeader(r io.Reader, g state.GroupID) (index, term uint64, err error) {
	var h [snapshotHeaderBytes + 4]byte
	if _, err := io.ReadFull(r, h[:]); err != nil {
		return 0, 0, fmt.Errorf("%w: no header: %w", ErrSnapshotCorrupt, err)
	}
	b := h[:snapshotHeaderBytes]
	n := len(snapshotMagic)
	switch {
	case string(b[:n]) != snapshotMagic || crc32.Checksum(b, crc32cTable) != binary.BigEndian.Uint32(h[snapshotHeaderBytes:]):
		return 0, 0, fmt.Errorf("%w: the header has a wrong magic number or checksum", ErrSnapshotCorrupt)
	case b[n] != snapshotVersion:
		return 0, 0, fmt.Errorf("replica: the snapshot has format %d, but this version reads format %d", b[n], snapshotVersion)
	case binary.BigEndian.Uint32(b[n+1:]) != uint32(g):
		return 0, 0, fmt.Errorf("replica: the snapshot belongs to group %d, not to group %d", binary.BigEndian.Uint32(b[n+1:]), g)
	}
	return binary.BigEndian.Uint64(b[n+5:]), binary.BigEndian.Uint64(b[n+13:]), nil
}

// readSnapshotBlock returns the next block's verified payload, or nil at the end of the snapshot.
func readSnapshotBlock(r io.Reader) (block []byte, sum uint32, err error) {
	var h [4]byte
	if _, err := io.ReadFull(r, h[:]); err != nil {
		return nil, 0, fmt.Errorf("%w: truncated: %w", ErrSnapshotCorrupt, err)
	}
	n := binary.BigEndian.Uint32(h[:])
	if n == 0 {
		return nil, 0, nil
	}
	if n > maxSnapshotBlockBytes {
		return nil, 0, fmt.Errorf("%w: invalid block length %d", ErrSnapshotCorrupt, n)
	}
	if _, err := io.ReadFull(r, h[:]); err != nil {
		return nil, 0, fmt.Errorf("%w: truncated: %w", ErrSnapshotCorrupt, err)
	}
	sum = binary.BigEndian.Uint32(h[:])
	// Read incrementally, so that a corrupt length cannot allocate much more memory than was received.
	for len(block) < int(n) {
		step := min(int(n)-len(block), 4*snapshotBlockBytes)
		at := len(block)
		block = append(block, make([]byte, step)...)
		if _, err := io.ReadFull(r, block[at:]); err != nil {
			return nil, 0, fmt.Errorf("%w: truncated: %w", ErrSnapshotCorrupt, err)
		}
	}
	if crc32.Checksum(block, crc32cTable) != sum {
		return nil, 0, fmt.Errorf("%w: block checksum mismatch", ErrSnapshotCorrupt)
	}
	return block, sum, nil
}

func decodeSnapshotRows(block []byte, g state.GroupID, into *engine.Batch) (rows uint64, err error) {
	ranges := groupKeyRanges(g)
	for len(block) > 0 {
		s := engine.Space(block[0])
		key, rest, ok := cutLengthPrefixed(block[1:])
		var value []byte
		if ok {
			value, rest, ok = cutLengthPrefixed(rest)
		}
		if !ok || s >= engine.SpaceCount || !slices.ContainsFunc(ranges, func(span [2][]byte) bool {
			return bytes.Compare(key, span[0]) >= 0 && bytes.Compare(key, span[1]) < 0
		}) {
			return 0, fmt.Errorf("%w: a row is malformed", ErrSnapshotCorrupt)
		}
		into.Put(s, key, value)
		block = rest
		rows++
	}
	return rows, nil
}

func cutLengthPrefixed(b []byte) (v, rest []byte, ok bool) {
	n, w := binary.Uvarint(b)
	if w <= 0 || n > uint64(len(b)-w) {
		return nil, nil, false
	}
	return b[w : w+int(n)], b[w+int(n):], true
}
