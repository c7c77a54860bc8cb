package raftgroup

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"slices"

	"github.com/klauspost/compress/s2"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/state"
)

// ReadSnapshot bulk-loads a snapshot into an empty engine, verifies it, and flushes the engine. It returns the
// snapshot's applied index and term.
func ReadSnapshot(src io.Reader, g state.GroupID, into engine.Engine) (index, term uint64, err error) {
	r := &snapshotReader{src: bufio.NewReaderSize(src, snapshotBlockBytes), keyRanges: groupKeyRanges(g)}
	if index, term, err = r.readHeader(g, snapshotVersionUncompressed, snapshotVersionCompressed); err != nil {
		return 0, 0, err
	}
	for s := range engine.Space(engine.SpaceCount) {
		if err := into.BulkLoad(s, func(put func(key, value []byte) error) error { return r.readSpace(s, put) }); err != nil {
			return 0, 0, fmt.Errorf("store snapshot: %w", err)
		}
	}
	if len(r.unread) > 0 {
		return 0, 0, fmt.Errorf("%w: a row has the unexpected space %d", ErrSnapshotCorrupt, r.unread[0])
	}
	if err := into.Flush(); err != nil {
		return 0, 0, fmt.Errorf("store snapshot: %w", err)
	}
	return index, term, nil
}

// snapshotReader decodes the stream that WriteSnapshot writes.
type snapshotReader struct {
	src       io.Reader
	keyRanges [][2][]byte
	version   byte
	// unread is the rest of the current block. It aliases payloadBuf or decompressedBuf.
	unread                      []byte
	payloadBuf, decompressedBuf []byte
	itemCount                   uint64
	blockCRCsChecksum           uint32
	trailerVerified             bool
}

func (r *snapshotReader) readHeader(g state.GroupID, versions ...byte) (index, term uint64, err error) {
	var h [snapshotHeaderBytes + 4]byte
	if err := r.readFull(h[:]); err != nil {
		return 0, 0, err
	}
	b := h[:snapshotHeaderBytes]
	n := len(snapshotMagic)
	switch r.version = b[n]; {
	case string(b[:n]) != snapshotMagic || crc32.Checksum(b, crc32cTable) != binary.BigEndian.Uint32(h[snapshotHeaderBytes:]):
		return 0, 0, fmt.Errorf("%w: the header has a wrong magic number or checksum", ErrSnapshotCorrupt)
	case !slices.Contains(versions, r.version):
		return 0, 0, fmt.Errorf("raftgroup: the snapshot has format %d, but this version reads formats up to %d",
			r.version, snapshotVersionFiles)
	case binary.BigEndian.Uint32(b[n+1:]) != uint32(g):
		return 0, 0, fmt.Errorf("raftgroup: the snapshot belongs to group %d, not to group %d", binary.BigEndian.Uint32(b[n+1:]), g)
	}
	return binary.BigEndian.Uint64(b[n+5:]), binary.BigEndian.Uint64(b[n+13:]), nil
}

// readSpace passes rows to put until it reaches a row of another space, or the trailer.
func (r *snapshotReader) readSpace(s engine.Space, put func(key, value []byte) error) error {
	var previousKey []byte
	for !r.trailerVerified {
		if len(r.unread) == 0 {
			if err := r.readBlock(); err != nil {
				return err
			}
			continue
		}
		if engine.Space(r.unread[0]) != s {
			break
		}
		key, rest, ok := cutLengthPrefixed(r.unread[1:])
		var value []byte
		if ok {
			value, rest, ok = cutLengthPrefixed(rest)
		}
		if !ok || bytes.Compare(key, previousKey) <= 0 || !slices.ContainsFunc(r.keyRanges, func(span [2][]byte) bool {
			return bytes.Compare(key, span[0]) >= 0 && bytes.Compare(key, span[1]) < 0
		}) {
			return fmt.Errorf("%w: a row is malformed or out of order", ErrSnapshotCorrupt)
		}
		if err := put(key, value); err != nil {
			return err
		}
		previousKey = append(previousKey[:0], key...)
		r.unread = rest
		r.itemCount++
	}
	return nil
}

// readBlock verifies the next block and sets unread to its payload, or verifies the trailer.
func (r *snapshotReader) readBlock() error {
	var h [4]byte
	if err := r.readFull(h[:]); err != nil {
		return err
	}
	n := binary.BigEndian.Uint32(h[:])
	if n == 0 {
		return r.readTrailer()
	}
	if n > maxSnapshotBlockBytes {
		return fmt.Errorf("%w: invalid block length %d", ErrSnapshotCorrupt, n)
	}
	if err := r.readFull(h[:]); err != nil {
		return err
	}
	// Read incrementally, so that a corrupt length cannot allocate much more memory than was received.
	for r.payloadBuf = r.payloadBuf[:0]; len(r.payloadBuf) < int(n); {
		at := len(r.payloadBuf)
		step := min(int(n)-at, 4*snapshotBlockBytes)
		r.payloadBuf = slices.Grow(r.payloadBuf, step)[:at+step]
		if err := r.readFull(r.payloadBuf[at:]); err != nil {
			return err
		}
	}
	if crc32.Checksum(r.payloadBuf, crc32cTable) != binary.BigEndian.Uint32(h[:]) {
		return fmt.Errorf("%w: block checksum mismatch", ErrSnapshotCorrupt)
	}
	r.blockCRCsChecksum = crc32.Update(r.blockCRCsChecksum, crc32cTable, h[:])
	if r.version != snapshotVersionCompressed {
		r.unread = r.payloadBuf
		return nil
	}
	return r.decompressPayload()
}

func (r *snapshotReader) decompressPayload() error {
	n, err := s2.DecodedLen(r.payloadBuf)
	if err == nil && n > maxSnapshotBlockBytes {
		err = fmt.Errorf("invalid length %d", n)
	}
	if err == nil {
		r.decompressedBuf, err = s2.Decode(r.decompressedBuf, r.payloadBuf)
	}
	if err != nil {
		return fmt.Errorf("%w: decompress a block: %w", ErrSnapshotCorrupt, err)
	}
	r.unread = r.decompressedBuf
	return nil
}

func (r *snapshotReader) readTrailer() error {
	var b [12]byte
	if err := r.readFull(b[:]); err != nil {
		return err
	}
	if rows := binary.BigEndian.Uint64(b[:]); rows != r.itemCount || binary.BigEndian.Uint32(b[8:]) != r.blockCRCsChecksum {
		return fmt.Errorf("%w: the trailer does not match: expected %d rows or files, received %d", ErrSnapshotCorrupt, rows, r.itemCount)
	}
	r.trailerVerified = true
	return nil
}

func (r *snapshotReader) readFull(b []byte) error {
	if _, err := io.ReadFull(r.src, b); err != nil {
		return fmt.Errorf("%w: truncated: %w", ErrSnapshotCorrupt, err)
	}
	return nil
}

func cutLengthPrefixed(b []byte) (v, rest []byte, ok bool) {
	n, w := binary.Uvarint(b)
	if w <= 0 || n > uint64(len(b)-w) {
		return nil, nil, false
	}
	return b[w : w+int(n)], b[w+int(n):], true
}
