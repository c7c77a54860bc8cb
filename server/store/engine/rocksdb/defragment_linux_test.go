//go:build rocksdb

package rocksdb

import (
	"errors"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/server/store/engine"
)

// onSmallVolume opens an engine on its own volume and fills it with rows. reportedBytes is the volume size
// that the engine is given.
func onSmallVolume(t *testing.T, volumeMiB, rowsMiB int, reportedBytes int64) (e engine.Engine, dir string) {
	t.Helper()
	dir = prereq.Tmpfs(t, int64(volumeMiB)<<20)
	o := DefaultOptions()
	o.WriteBufferBytes = 8 << 20
	e, err := Opener{Options: o, VolumeBytes: reportedBytes}.Open(filepath.Join(dir, "engine"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = e.Close() })
	fill(t, e, 0, rowsMiB)
	return e, dir
}

// fill writes rows of 1 MiB each and makes them durable.
func fill(t *testing.T, e engine.Engine, from, to int) {
	t.Helper()
	r := rand.NewChaCha8([32]byte{byte(from)})
	value := make([]byte, 1<<20)
	for i := from; i < to; i++ {
		_, _ = r.Read(value) // this call never returns an error
		b := engine.NewBatch()
		b.Put(engine.RevisionsSpace, []byte{byte(i)}, value)
		if err := e.Apply(b); err != nil {
			t.Fatalf("put %d: %v", i, err)
		}
	}
	if err := e.Flush(); err != nil {
		t.Fatalf("flush: %v", err)
	}
}

func freeMiB(t *testing.T, dir string) int {
	t.Helper()
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err != nil {
		t.Fatal(err)
	}
	return int(s.Bavail * uint64(s.Bsize) >> 20)
}

// On a volume without space for a second copy of the data, Defragment fails, leaves no files behind and keeps
// the engine usable. The second attempt passes a small rowBytes, so it gets past the free-space check and
// starts compacting.
func TestDefragmentWithoutFreeSpace(t *testing.T) {
	e, dir := onSmallVolume(t, 160, 100, 0)
	before := freeMiB(t, dir)
	for _, rowBytes := range []int64{100 << 20, 0} {
		err := e.Defragment(rowBytes)
		if !errors.Is(err, engine.ErrNoSpace) || !strings.Contains(err.Error(), "MiB are missing") {
			t.Errorf("with %d bytes in use: %v", rowBytes, err)
		}
		if left := freeMiB(t, dir); left < before-1 {
			t.Errorf("with %d bytes in use: %d MiB were free, now %d", rowBytes, before, left)
		}
	}
	fill(t, e, 100, 110)
	if got := e.Size(110 << 20); got.UsedBytes < 100<<20 || got.QuotaExemptUnusedBytes > 30<<20 {
		t.Errorf("size %+v", got)
	}
}

// An engine that knows that its volume is small compacts incrementally, without space for a second copy. It
// reclaims the space of deleted rows that are spread over all keys.
func TestDefragmentIncrementally(t *testing.T) {
	const volumeMiB, rowsMiB = 160, 100
	e, dir := onSmallVolume(t, volumeMiB, rowsMiB, volumeMiB<<20)
	b := engine.NewBatch()
	for i := 0; i < rowsMiB; i += 4 {
		b.Delete(engine.RevisionsSpace, []byte{byte(i)})
	}
	if err := e.Apply(b); err != nil {
		t.Fatal(err)
	}
	const left = rowsMiB / 4 * 3
	if free := freeMiB(t, dir); free > left {
		t.Fatalf("%d MiB are free, a second copy fits", free)
	}
	if err := e.Defragment(left << 20); err != nil {
		t.Fatal(err)
	}
	if size := e.Size(left << 20); size.TotalBytes > (left+5)<<20 {
		t.Errorf("%d MiB are in use, %+v", left, size)
	}
}

// Writes that outpace compactions stall, so that the volume keeps enough free space for a compaction to
// rewrite all level-0 files.
func TestSoakFillLeavesFreeSpace(t *testing.T) {
	prereq.Soak(t)
	const volumeMiB, rowsMiB = 160, 100
	e, dir := onSmallVolume(t, volumeMiB, 0, volumeMiB<<20)
	lowest, filled := volumeMiB, make(chan struct{})
	var watching sync.WaitGroup
	watching.Go(func() {
		for filling := true; filling; {
			select {
			case <-filled:
				filling = false
			case <-time.After(time.Millisecond):
			}
			lowest = min(lowest, freeMiB(t, dir))
		}
	})
	fill(t, e, 0, rowsMiB)
	close(filled)
	watching.Wait()
	if want := volumeMiB - rowsMiB - volumeMiB/16; lowest < want {
		t.Errorf("%d MiB of rows left %d of %d MiB at times, want %d", rowsMiB, lowest, volumeMiB, want)
	}
}

// A slow reader, such as a snapshot being sent to a member, does not pin the files that Defragment has
// replaced. A small volume cannot hold the data twice.
func TestSoakDefragmentDuringSlowScan(t *testing.T) {
	prereq.Soak(t)
	const volumeMiB, rowsMiB = 160, 100
	e, _ := onSmallVolume(t, volumeMiB, rowsMiB, volumeMiB<<20)
	snap, err := e.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = snap.Close() }() // closing a snapshot cannot fail
	rows, defragmented := 0, make(chan error, 1)
	err = snap.Scan(engine.RevisionsSpace, nil, nil, func(key, _ []byte) (bool, error) {
		if int(key[0]) != rows {
			t.Fatalf("row %d comes after %d others", key[0], rows)
		}
		if rows++; rows == 1 {
			go func() { defragmented <- e.Defragment(rowsMiB << 20) }()
		}
		time.Sleep(10 * time.Millisecond) // simulate a slow network
		return true, nil
	})
	if err != nil || rows != rowsMiB {
		t.Errorf("the scan gave %d rows of %d, %v", rows, rowsMiB, err)
	}
	if err := <-defragmented; err != nil {
		t.Error(err)
	}
}

// Deleted rows count as unused space even before a RocksDB compaction has dropped them.
func TestSizeExcludesDeletedRows(t *testing.T) {
	e, _ := onSmallVolume(t, 400, 60, 0)
	b := engine.NewBatch()
	b.DeleteRange(engine.RevisionsSpace, []byte{3}, nil)
	if err := e.Apply(b); err != nil {
		t.Fatal(err)
	}
	const rowBytes = 3 << 20
	told := e.Size(rowBytes)
	if told.TotalBytes < 50<<20 || told.QuotaUsageBytes() != told.UsedBytes {
		t.Errorf("before: %+v", told)
	}
	if err := e.Defragment(rowBytes); err != nil {
		t.Fatal(err)
	}
	if left := e.Size(rowBytes).TotalBytes; max(left-told.UsedBytes, told.UsedBytes-left) > 1<<20 {
		t.Errorf("told %d bytes, %d are left", told.UsedBytes, left)
	}
}
