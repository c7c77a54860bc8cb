package wal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"path/filepath"
	"testing"

	"metastore.io/metastore/server/sys/disk/memdisk"
)

// damageLog creates a log of several segments for FuzzDamage to corrupt. The log is closed cleanly if closed
// is true, and is otherwise left as after a crash.
func damageLog(f *testing.F, closed bool) (d *memdisk.FS, complete, torn content) {
	f.Helper()
	d = newDisk(f, 1)
	l := mustOpen(f, testOptions(d))
	g := l.Group(7)
	must(f, l.Append([]Write{{GroupID: 7, HardState: hard(1, 2, 0), Entries: makeEntries(1, 1, 6, 300)}}))
	must(f,
		l.Append([]Write{{GroupID: 7, HardState: hard(1, 2, 5), SyncCommitIndex: true}, {GroupID: 9, Entries: makeEntries(1, 1, 2, 10)}}))
	must(f, l.Append([]Write{{GroupID: 7, Entries: makeEntries(7, 2, 8, 200)}}))
	must(f, l.Append([]Write{{GroupID: 7, Entries: makeEntries(12, 3, 2, 100)}}))
	torn = mustContent(f, g)
	must(f, l.Append([]Write{{GroupID: 7, Entries: makeEntries(14, 3, 3, 50)}}))
	complete = mustContent(f, g)
	if closed {
		must(f, l.Close())
		torn = complete // Close appended a sync mark, so recovery may not drop any entries
	}
	return d, complete, torn
}

// FuzzDamage corrupts up to four bytes of a log. The log must then open with all appends, or be reported as
// corrupt. It may lose the last append only if the log was not closed cleanly.
func FuzzDamage(f *testing.F) {
	f.Add(uint16(0), uint32(0), uint32(1), true)
	f.Add(uint16(0), uint32(segmentHeaderBytes), uint32(1<<31), false)
	f.Add(uint16(1), uint32(segmentHeaderBytes+4), uint32(0xff), true)
	f.Add(uint16(1), uint32(100), uint32(0xffffffff), false)
	open, wholeOpen, tornOpen := damageLog(f, false)
	sealed, wholeSealed, tornSealed := damageLog(f, true)
	f.Fuzz(func(t *testing.T, file uint16, offset, xor uint32, closed bool) {
		d, complete, torn := open.Clone(1), wholeOpen, tornOpen
		if closed {
			d, complete, torn = sealed.Clone(1), wholeSealed, tornSealed
		}
		damage(t, d, int(file), offset, xor)
		l, err := Open(testOptions(d))
		if err != nil {
			wantCorrupt(t, err)
			return
		}
		got, err := contentOf(l.Group(7))
		if err != nil {
			wantCorrupt(t, err)
			return
		}
		if a, b := sameContent(got, complete), sameContent(got, torn); a != "" && b != "" {
			t.Fatalf("file %d, offset %d, bits %x: neither the log (%s) nor all but its last append (%s)", file, offset, xor, a, b)
		}
	})
}

func damage(t *testing.T, d *memdisk.FS, file int, offset, xor uint32) {
	names, err := d.List(testDir)
	must(t, err)
	f, err := d.Open(filepath.Join(testDir, names[file%len(names)]))
	must(t, err)
	size, err := f.SizeBytes()
	must(t, err)
	var b [4]byte
	at := int64(offset) % size
	n, err := f.ReadAt(b[:], at)
	if err != nil && !errors.Is(err, io.EOF) {
		t.Fatal(err)
	}
	for i := range b {
		b[i] ^= byte(xor >> (8 * i))
	}
	_, err = f.WriteAt(b[:n], at)
	must(t, errors.Join(err, f.Sync(), f.Close()))
}

func sameContent(got, want content) string {
	if got.hard != want.hard || got.compacted != want.compacted {
		return fmt.Sprintf("%+v after %+v, want %+v after %+v", got.hard, got.compacted, want.hard, want.compacted)
	}
	return diffEntries(got.entries, want.entries)
}

// replaySegment builds a segment with valid checksums from the records in script. Each record in script has
// four bytes for its kind, flags, group and payload length, followed by the payload. small is false if a
// checkpoint claims so many entries that repeated runs would exhaust memory.
func replaySegment(script []byte) (b []byte, small bool) {
	h := segmentHeader{seq: 1, checksumEpoch: segmentEpoch(5, 1), firstAppendNumber: 1}
	b, small = h.encode(), true
	number := uint64(1)
	for len(script) >= 4 {
		kind, flags, group, n := script[0], script[1], script[2], int(script[3])
		payload := script[4:min(4+n, len(script))]
		script = script[4+len(payload):]
		b = appendRaw(b, recordType(kind), flags, GroupID(group), number, h.checksumEpoch, payload)
		c, err := decodePayload(recordHeader{kind: recordType(kind), flags: flags}, payload, 0)
		small = small && (err != nil || c.lastIndex < c.logPosition.Index+1<<16)
		if flags&flagLastRecordInAppend != 0 {
			number++
		}
	}
	return append(b, make([]byte, 256)...), small
}

// appendRaw appends a record with an arbitrary payload.
func appendRaw(dst []byte, kind recordType, flags uint8, group GroupID, number, epoch uint64, payload []byte) []byte {
	start := len(dst)
	c := record{kind: recordSyncMark, groupID: group}
	dst = appendRecord(dst, 0, 0, number, false, &c)
	dst[start+8], dst[start+9] = byte(kind), flags
	dst = append(dst[:start+recordHeaderBytes], payload...)
	putLength(dst[start:], len(payload))
	fixRecordChecksum(dst[start:], epoch)
	for len(dst)%recordAlignBytes != 0 {
		dst = append(dst, 0)
	}
	return dst
}

// scriptOf returns the script that produces the given records.
func scriptOf(changes ...record) (script []byte) {
	for _, c := range changes {
		r := appendRecord(nil, 0, 0, 1, true, &c)
		h, _ := decodeRecordHeader(r)
		script = append(script, byte(h.kind), h.flags, byte(h.groupID), byte(h.payloadBytes))
		script = append(script, r[recordHeaderBytes:][:h.payloadBytes]...)
	}
	return script
}

// FuzzReplay opens logs whose records have valid checksums but arbitrary content. If a log opens, all of it
// must be readable, and unchanged after reopening.
func FuzzReplay(f *testing.F) {
	hs := &hardState{5, 6, 2}
	f.Add(scriptOf(
		record{kind: recordEntries, groupID: 1, hardState: hs, entries: makeEntries(1, 4, 3, 2)},
		record{kind: recordEntries, groupID: 1, entries: makeEntries(3, 5, 2, 2)},
		record{kind: recordCompact, groupID: 1, logPosition: Position{2, 4}},
		record{kind: recordHardState, groupID: 2, hardState: hs},
		record{kind: recordSyncMark}))
	f.Add(scriptOf(
		record{kind: recordReset, groupID: 1, logPosition: Position{9, 8}},
		record{kind: recordEntries, groupID: 1, entries: makeEntries(10, 8, 1, 0)},
		record{kind: recordCheckpoint, groupID: 1, logPosition: Position{9, 8}, lastIndex: 10}))
	f.Add(scriptOf(record{kind: recordCheckpoint, groupID: 3, logPosition: Position{9, 8}, lastIndex: 12}))
	f.Add(scriptOf(
		record{kind: recordEntries, groupID: 1, entries: makeEntries(1, 4, 3, 2)},
		record{kind: recordReset, groupID: 1, hardState: hs, logPosition: Position{1, 9}},
		record{kind: recordEntries, groupID: 1, entries: makeEntries(2, 9, 3, 2)}))
	f.Fuzz(func(t *testing.T, script []byte) {
		segment, small := replaySegment(script)
		if !small {
			return
		}
		d := newDisk(t, 1)
		must(t, d.MkdirAll(testDir))
		name := filepath.Join(testDir, segmentFileName(1))
		file, err := d.Create(name)
		must(t, err)
		_, err = file.WriteAt(segment, 0)
		must(t, errors.Join(err, file.Sync(), file.Close(), d.SyncDir(testDir)))
		l, err := Open(testOptions(d))
		if err != nil {
			wantCorrupt(t, err)
			return
		}
		before := map[GroupID]content{}
		for _, g := range l.sortedGroups() {
			before[g.id] = mustContent(t, g)
		}
		must(t, l.Close())
		l = mustOpen(t, testOptions(d))
		for id, want := range before {
			if diff := sameContent(mustContent(t, l.Group(id)), want); diff != "" {
				t.Fatalf("group %d opened again: %s", id, diff)
			}
		}
		must(t, l.Close())
	})
}

// FuzzSegmentHeader checks that every header that the decoder accepts re-encodes to the same bytes.
func FuzzSegmentHeader(f *testing.F) {
	f.Add(segmentHeader{seq: 1, checksumEpoch: segmentEpoch(5, 1), firstAppendNumber: 9}.encode(), false)
	f.Add(make([]byte, segmentHeaderBytes), true)
	f.Fuzz(func(t *testing.T, b []byte, sum bool) {
		if sum && len(b) >= segmentHeaderBytes {
			fixHeaderChecksum(b)
		}
		h, err := decodeSegmentHeader(b)
		if err != nil {
			return
		}
		again, err := decodeSegmentHeader(h.encode())
		if err != nil || again != h {
			t.Fatalf("%x gives %+v, and that %+v: %v", b, h, again, err)
		}
		// Reserved bytes, which a later version may use, are ignored.
		for _, part := range [][2]int{{0, 12}, {16, 40}} {
			if !bytes.Equal(h.encode()[part[0]:part[1]], b[part[0]:part[1]]) {
				t.Fatalf("%x encodes to %x", b, h.encode())
			}
		}
	})
}

// putLength writes the length of a record's payload.
func putLength(record []byte, n int) { binary.LittleEndian.PutUint32(record[4:], uint32(n)) }

// fixRecordChecksum recomputes the checksum of a modified record, which must be the last in its buffer.
func fixRecordChecksum(record []byte, epoch uint64) {
	binary.LittleEndian.PutUint32(record, crc32.Update(epochCRC(epoch), crc32cTable, record[4:]))
}
