package goheap

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"testing"
	"time"
)

func TestGCPercent(t *testing.T) {
	const mib = int64(1) << 20
	for _, tc := range []struct {
		live, room int64
		want       int
	}{
		{10 * mib, 40 * mib, 400}, {30 * mib, 40 * mib, 125}, {64 * mib, 40 * mib, 60},
		{10 * mib, 4 * mib, 40},                                 // a mostly idle member
		{450 * mib, 40 * mib, 10}, {100000 * mib, 40 * mib, 10}, // a large heap
		{0, 40 * mib, 1000},
	} {
		if got := gcPercentForHeadroom(tc.live, tc.room); got != tc.want {
			t.Errorf("%d MiB alive, room for %d MiB: got %d, want %d", tc.live/mib, tc.room/mib, got, tc.want)
		}
	}
}

func TestNextHeadroom(t *testing.T) {
	const mib = int64(1) << 20
	for _, tc := range []struct {
		room, limit int64
		interval    time.Duration
		want        int64
	}{
		{16 * mib, 0, 10 * time.Millisecond, 24 * mib}, // a busy member
		{36 * mib, 0, 10 * time.Millisecond, 40 * mib},
		{16 * mib, 128 * mib, 10 * time.Millisecond, 16 * mib}, // a busy member in a small container
		{32 * mib, 0, 700 * time.Millisecond, 32 * mib},
		{32 * mib, 0, 1500 * time.Millisecond, 24 * mib},
		{40 * mib, 0, 5 * time.Second, 8 * mib}, // a burst has ended
		{5 * mib, 0, 2 * time.Second, 4 * mib},
	} {
		if got := nextGCHeadroomBytes(tc.room, tc.limit, tc.interval); got != tc.want {
			t.Errorf("room for %d MiB, limit %d MiB, %v: got %d MiB, want %d", tc.room/mib, tc.limit/mib, tc.interval, got/mib, tc.want/mib)
		}
	}
}

// GOGC is adjusted to the live heap size as a small heap grows.
func TestPaceFollowsTheHeap(t *testing.T) {
	t.Setenv("GOGC", "")
	defer debug.SetGCPercent(debug.SetGCPercent(100))
	runtime.GC()
	started, stop := startGCPacer(0)
	defer stop()
	percent := func() int {
		now := []metrics.Sample{{Name: "/gc/gogc:percent"}}
		metrics.Read(now)
		return int(now[0].Value.Uint64())
	}
	if p := percent(); p <= 100 {
		t.Fatalf("a small heap has %d %%", p)
	}
	started()
	big := make([]*[1 << 20]byte, 100)
	for i := range big {
		big[i] = new([1 << 20]byte)
	}
	for deadline := time.Now().Add(20 * time.Second); percent() > 60; runtime.GC() {
		if time.Now().After(deadline) {
			t.Fatalf("100 MiB are alive and the heap has %d %%", percent())
		}
	}
	runtime.KeepAlive(big)
}

// An idle member returns the memory of its last requests to the OS.
func TestIdleMemberFreesMemory(t *testing.T) {
	t.Setenv("GOGC", "")
	defer debug.SetGCPercent(debug.SetGCPercent(100))
	started, stop := startGCPacer(0)
	defer stop()
	started()
	runtime.GC()
	held := func() uint64 {
		now := []metrics.Sample{
			{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/heap/unused:bytes"},
			{Name: "/memory/classes/heap/free:bytes"},
		}
		metrics.Read(now)
		return now[0].Value.Uint64() + now[1].Value.Uint64() + now[2].Value.Uint64()
	}
	garbage := make([]byte, 32<<20)
	clear(garbage)
	before := held()
	runtime.KeepAlive(garbage)
	for deadline := time.Now().Add(4 * idleTimeout); held() > before-24<<20; time.Sleep(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("%d MB are held, %d before", held()>>20, before>>20)
		}
	}
}
