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
	segmentMagic          = "MSRAFTLG"
	formatVersion         = 1
	segmentHeaderBytes    = 64
	recordHeaderBytes     = 24
	recordAlignBytes      = 8
	encodedHardStateBytes = 24
	encodedPositionBytes  = 16
	entriesHeaderBytes    = 16
	entryHeaderBytes      = 16

	// maxEntryDataBytes limits the data of one Raft entry. A batch of entries is split into WAL records of
	// about maxRecordBytes. Together, the two limits make every length field fit into 32 bits.
	maxEntryDataBytes = 1 << 30
	maxRecordBytes    = 64 << 20
	// maxCheckpointEntries limits the number of entries that a checkpoint record may say a group has.
	// Recovery allocates memory for each of them, so a corrupt count must be rejected. A real log of that
	// length would not fit into memory.
	maxCheckpointEntries = 1 << 27
)

// ErrCorrupt means that the WAL is corrupt. A torn write at its end does not count as corruption. The
// wrapping error names the file and the offset.
var ErrCorrupt = errors.New("raft log is corrupt")

// errMalformedRecord means that a payload has a valid checksum but cannot be decoded.
var errMalformedRecord = errors.New("malformed record")

var crc32cTable = crc32.MakeTable(crc32.Castagnoli)

// headerCRCOffset is the offset of the checksum in the segment header.
const headerCRCOffset = segmentHeaderBytes - 4

type segmentHeader struct {
	seq               uint64
	checksumEpoch     uint64
	firstAppendNumber uint64
}

func (h segmentHeader) encode() []byte {
	b := make([]byte, segmentHeaderBytes)
	copy(b, segmentMagic)
	binary.LittleEndian.PutUint32(b[8:], formatVersion)
	binary.LittleEndian.PutUint64(b[16:], h.seq)
	binary.LittleEndian.PutUint64(b[24:], h.checksumEpoch)
	binary.LittleEndian.PutUint64(b[32:], h.firstAppendNumber)
	binary.LittleEndian.PutUint32(b[headerCRCOffset:], crc32.Checksum(b[:headerCRCOffset], crc32cTable))
	return b
}

func decodeSegmentHeader(b []byte) (segmentHeader, error) {
	le := binary.LittleEndian
	if len(b) < segmentHeaderBytes {
		return segmentHeader{}, fmt.Errorf("%w: the segment has only %d bytes, which is shorter than its header", ErrCorrupt, len(b))
	}
	if string(b[:8]) != segmentMagic || le.Uint32(b[headerCRCOffset:]) != crc32.Checksum(b[:headerCRCOffset], crc32cTable) {
		return segmentHeader{}, fmt.Errorf("%w: the segment header has a wrong magic number or checksum", ErrCorrupt)
	}
	if v := le.Uint32(b[8:]); v != formatVersion {
		return segmentHeader{}, fmt.Errorf("raft log format %d is not supported by this version, which reads format %d", v, formatVersion)
	}
	return segmentHeader{seq: le.Uint64(b[16:]), checksumEpoch: le.Uint64(b[24:]), firstAppendNumber: le.Uint64(b[32:])}, nil
}

// segmentEpoch returns a segment's epoch, a value that is mixed into the checksums of its records so that
// stale records in a recycled file fail verification. It combines the WAL's random salt with the sequence
// number.
func segmentEpoch(salt uint32, seq uint64) uint64 { return uint64(salt)<<32 | seq&math.MaxUint32 }

// epochCRC returns the CRC32C of a segment's epoch (see segmentEpoch). It is the initial value for the
// checksum of every record in that segment.
func epochCRC(epoch uint64) uint32 {
	return crc32.Checksum(binary.LittleEndian.AppendUint64(nil, epoch), crc32cTable)
}

type recordType uint8

const (
	recordEntries recordType = 1 + iota
	recordHardState
	recordReset
	recordCompact
	recordCheckpoint
	recordSyncMark
)

const (
	flagLastRecordInAppend = 1 << 0
	flagHasHardState       = 1 << 1
	knownRecordFlags       = flagLastRecordInAppend | flagHasHardState

	entryFlagHasType = 1 << 0
	entryFlagHasData = 1 << 1
	knownEntryFlags  = entryFlagHasType | entryFlagHasData
)

type recordHeader struct {
	crc          uint32
	payloadBytes uint32
	kind         recordType
	flags        uint8
	groupID      GroupID
	appendNumber uint64
}

// decodeRecordHeader decodes a record header, and returns false if it is invalid.
func decodeRecordHeader(b []byte) (recordHeader, bool) {
	le := binary.LittleEndian
	h := recordHeader{
		crc: le.Uint32(b), payloadBytes: le.Uint32(b[4:]), kind: recordType(b[8]), flags: b[9],
		groupID: GroupID(le.Uint32(b[12:])), appendNumber: le.Uint64(b[16:]),
	}
	ok := h.kind >= recordEntries && h.kind <= recordSyncMark && h.flags&^knownRecordFlags == 0 && b[10] == 0 && b[11] == 0
	return h, ok
}

// sizeBytes returns the size of the whole record, including padding.
func (h recordHeader) sizeBytes() int64 {
	return alignRecordSize(recordHeaderBytes + int64(h.payloadBytes))
}

func alignRecordSize(n int64) int64 { return (n + recordAlignBytes - 1) &^ (recordAlignBytes - 1) }

// hardState is a comparable form of raftpb.HardState. The zero value means that there is no hard state.
type hardState struct{ term, vote, commit uint64 }

func hardStateFromProto(h *raftpb.HardState) hardState {
	return hardState{h.GetTerm(), h.GetVote(), h.GetCommit()}
}

// record is the decoded content of a WAL record.
type record struct {
	kind    recordType
	groupID GroupID
	// hardState is nil if the record does not change the hard state.
	hardState *hardState
	// logPosition is the index and term to which a reset or compact record moves the start of the log. In a
	// checkpoint record, it identifies the last compacted entry.
	logPosition Position
	// lastIndex is the index of the group's last entry. Only checkpoint records have it.
	lastIndex uint64
	// entries holds the Raft entries of an entries record, with consecutive indexes. entryExtents[i] is the
	// location of entries[i] in the segment file.
	entries      []*raftpb.Entry
	entryExtents []entryExtent
}

// entryExtent locates an entry's header and data in a segment, and holds their CRC32C.
type entryExtent struct {
	segmentOffset int64
	sizeBytes     uint32
	crc           uint32
}

func (c *record) payloadBytes() int64 {
	n := int64(0)
	if c.hardState != nil {
		n += encodedHardStateBytes
	}
	switch c.kind {
	case recordEntries:
		n += entriesHeaderBytes
		for _, e := range c.entries {
			n += entryHeaderBytes + int64(len(e.Data))
		}
	case recordReset, recordCompact:
		n += encodedPositionBytes
	case recordCheckpoint:
		n += encodedPositionBytes + 8
	}
	return n
}

// appendRecord appends the encoding of record c to dst, and stores the file locations of its entries in
// c.entryExtents. base is the offset in the segment file at which dst will be written.
func appendRecord(dst []byte, base int64, checksumSeed uint32, number uint64, last bool, c *record) []byte {
	le := binary.LittleEndian
	start := len(dst)
	flags := uint8(0)
	if last {
		flags |= flagLastRecordInAppend
	}
	if c.hardState != nil {
		flags |= flagHasHardState
	}
	dst = le.AppendUint32(dst, 0)
	dst = le.AppendUint32(dst, uint32(c.payloadBytes()))
	dst = append(dst, byte(c.kind), flags, 0, 0)
	dst = le.AppendUint32(dst, uint32(c.groupID))
	dst = le.AppendUint64(dst, number)
	dst = appendPayload(dst, base, c)
	le.PutUint32(dst[start:], crc32.Update(checksumSeed, crc32cTable, dst[start+4:]))
	for len(dst)%recordAlignBytes != 0 {
		dst = append(dst, 0)
	}
	return dst
}

func appendPayload(dst []byte, base int64, c *record) []byte {
	le := binary.LittleEndian
	if c.hardState != nil {
		dst = le.AppendUint64(dst, c.hardState.term)
		dst = le.AppendUint64(dst, c.hardState.vote)
		dst = le.AppendUint64(dst, c.hardState.commit)
	}
	switch c.kind {
	case recordEntries:
		dst = appendEntries(dst, base, c)
	case recordReset, recordCompact, recordCheckpoint:
		dst = le.AppendUint64(dst, c.logPosition.Index)
		dst = le.AppendUint64(dst, c.logPosition.Term)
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
	c.entryExtents = make([]entryExtent, len(c.entries))
	for i, e := range c.entries {
		from := len(dst)
		flags := byte(0)
		if e.Type != nil {
			flags |= entryFlagHasType
		}
		if e.Data != nil {
			flags |= entryFlagHasData
		}
		dst = le.AppendUint64(dst, e.GetTerm())
		dst = le.AppendUint32(dst, uint32(len(e.Data)))
		dst = append(dst, byte(e.GetType()), flags, 0, 0)
		dst = append(dst, e.Data...)
		c.entryExtents[i] = entryExtent{base + int64(from), uint32(len(dst) - from), crc32.Checksum(dst[from:], crc32cTable)}
	}
	return dst
}
