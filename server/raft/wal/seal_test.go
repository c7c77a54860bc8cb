package wal

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"metastore.io/metastore/server/sys/disk"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// wantLossDetected checks that a copy of the log does not open after a power failure and the loss of a segment.
func wantLossDetected(t *testing.T, d *memdisk.FS, seed uint64, segmentPath string) {
	t.Helper()
	c := d.Clone(seed)
	c.Crash()
	must(t, c.Remove(segmentPath))
	_, err := Open(testOptions(c))
	wantCorrupt(t, err)
}

// A crash or a failed fsync at any step of starting a new segment leaves a log that opens. As soon as an Append
// or an Open has succeeded, the loss of the newest segment is detected.
func TestSealSurvivesFaultAtEveryStep(t *testing.T) {
	faults := map[string]func(*memdisk.FS, int){
		"crash":        (*memdisk.FS).CrashAfterOperations,
		"failed fsync": (*memdisk.FS).FailSyncAfter,
	}
	for name, inject := range faults {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(20) {
				for step := 0; !appendToNewSegmentWithFault(t, seed, func(d *memdisk.FS) { inject(d, step) }); {
					step++
				}
			}
		})
	}
}

// appendToNewSegmentWithFault reports whether the append finished before the fault.
func appendToNewSegmentWithFault(t *testing.T, seed uint64, inject func(*memdisk.FS)) (finished bool) {
	d := newDisk(t, seed)
	l := mustOpen(t, testOptions(d))
	must(t, l.Append([]Write{{GroupID: 1, Entries: makeEntries(1, 1, 3, 1000)}}))
	inject(d)
	err := l.Append([]Write{{GroupID: 2, Entries: makeEntries(1, 1, 1, 2000)}})
	if errors.Is(err, memdisk.ErrCrashed) {
		d.Crash()
	}
	if err != nil {
		l = mustOpen(t, testOptions(d))
	}
	wantEntries(t, l.Group(1), makeEntries(1, 1, 3, 1000))
	if err == nil || l.SegmentCount() > 1 {
		wantLossDetected(t, d, seed, filepath.Join(testDir, segmentFileName(2)))
	}
	return err == nil
}

// The log in testdata/v1 has no seals, like the segments that an earlier release adds after a rollback. The
// log in testdata/v1-sealed is the same one after an Open.
func TestGoldenLogsDetectLossOfNewestSegment(t *testing.T) {
	for _, name := range []string{"v1", "v1-sealed"} {
		t.Run(name, func(t *testing.T) {
			o := testOptions(disk.OS())
			o.Dir = t.TempDir()
			must(t, os.CopyFS(o.Dir, os.DirFS(filepath.Join("testdata", name))))
			if name == "v1" {
				must(t, mustOpen(t, o).Close())
			}
			newest, aside := filepath.Join(o.Dir, segmentFileName(2)), filepath.Join(o.Dir, "aside")
			must(t, os.Rename(newest, aside))
			_, err := Open(o)
			wantCorrupt(t, err)

			must(t, os.Rename(aside, newest))
			l := mustOpen(t, o)
			wantEntries(t, l.Group(1), append(makeEntries(5, 2, 4, 200), makeEntries(9, 3, 12, 200)...))
			must(t, l.Close())
		})
	}
}

// An oversized append fills its file exactly, so the seal has to extend the file.
func TestSealOfFullSegmentIsCounted(t *testing.T) {
	d := newDisk(t, 1)
	must(t, mustOpen(t, testOptions(d)).Append([]Write{{GroupID: 1, Entries: makeEntries(1, 1, 1, 9000)}}))
	l := mustOpen(t, testOptions(d))
	var want int64
	for _, s := range l.segments {
		size, err := s.file.SizeBytes()
		must(t, err)
		want += size
	}
	if l.SizeBytes() != want {
		t.Errorf("the log reports %d bytes, but its files have %d", l.SizeBytes(), want)
	}
	wantLossDetected(t, d, 1, l.tailSegment().path)
}
