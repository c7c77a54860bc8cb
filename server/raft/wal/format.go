package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"

	"go.etcd.io/raft/v3/raftpb"
)

const (
	magic              = "MSRAFTLG"
	formatVersion      = 1
	segmentHeaderBytes = 64
	recordHeaderBytes  = 24
	recordAlignBytes   = 8
	hardStateBytes     = 24
	positionBytes      = 16
	entriesHeaderBytes = 16
	entryHeaderBytes   = 16

	// maxDataBytes limits the data of one entry. Consecutive entries are split into records of about
	// maxRecordBytes, so that all lengths fit into 32 bits.
	maxDataBytes   = 1 << 30
	maxRecordBytes = 64 << 20
	// maxEntries limits the number of entries that a checkpoint may claim for a group, because recovery
	// allocates memory for them. A real log of that length would not fit into memory.
	maxEntries = 1 << 27
)

// ErrCorrupt means that the WAL is corrupt. A torn write at its end does not count as corruption. The
// wrapping error names the file and the offset.
var ErrCorrupt = errors.New("raft log is corrupt")

// errMalformed means that a payload has a valid checksum but cannot be decoded.
var errMalformed = errors.New("malformed record")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// headerCRCOffset is the offset of the checksum in the segment header.
const headerCRCOffset = segmentHeaderBytes - 4

type segmentHeader struct {
	seq         uint64
	epoch       uint64
	firstAppend uint64
}

func (h segmentHeader) encode() []byte {
	b := make([]byte, segmentHeaderBytes)
	copy(b, magic)
	binary.LittleEndian.PutUint32(b[8:], formatVersion)
	binary.LittleEndian.PutUint64(b[16:], h.seq)
	binary.LittleEndian.PutUint64(b[24:], h.epoch)
	binary.LittleEndian.PutUint64(b[32:], h.firstAppend)
	binary.LittleEndian.PutUint32(b[headerCRCOffset:], crc32.Checksum(b[:headerCRCOffset], castagnoli))
	return b
}

func decodeSegmentHeader(b []byte) (segmentHeader, error) {
	le := binary.LittleEndian
	if len(b) < segmentHeaderBytes {
		return segmentHeader{}, fmt.Errorf("%w: the segment has only %d bytes, which is shorter than its header", ErrCorrupt, len(b))
	}
	if string(b[:8]) != magic || le.Uint32(b[headerCRCOffset:]) != crc32.Checksum(b[:headerCRCOffset], castagnoli) {
		return segmentHeader{}, fmt.Errorf("%w: the segment header has a wrong magic number or checksum", ErrCorrupt)
	}
	if v := le.Uint32(b[8:]); v != formatVersion {
		return segmentHeader{}, fmt.Errorf("raft log format %d is not supported by this version, which reads format %d", v, formatVersion)
	}
	return segmentHeader{seq: le.Uint64(b[16:]), epoch: le.Uint64(b[24:]), firstAppend: le.Uint64(b[32:])}, nil
}

// segmentEpoch returns the epoch of a segment; see the package documentation.
func segmentEpoch(salt uint32, seq uint64) uint64 { return uint64(salt)<<32 | seq&math.MaxUint32 }

// epochCRC returns the checksum of an epoch, which seeds the checksums of the segment's records.
func epochCRC(epoch uint64) uint32 {
	return crc32.Checksum(binary.LittleEndian.AppendUint64(nil, epoch), castagnoli)
}

type recordType uint8

const (
	recordEntries recordType = 1 + iota
	recordHardState
	recordReset
	recordCompact
	recordCheckpoint
	recordMark
)

const (
	flagLast      = 1 << 0
	flagHardState = 1 << 1
	flagsKnown    = flagLast | flagHardState

	entryHasType    = 1 << 0
	entryHasData    = 1 << 1
	entryFlagsKnown = entryHasType | entryHasData
)

type recordHeader struct {
	crc          uint32
	length       uint32 // payload length
	kind         recordType
	flags        uint8
	group        GroupID
	appendNumber uint64
}

// decodeRecordHeader decodes a record header, and returns false if it is invalid.
func decodeRecordHeader(b []byte) (recordHeader, bool) {
	le := binary.LittleEndian
	h := recordHeader{
		crc: le.Uint32(b), length: le.Uint32(b[4:]), kind: recordType(b[8]), flags: b[9],
		group: GroupID(le.Uint32(b[12:])), appendNumber: le.Uint64(b[16:]),
	}
	ok := h.kind >= recordEntries && h.kind <= recordMark && h.flags&^flagsKnown == 0 && b[10] == 0 && b[11] == 0
	return h, ok
}

// sizeBytes returns the size of the whole record, including padding.
func (h recordHeader) sizeBytes() int64 { return alignUp(recordHeaderBytes + int64(h.length)) }

func alignUp(n int64) int64 { return (n + recordAlignBytes - 1) &^ (recordAlignBytes - 1) }

// hardState is a comparable form of raftpb.HardState. The zero value means that there is no hard state.
type hardState struct{ term, vote, commit uint64 }

func hardStateOf(h *raftpb.HardState) hardState {
	return hardState{h.GetTerm(), h.GetVote(), h.GetCommit()}
}

// record is the decoded content of a WAL record.
type record struct {
	kind  recordType
	group GroupID
	// hardState is nil if the record does not change the hard state.
	hard *hardState
	// logPosition is the position of a reset or a compaction, or the last compacted position of a checkpoint.
	// lastIndex is the last index of a checkpoint.
	pos       Position
	lastIndex uint64
	// entries have consecutive indexes, and entryExtents[i] locates entries[i] in the segment.
	entries []*raftpb.Entry
	extents []extent
}

// extent locates an entry's header and data in a segment, and holds their CRC32C.
type extent struct {
	offset int64
	length uint32
	crc    uint32
}

func (c *record) payloadBytes() int64 {
	n := int64(0)
	if c.hard != nil {
		n += hardStateBytes
	}
	switch c.kind {
	case recordEntries:
		n += entriesHeaderBytes
		for _, e := range c.entries {
			n += entryHeaderBytes + int64(len(e.Data))
		}
	case recordReset, recordCompact:
		n += positionBytes
	case recordCheckpoint:
		n += positionBytes + 8
	}
	return n
}

// appendRecord appends the encoding of c to dst, and sets c.entryExtents. base is the offset in the segment
// at which dst will be written.
func appendRecord(dst []byte, base int64, checksumSeed uint32, number uint64, last bool, c *record) []byte {
	le := binary.LittleEndian
	start := len(dst)
	flags := uint8(0)
	if last {
		flags |= flagLast
	}
	if c.hard != nil {
		flags |= flagHardState
	}
	dst = le.AppendUint32(dst, 0)
	dst = le.AppendUint32(dst, uint32(c.payloadBytes()))
	dst = append(dst, byte(c.kind), flags, 0, 0)
	dst = le.AppendUint32(dst, uint32(c.group))
	dst = le.AppendUint64(dst, number)
	dst = appendPayload(dst, base, c)
	le.PutUint32(dst[start:], crc32.Update(checksumSeed, castagnoli, dst[start+4:]))
	for len(dst)%recordAlignBytes != 0 {
		dst = append(dst, 0)
	}
	return dst
}

func appendPayload(dst []byte, base int64, c *record) []byte {
	le := binary.LittleEndian
	if c.hard != nil {
		dst = le.AppendUint64(dst, c.hard.term)
		dst = le.AppendUint64(dst, c.hard.vote)
		dst = le.AppendUint64(dst, c.hard.commit)
	}
	switch c.kind {
	case recordEntries:
		dst = appendEntries(dst, base, c)
	case recordReset, recordCompact, recordCheckpoint:
		dst = le.AppendUint64(dst, c.pos.Index)
		dst = le.AppendUint64(dst, c.pos.Term)
		if c.kind == recordCheckpoint {
			dst = le.AppendUint64(dst, c.lastIndex)
		}
	}
	return dst
}

func appendEntries(dst []byte, base int64, c *record) []byte {
	le := binary.LittleEndian
	dst = le.AppendUint64(dst, c.entries[0].GetIndex())
	dst = le.AppendUint32(dst, uint32(len(c.entries)))
	dst = le.AppendUint32(dst, 0)
	c.extents = make([]extent, len(c.entries))
	for i, e := range c.entries {
		from := len(dst)
		flags := byte(0)
		if e.Type != nil {
			flags |= entryHasType
		}
		if e.Data != nil {
			flags |= entryHasData
		}
		dst = le.AppendUint64(dst, e.GetTerm())
		dst = le.AppendUint32(dst, uint32(len(e.Data)))
		dst = append(dst, byte(e.GetType()), flags, 0, 0)
		dst = append(dst, e.Data...)
		c.extents[i] = extent{base + int64(from), uint32(len(dst) - from), crc32.Checksum(dst[from:], castagnoli)}
	}
	return dst
}
