package wal

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"metastore.io/metastore/server/sys/disk"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// appendLocation is the location of an append that a test has written.
type appendLocation struct {
	seg        string
	start, end int64
	records    []int64 // the file offsets of the append's records
}

// writeLog creates a log of count appends, each with entries for groups 1 and 2, and leaves it as a killed
// process would.
func writeLog(t testing.TB, d disk.FS, count int) []appendLocation {
	t.Helper()
	l := mustOpen(t, testOptions(d))
	var all []appendLocation
	for i := range uint64(count) {
		must(t, l.Append([]Write{
			{GroupID: 1, HardState: hard(1, 1, i), Entries: makeEntries(i+1, 1, 1, 300)},
			{GroupID: 2, Entries: makeEntries(2*i+1, 1, 2, 100)},
		}))
		one, two := l.Group(1).entryLocations[i], l.Group(2).entryLocations[2*i]
		first := one.segmentOffset - entriesHeaderBytes - encodedHardStateBytes - recordHeaderBytes
		all = append(all, appendLocation{
			one.seg.path, first, l.tailSegment().endOffset, []int64{first, two.segmentOffset - entriesHeaderBytes - recordHeaderBytes},
		})
	}
	return all
}

// removeMark erases the unsynced sync mark record that follows the last append, as a power failure can.
func removeMark(t *testing.T, d *memdisk.FS, last appendLocation) {
	t.Helper()
	overwrite(t, d, last.seg, last.end, make([]byte, recordHeaderBytes))
}

func TestRecovery(t *testing.T) {
	const count = 14 // enough appends to fill two segments and part of a third
	type testCase struct {
		damage func(t *testing.T, d *memdisk.FS, a []appendLocation)
		lost   int    // the number of appends that recovery drops
		want   string // a substring of the error, which wraps ErrCorrupt; empty for success
	}
	last := count - 1
	flipAt := func(d *memdisk.FS, a appendLocation, offset int64) error { return d.FlipBit(a.seg, offset*8) }
	tests := map[string]testCase{
		"intact": {damage: func(*testing.T, *memdisk.FS, []appendLocation) {}},
		"last append's last record torn": {
			damage: func(t *testing.T, d *memdisk.FS, a []appendLocation) {
				removeMark(t, d, a[last])
				must(t, flipAt(d, a[last], a[last].end-20))
			}, lost: 1},
		"last append damaged after a kill": {
			damage: func(t *testing.T, d *memdisk.FS, a []appendLocation) {
				must(t, flipAt(d, a[last], a[last].end-20))
			}, want: "0003.log: offset"},
		"length of the last append damaged after a kill": {
			damage: func(t *testing.T, d *memdisk.FS, a []appendLocation) {
				must(t, flipAt(d, a[last], a[last].records[1]+6))
			}, want: "0003.log: offset"},
		"the mark behind the last append damaged": {
			damage: func(t *testing.T, d *memdisk.FS, a []appendLocation) {
				must(t, flipAt(d, a[last], a[last].end+10))
			}},
		"last append's first record torn, its second whole": {
			damage: func(t *testing.T, d *memdisk.FS, a []appendLocation) {
				removeMark(t, d, a[last])
				must(t, flipAt(d, a[last], a[last].records[0]+50))
			}, lost: 1},
		"last append is zeros": {
			damage: func(t *testing.T, d *memdisk.FS, a []appendLocation) {
				removeMark(t, d, a[last])
				overwrite(t, d, a[last].seg, a[last].start, make([]byte, a[last].end-a[last].start))
			}, lost: 1},
		"garbage behind the last append": {
			damage: func(t *testing.T, d *memdisk.FS, a []appendLocation) {
				overwrite(t, d, a[last].seg, a[last].end, []byte(strings.Repeat("garbage!", 20)))
			}},
		"file ends behind the last append": {
			damage: func(t *testing.T, d *memdisk.FS, a []appendLocation) { truncate(t, d, a[last].seg, a[last].end) }},
		"file ends within the last append": {
			damage: func(t *testing.T, d *memdisk.FS, a []appendLocation) { truncate(t, d, a[last].seg, a[last].end-40) }, lost: 1},
		"append before the last damaged": {
			damage: func(t *testing.T, d *memdisk.FS, a []appendLocation) {
				must(t, flipAt(d, a[last-1], a[last-1].end-20))
			}, want: "0003.log: offset"},
		"append before the last is zeros": {
			damage: func(t *testing.T, d *memdisk.FS, a []appendLocation) {
				overwrite(t, d, a[last-1].seg, a[last-1].start, make([]byte, a[last-1].end-a[last-1].start))
			}, want: "0003.log: offset"},
		"first segment damaged": {
			damage: func(t *testing.T, d *memdisk.FS, a []appendLocation) { must(t, flipAt(d, a[1], a[1].start+30)) },
			want:   "0001.log: offset"},
		"first segment's last append damaged": {
			damage: func(t *testing.T, d *memdisk.FS, a []appendLocation) {
				for i := range a {
					if a[i+1].seg != a[i].seg {
						must(t, flipAt(d, a[i], a[i].end-30))
						return
					}
				}
			}, want: "0001.log: offset"},
		"header damaged": {
			damage: func(t *testing.T, d *memdisk.FS, a []appendLocation) { must(t, flipAt(d, a[last], 33)) },
			want:   "0003.log: offset 0"},
		"header cut": {
			damage: func(t *testing.T, d *memdisk.FS, a []appendLocation) { truncate(t, d, a[last].seg, 0) },
			want:   "0003.log: offset 0"},
		"middle segment missing": {
			damage: func(t *testing.T, d *memdisk.FS, a []appendLocation) {
				must(t, d.Remove(filepath.Join(testDir, segmentFileName(2))))
			},
			want: "0002.log: offset 0"},
		"last segment missing": {
			damage: func(t *testing.T, d *memdisk.FS, a []appendLocation) { must(t, d.Remove(a[last].seg)) },
			want:   "0003.log: offset 0: raft log is corrupt: the segment is missing"},
		"last two segments missing": {
			damage: func(t *testing.T, d *memdisk.FS, a []appendLocation) {
				must(t, d.Remove(a[last].seg))
				must(t, d.Remove(filepath.Join(testDir, segmentFileName(2))))
			},
			want: "0002.log: offset 0: raft log is corrupt: the segment is missing"},
		"first segment missing": {
			damage: func(t *testing.T, d *memdisk.FS, a []appendLocation) { must(t, d.Remove(a[0].seg)) },
			want:   "0002.log: offset 64"},
		"segments swapped": {
			damage: func(t *testing.T, d *memdisk.FS, a []appendLocation) {
				must(t, d.Rename(a[0].seg, filepath.Join(testDir, "x")))
				must(t, d.Rename(a[last].seg, a[0].seg))
				must(t, d.Rename(filepath.Join(testDir, "x"), a[last].seg))
			}, want: "0001.log: offset 0"},
		"foreign files": {
			damage: func(t *testing.T, d *memdisk.FS, a []appendLocation) {
				for _, name := range []string{"LOCK", "1.log", "00000000000000000009.log.bak", spareFilePrefix + "x"} {
					_, err := d.Create(filepath.Join(testDir, name))
					must(t, err)
				}
			}},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			d := newDisk(t, 1)
			a := writeLog(t, d, count)
			if a[last].seg != filepath.Join(testDir, segmentFileName(3)) || a[last-1].seg != a[last].seg {
				t.Fatalf("the last two appends are in %s and %s", a[last-1].seg, a[last].seg)
			}
			tt.damage(t, d, a)
			l, err := Open(testOptions(d))
			if tt.want != "" {
				wantCorrupt(t, err)
				if !strings.Contains(err.Error(), tt.want) {
					t.Fatalf("error %q names not %q", err, tt.want)
				}
				return
			}
			must(t, err)
			begun := TornTail{}
			if tt.lost > 0 && name != "last append is zeros" {
				begun = TornTail{File: a[last].seg, Offset: a[last].start}
			}
			if got := l.TornTail(); got != begun && name != "the mark behind the last append damaged" {
				t.Errorf("it tells the torn tail %+v, want %+v", got, begun)
			}
			checkWritable(t, d, l, count-tt.lost)
		})
	}
}

// checkWritable checks that the log has the first count appends of writeLog, and that further appends survive
// a crash.
func checkWritable(t *testing.T, d *memdisk.FS, l *Log, count int) {
	t.Helper()
	n := uint64(count)
	wantEntries(t, l.Group(1), makeEntries(1, 1, count, 300))
	wantEntries(t, l.Group(2), makeEntries(1, 1, 2*count, 100))
	must(t, l.Append([]Write{{GroupID: 1, Entries: makeEntries(n+1, 2, 1, 30)}}))
	d.Crash()
	l = mustOpen(t, testOptions(d))
	wantEntries(t, l.Group(1), append(makeEntries(1, 1, count, 300), makeEntries(n+1, 2, 1, 30)...))
	wantEntries(t, l.Group(2), makeEntries(1, 1, 2*count, 100))
}

// The remains of a torn append must not be mistaken for part of the append that overwrites it, even if both
// have records of the same length at the same offsets.
func TestTornAppendDoesNotMixWithTheNext(t *testing.T) {
	d := newDisk(t, 1)
	a := writeLog(t, d, 3)
	torn := a[2]
	removeMark(t, d, torn)
	// Corrupt the append's first record, and leave its second record valid.
	must(t, d.FlipBit(torn.seg, (torn.records[0]+60)*8))
	l := mustOpen(t, testOptions(d))
	b := make([]byte, recordHeaderBytes)
	_, err := l.tailSegment().file.ReadAt(b, torn.records[1])
	must(t, err)
	if h, ok := decodeRecordHeader(b); ok {
		t.Fatalf("a record of the torn append %d is left where the next one goes", h.appendNumber)
	}
	wantEntries(t, l.Group(2), makeEntries(1, 1, 4, 100))
}

// A recycled segment file is full of formerly valid records, at the offsets where new records are expected.
// Recovery must not replay them.
func TestStaleRecordsNeverReplay(t *testing.T) {
	d := newDisk(t, 1)
	o := testOptions(d)
	o.PageBytes = 1 // padding would erase the first stale record
	l := mustOpen(t, o)
	next := uint64(1)
	add := func() {
		must(t, l.Append([]Write{{GroupID: 1, Entries: makeEntries(next, 1, 1, 400)}}))
		next++
	}
	for l.tailSegment().seq < 8 {
		add()
		must(t, l.Compact(1, max(next, 4)-4))
	}
	stale := 0
	for range 24 {
		b := make([]byte, l.tailSegment().sizeBytes-l.tailSegment().endOffset)
		_, err := l.tailSegment().file.ReadAt(b, l.tailSegment().endOffset)
		must(t, err)
		if strings.Contains(string(b), "xxxx") {
			stale++
		}
		d.Crash()
		l = mustOpen(t, o)
		if got := l.Group(1).LastIndex(); got != next-1 {
			t.Fatalf("last index %d, want %d", got, next-1)
		}
		add()
		must(t, l.Compact(1, next-4))
	}
	if stale < 6 {
		t.Fatalf("only %d recoveries had stale bytes behind the log's end", stale)
	}
}

// Recovery ignores a record whose checksum belongs to another segment or whose append number is unexpected,
// wherever it is.
func TestForeignRecordsNeverReplay(t *testing.T) {
	tests := map[string]struct {
		seqOff, numberOff uint64
		replayed          bool
	}{
		"the next append":       {replayed: true},
		"from the file's past":  {seqOff: ^uint64(0)},
		"an older append":       {numberOff: ^uint64(0)},
		"older, and other file": {seqOff: 1, numberOff: ^uint64(0)},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			d := newDisk(t, 1)
			writeLog(t, d, 3)
			l := mustOpen(t, testOptions(d))
			s := l.tailSegment()
			c := record{kind: recordEntries, groupID: 1, entries: makeEntries(4, 1, 1, 10)}
			epoch := segmentEpoch(l.checksumSalt, s.seq+tt.seqOff)
			overwrite(t, d, s.path, s.endOffset, appendRecord(nil, s.endOffset, epochCRC(epoch), l.nextAppendNumber+tt.numberOff, true, &c))
			l = mustOpen(t, testOptions(d))
			if got := l.Group(1).LastIndex() == 4; got != tt.replayed {
				t.Fatalf("replayed: %v, want %v", got, tt.replayed)
			}
		})
	}
}

// testdata holds a closed log of format 1, which every later version must open. Run with -update to write a
// log in the current format.
func TestGolden(t *testing.T) {
	dir := filepath.Join("testdata", fmt.Sprintf("v%d", formatVersion))
	if *update {
		writeGolden(t, dir)
	}
	copied := t.TempDir()
	must(t, os.CopyFS(copied, os.DirFS(dir)))
	o := testOptions(disk.OS())
	o.Dir = copied
	l := mustOpen(t, o)
	one, two := mustContent(t, l.Group(1)), mustContent(t, l.Group(2))
	if diff := diffEntries(one.entries, append(makeEntries(5, 2, 4, 200), makeEntries(9, 3, 12, 200)...)); diff != "" {
		t.Error("group 1:", diff)
	}
	if one.compacted != (Position{4, 1}) || one.hard != (hardState{3, 2, 20}) {
		t.Errorf("group 1: %+v, %+v", one.compacted, one.hard)
	}
	if diff := diffEntries(two.entries, makeEntries(11, 4, 1, 0)); diff != "" || two.compacted != (Position{10, 4}) ||
		two.hard != (hardState{}) {
		t.Errorf("group 2: %+v, %+v, %s", two.compacted, two.hard, diff)
	}
	must(t, l.Close())
}

func writeGolden(t *testing.T, dir string) {
	must(t, os.RemoveAll(dir))
	must(t, os.MkdirAll(dir, 0o700))
	o := testOptions(disk.OS())
	o.Dir = dir
	l := mustOpen(t, o)
	must(t, l.Append([]Write{
		{GroupID: 1, HardState: hard(1, 0, 0), Entries: makeEntries(1, 1, 6, 200)}, {GroupID: 2, Entries: makeEntries(1, 1, 1, 9)},
	}))
	must(t, l.Append([]Write{{GroupID: 1, HardState: hard(2, 1, 4), Entries: makeEntries(5, 2, 4, 200)}}))
	must(t, l.Append([]Write{
		{GroupID: 2, ResetTo: &Position{10, 4}, Entries: makeEntries(11, 4, 1, 0)}, {GroupID: 1, HardState: hard(3, 2, 4)},
	}))
	must(t, l.Compact(1, 4))
	must(t, l.Append([]Write{{GroupID: 1, Entries: makeEntries(9, 3, 12, 200)}}))
	must(t, l.Append([]Write{{GroupID: 1, HardState: hard(3, 2, 20)}}))
	must(t, l.Close())
}

func TestUnknownFormat(t *testing.T) {
	d := newDisk(t, 1)
	l := mustOpen(t, testOptions(d))
	b := segmentHeader{seq: 1, checksumEpoch: segmentEpoch(l.checksumSalt, 1), firstAppendNumber: 1}.encode()
	b[8] = formatVersion + 1
	fixHeaderChecksum(b)
	overwrite(t, d, l.tailSegment().path, 0, b)
	if _, err := Open(testOptions(d)); err == nil || !strings.Contains(err.Error(), "format 2 is not supported") {
		t.Fatalf("error %v", err)
	}
}

func overwrite(t *testing.T, d *memdisk.FS, name string, offset int64, b []byte) {
	t.Helper()
	f, err := d.Open(name)
	must(t, err)
	_, err = f.WriteAt(b, offset)
	must(t, err)
	must(t, f.Sync())
	must(t, f.Close())
}

func truncate(t *testing.T, d *memdisk.FS, name string, sizeBytes int64) {
	t.Helper()
	f, err := d.Open(name)
	must(t, err)
	must(t, f.Truncate(sizeBytes))
	must(t, f.Sync())
	must(t, f.Close())
}
