package wal

import (
	"bytes"
	"encoding/binary"
	"flag"
	"hash/crc32"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

var update = flag.Bool("update", false, "write testdata anew")

// fixHeaderChecksum recomputes the checksum of a modified segment header.
func fixHeaderChecksum(b []byte) {
	binary.LittleEndian.PutUint32(b[headerCRCOffset:], crc32.Checksum(b[:headerCRCOffset], crc32cTable))
}

func testChanges() []record {
	h := &hardState{5, 1 << 60, 77}
	plain, empty, conf := entry(9, 4, "data"), entry(10, 5, ""), entry(11, 5, "c")
	empty.Data = nil
	conf.Type = raftpb.EntryConfChangeV2.Enum()
	return []record{
		{kind: recordEntries, groupID: 1, hardState: h, entries: []*raftpb.Entry{plain, empty, conf}},
		{kind: recordEntries, groupID: 1 << 31, entries: []*raftpb.Entry{entry(1, 0, "")}},
		{kind: recordHardState, groupID: 2, hardState: h},
		{kind: recordReset, groupID: 3, logPosition: Position{9, 8}},
		{kind: recordCompact, groupID: 3, hardState: h, logPosition: Position{9, 8}},
		{kind: recordCheckpoint, groupID: 3, logPosition: Position{9, 8}, lastIndex: 12},
		{kind: recordSyncMark},
	}
}

func TestRecordsRoundTrip(t *testing.T) {
	const base = 4096
	for i, c := range testChanges() {
		b := appendRecord([]byte("12345678"), base, epochCRC(7), uint64(i), i%2 == 0, &c)[8:]
		h, ok := decodeRecordHeader(b)
		if !ok || h.appendNumber != uint64(i) || h.sizeBytes() != int64(len(b)) {
			t.Fatalf("record %d: header %+v of %d bytes", i, h, len(b))
		}
		got, err := decodePayload(h, b[recordHeaderBytes:][:h.payloadBytes], base+8+recordHeaderBytes)
		must(t, err)
		if got.kind != c.kind || got.groupID != c.groupID || got.logPosition != c.logPosition || got.lastIndex != c.lastIndex ||
			(got.hardState == nil) != (c.hardState == nil) || got.hardState != nil && *got.hardState != *c.hardState {
			t.Fatalf("record %d: %+v, want %+v", i, got, c)
		}
		if diff := diffEntries(got.entries, c.entries); diff != "" {
			t.Fatalf("record %d: %s", i, diff)
		}
		for j := range c.entryExtents {
			if got.entryExtents[j] != c.entryExtents[j] {
				t.Fatalf("record %d: entry %d at %+v, want %+v", i, j, got.entryExtents[j], c.entryExtents[j])
			}
		}
	}
}

func TestEntrySize(t *testing.T) {
	for _, c := range testChanges() {
		for _, e := range c.entries {
			if got, want := entryProtoSize(e), uint64(proto.Size(e)); got != want {
				t.Errorf("%v: %d, want %d", e, got, want)
			}
		}
	}
	big := entry(1<<63, 1<<40, string(make([]byte, 1000)))
	if got, want := entryProtoSize(big), uint64(proto.Size(big)); got != want {
		t.Errorf("%d, want %d", got, want)
	}
}

// Everything that the decoder accepts re-encodes to the same bytes.
func FuzzDecodeRecord(f *testing.F) {
	for i, c := range testChanges() {
		f.Add(appendRecord(nil, 0, 0, uint64(i), true, &c))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) < recordHeaderBytes {
			return
		}
		h, ok := decodeRecordHeader(b)
		if !ok || int64(h.payloadBytes) > int64(len(b)-recordHeaderBytes) {
			return
		}
		payload := b[recordHeaderBytes:][:h.payloadBytes]
		c, err := decodePayload(h, payload, recordHeaderBytes)
		if err != nil {
			return
		}
		again := appendRecord(nil, 0, 0, h.appendNumber, h.flags&flagLastRecordInAppend != 0, &c)
		if !bytes.Equal(again[4:recordHeaderBytes+len(payload)], b[4:recordHeaderBytes+len(payload)]) {
			t.Fatalf("%x was decoded to %+v and encoded to %x", b, c, again)
		}
	})
}
