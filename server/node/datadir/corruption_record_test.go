package datadir

import (
	"errors"
	"strings"
	"testing"
	"time"

	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/sys/disk"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

func openWithWALDir(t *testing.T, f disk.FS) *Dir {
	t.Helper()
	d, err := Open(f, "data")
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(f.MkdirAll(d.WALPath()), f.SyncDir("/"), d.Sync()); err != nil {
		t.Fatal(err)
	}
	return d
}

func wantRecordedCorruption(t *testing.T, d *Dir, text string) {
	t.Helper()
	if err := d.RequireNoRecordedCorruption(); !exit.IsDataCorrupt(err) || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want exit code %d and %q", err, exit.DataCorrupt, text)
	}
}

func TestFirstCorruptionSurvivesPowerFailure(t *testing.T) {
	for seed := range uint64(10) {
		f := memdisk.New(seed)
		d := openWithWALDir(t, f)
		for _, cause := range []string{"first", "second"} {
			if err := d.RecordCorruption(errors.New(cause), time.Unix(0, 0)); err != nil {
				t.Fatal(err)
			}
		}
		f.Crash()
		wantRecordedCorruption(t, d, "(1970-01-01T00:00:00Z first)")
	}
}

func TestCorruptionIsRecordedOnFullVolume(t *testing.T) {
	f := memdisk.New(1)
	d := openWithWALDir(t, f)
	f.SetCapacity(0)
	if err := d.RecordCorruption(errors.New("bad block"), time.Now()); !disk.IsDiskFullError(err) {
		t.Fatalf("got %v, want a full disk", err)
	}
	f.Crash()
	wantRecordedCorruption(t, d, "delete data/log/CORRUPT")
}

func TestCorruptionIsNotRecordedWithoutLock(t *testing.T) {
	d := openWithWALDir(t, memdisk.New(1))
	err := errors.Join(d.Close(), d.RecordCorruption(errors.New("late"), time.Now()), d.RequireNoRecordedCorruption())
	if err != nil {
		t.Error(err)
	}
}

func TestGoldenCorruptionRecord(t *testing.T) {
	wantRecordedCorruption(t, &Dir{fs: disk.Overlay(), path: "testdata"}, "block checksum mismatch")
}

func TestGoldenLatentCorruptionRecord(t *testing.T) {
	err := (&Dir{fs: disk.Overlay(), path: "testdata"}).RequireNoLatentCorruption()
	if !exit.IsDataCorrupt(err) || !strings.Contains(err.Error(), "scrub data/engine/1/000012.sst") {
		t.Errorf("got %v, want exit code %d and the finding", err, exit.DataCorrupt)
	}
}

func TestLatentCorruptionIsRecordedSeparately(t *testing.T) {
	f := memdisk.New(1)
	d := openWithWALDir(t, f)
	err := errors.Join(d.RecordLatentCorruption(errors.New("cold block"), time.Now()),
		d.RequireNoRecordedCorruption(), d.RecordCorruption(errors.New("hot block"), time.Now()))
	if err != nil {
		t.Fatal(err)
	}
	f.Crash()
	wantRecordedCorruption(t, d, "hot block")
	if err := d.RequireNoLatentCorruption(); !exit.IsDataCorrupt(err) {
		t.Errorf("after a power failure, got %v", err)
	}
}
