package keyindex

import (
	"fmt"
	"runtime"
	"testing"
)

func liveHeapBytes() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

func TestSizeTracksTheHeap(t *testing.T) {
	sequential := func(i int) []byte { return fmt.Appendf(nil, "bench/%026d", i) }
	scattered := func(i int) []byte { return fmt.Appendf(nil, "%016x%0100d", uint64(i)*0x9e3779b97f4a7c15, i) }
	for _, c := range []struct {
		name                 string
		key                  func(int) []byte
		keys, olderRevisions int
		// minPercent is the smallest expected heap, relative to the estimate.
		minPercent int64
	}{
		{"sequential keys", sequential, 100_000, 0, 90},
		{"long scattered keys", scattered, 50_000, 0, 90},
		{"one update", sequential, 50_000, 1, 90},
		{"short histories before doubling", sequential, 2000, 64, 45},
		{"short histories after doubling", sequential, 2000, 65, 90},
		{"long histories before doubling", sequential, 64, 4096, 45},
		{"long histories after doubling", sequential, 64, 4097, 90},
	} {
		before := liveHeapBytes()
		x := New()
		for i := range c.keys * (1 + c.olderRevisions) {
			x.Put(c.key(i%c.keys), Revision{Main: int64(i + 2)}, 0)
		}
		heap := liveHeapBytes() - before
		percent := 100 * heap / x.Size().TotalBytes()
		t.Logf("%s: the heap is %d%% of %+v", c.name, percent, x.Size())
		if percent < c.minPercent || percent > 110 {
			t.Errorf("%s: want %d to 110%%", c.name, c.minPercent)
		}
		for i := range c.keys {
			id := x.Find(c.key(i))
			x.Delete(id, Revision{Main: 1 << 30, Sub: uint32(i), Tombstone: true})
			x.RemoveOldestRevisions(id, 1)
			x.RemoveOldestRevisions(id, 1+c.olderRevisions)
		}
		if x.keyTable.size != (Size{}) || x.Size().TotalBytes() > 100 { // the root may retain a prefix
			t.Errorf("%s: an emptied index has %+v", c.name, x.Size())
		}
	}
}
