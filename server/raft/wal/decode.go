package wal

import (
	"encoding/binary"
	"hash/crc32"

	"go.etcd.io/raft/v3/raftpb"
)

// decodePayload decodes a record payload that appendPayload encoded, and returns errMalformedRecord if the
// payload is invalid. base is the payload's offset in its segment. The returned entries share memory with
// payload.
func decodePayload(h recordHeader, payload []byte, base int64) (record, error) {
	d := payloadDecoder{unread: payload, segmentOffset: base}
	c := record{kind: h.kind, groupID: h.groupID}
	if h.flags&flagHasHardState != 0 {
		c.hardState = &hardState{d.readUint64(), d.readUint64(), d.readUint64()}
	}
	switch h.kind {
	case recordEntries:
		d.readEntries(&c)
	case recordReset, recordCompact:
		c.logPosition = d.readPosition()
	case recordCheckpoint:
		c.logPosition = d.readPosition()
		c.lastIndex = d.readUint64()
		d.isMalformed = d.isMalformed || c.lastIndex < c.logPosition.Index || c.lastIndex-c.logPosition.Index > maxCheckpointEntries
	case recordHardState:
		d.isMalformed = d.isMalformed || c.hardState == nil
	case recordSyncMark:
		d.isMalformed = d.isMalformed || c.hardState != nil || c.groupID != 0
	default:
		d.isMalformed = true
	}
	if d.isMalformed || len(d.unread) != 0 {
		return record{}, errMalformedRecord
	}
	return c, nil
}

// payloadDecoder decodes the payload of a WAL record. After the first decoding error it sets isMalformed, and
// all its methods return zero values.
type payloadDecoder struct {
	unread        []byte
	segmentOffset int64
	isMalformed   bool
}

func (d *payloadDecoder) readBytes(n int) []byte {
	if d.isMalformed || n < 0 || n > len(d.unread) {
		d.isMalformed = true
		return nil
	}
	b := d.unread[:n:n]
	d.unread = d.unread[n:]
	d.segmentOffset += int64(n)
	return b
}

func (d *payloadDecoder) readUint64() uint64 {
	b := d.readBytes(8)
	if b == nil {
		return 0
	}
	return binary.LittleEndian.Uint64(b)
}

func (d *payloadDecoder) readUint32() uint32 {
	b := d.readBytes(4)
	if b == nil {
		return 0
	}
	return binary.LittleEndian.Uint32(b)
}

func (d *payloadDecoder) readPosition() Position {
	return Position{Index: d.readUint64(), Term: d.readUint64()}
}

func (d *payloadDecoder) readEntries(c *record) {
	first := d.readUint64()
	count := d.readUint32()
	zero := d.readUint32()
	if d.isMalformed || zero != 0 || count == 0 || int64(count) > int64(len(d.unread)/entryHeaderBytes) ||
		first == 0 || first+uint64(count) < first {
		d.isMalformed = true
		return
	}
	c.entries = make([]*raftpb.Entry, count)
	c.entryExtents = make([]entryExtent, count)
	for i := range c.entries {
		before := d.unread
		offset := d.segmentOffset
		c.entries[i] = d.readEntry(first + uint64(i))
		if d.isMalformed {
			return
		}
		raw := before[:len(before)-len(d.unread)]
		c.entryExtents[i] = entryExtent{offset, uint32(len(raw)), crc32.Checksum(raw, crc32cTable)}
	}
}

// entryWithFieldStorage holds a raftpb.Entry together with the values that its pointer fields point to, so that
// decoding an entry needs only one allocation.
type entryWithFieldStorage struct {
	entry       raftpb.Entry
	term, index uint64
	entryType   raftpb.EntryType
}

func (d *payloadDecoder) readEntry(index uint64) *raftpb.Entry {
	term := d.readUint64()
	length := d.readUint32()
	meta := d.readBytes(4)
	if d.isMalformed || meta[1]&^knownEntryFlags != 0 || meta[2] != 0 || meta[3] != 0 {
		d.isMalformed = true
		return nil
	}
	data := d.readBytes(int(length))
	hasType := meta[1]&entryFlagHasType != 0
	hasData := meta[1]&entryFlagHasData != 0
	unexpectedData := length > 0 && !hasData
	unexpectedType := meta[0] != 0 && !hasType
	if d.isMalformed || unexpectedData || unexpectedType {
		d.isMalformed = true
		return nil
	}
	box := &entryWithFieldStorage{term: term, index: index, entryType: raftpb.EntryType(meta[0])}
	box.entry.Term = &box.term
	box.entry.Index = &box.index
	if hasType {
		box.entry.Type = &box.entryType
	}
	if hasData {
		box.entry.Data = data
	}
	return &box.entry
}

// entryProtoSize returns the proto.Size of an entry without using reflection.
func entryProtoSize(e *raftpb.Entry) uint64 {
	n := minEntryProtoSize(e.GetTerm(), e.GetIndex(), len(e.Data))
	if e.Type != nil {
		n += 1 + varintBytes(uint64(e.GetType()))
	}
	if e.Data != nil && len(e.Data) == 0 {
		n += 2
	}
	return n
}

// minEntryProtoSize returns a lower bound for the proto.Size of an entry with the given term, index and data
// length.
func minEntryProtoSize(term, index uint64, dataBytes int) uint64 {
	n := 2 + varintBytes(term) + varintBytes(index)
	if dataBytes > 0 {
		n += 1 + varintBytes(uint64(dataBytes)) + uint64(dataBytes)
	}
	return n
}

func varintBytes(v uint64) uint64 {
	n := uint64(1)
	for ; v >= 0x80; v >>= 7 {
		n++
	}
	return n
}
