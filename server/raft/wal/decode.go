package wal

import (
	"encoding/binary"
	"hash/crc32"

	"go.etcd.io/raft/v3/raftpb"
)

// decodePayload decodes the output of appendPayload, and returns errMalformed for anything else. base is the
// payload's offset in its segment. The returned entries alias payload.
func decodePayload(h recordHeader, payload []byte, base int64) (record, error) {
	d := decoder{rest: payload, offset: base}
	c := record{kind: h.kind, group: h.group}
	if h.flags&flagHardState != 0 {
		c.hard = &hardState{d.uint64(), d.uint64(), d.uint64()}
	}
	switch h.kind {
	case recordEntries:
		d.entries(&c)
	case recordReset, recordCompact:
		c.pos = d.position()
	case recordCheckpoint:
		c.pos = d.position()
		c.lastIndex = d.uint64()
		d.malformed = d.malformed || c.lastIndex < c.pos.Index || c.lastIndex-c.pos.Index > maxEntries
	case recordHardState:
		d.malformed = d.malformed || c.hard == nil
	case recordMark:
		d.malformed = d.malformed || c.hard != nil || c.group != 0
	default:
		d.malformed = true
	}
	if d.malformed || len(d.rest) != 0 {
		return record{}, errMalformed
	}
	return c, nil
}

// payloadDecoder decodes a payload. Once isMalformed is set, all its methods return zero values.
type decoder struct {
	rest      []byte
	offset    int64
	malformed bool
}

func (d *decoder) take(n int) []byte {
	if d.malformed || n < 0 || n > len(d.rest) {
		d.malformed = true
		return nil
	}
	b := d.rest[:n:n]
	d.rest = d.rest[n:]
	d.offset += int64(n)
	return b
}

func (d *decoder) uint64() uint64 {
	b := d.take(8)
	if b == nil {
		return 0
	}
	return binary.LittleEndian.Uint64(b)
}

func (d *decoder) uint32() uint32 {
	b := d.take(4)
	if b == nil {
		return 0
	}
	return binary.LittleEndian.Uint32(b)
}

func (d *decoder) position() Position { return Position{Index: d.uint64(), Term: d.uint64()} }

func (d *decoder) entries(c *record) {
	first, count, zero := d.uint64(), d.uint32(), d.uint32()
	if d.malformed || zero != 0 || count == 0 || int64(count) > int64(len(d.rest)/entryHeaderBytes) || first == 0 || first+uint64(count) < first {
		d.malformed = true
		return
	}
	c.entries = make([]*raftpb.Entry, count)
	c.extents = make([]extent, count)
	for i := range c.entries {
		before, offset := d.rest, d.offset
		c.entries[i] = d.entry(first + uint64(i))
		if d.malformed {
			return
		}
		raw := before[:len(before)-len(d.rest)]
		c.extents[i] = extent{offset, uint32(len(raw)), crc32.Checksum(raw, castagnoli)}
	}
}

// entryBox holds an entry and the values that it points to, so that they share one allocation.
type entryBox struct {
	entry       raftpb.Entry
	term, index uint64
	kind        raftpb.EntryType
}

func (d *decoder) entry(index uint64) *raftpb.Entry {
	term, length, meta := d.uint64(), d.uint32(), d.take(4)
	if d.malformed || meta[1]&^entryFlagsKnown != 0 || meta[2] != 0 || meta[3] != 0 {
		d.malformed = true
		return nil
	}
	data := d.take(int(length))
	hasType, hasData := meta[1]&entryHasType != 0, meta[1]&entryHasData != 0
	if d.malformed || length > 0 && !hasData || meta[0] != 0 && !hasType {
		d.malformed = true
		return nil
	}
	box := &entryBox{term: term, index: index, kind: raftpb.EntryType(meta[0])}
	box.entry.Term, box.entry.Index = &box.term, &box.index
	if hasType {
		box.entry.Type = &box.kind
	}
	if hasData {
		box.entry.Data = data
	}
	return &box.entry
}

// entrySize returns the proto.Size of an entry without using reflection.
func entrySize(e *raftpb.Entry) uint64 {
	n := minEntrySize(e.GetTerm(), e.GetIndex(), len(e.Data))
	if e.Type != nil {
		n += 1 + varintBytes(uint64(e.GetType()))
	}
	if e.Data != nil && len(e.Data) == 0 {
		n += 2
	}
	return n
}

// minEntrySize returns the smallest proto.Size that an entry with these values can have.
func minEntrySize(term, index uint64, dataBytes int) uint64 {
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
