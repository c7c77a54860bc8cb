package goheap

import (
	"math"
	"runtime"
	"runtime/debug"
	"testing"
)

func TestIsExhausted(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	const liveBytes = 16 << 20
	live := make([]byte, liveBytes)
	runtime.GC()
	for limit, want := range map[int64]bool{math.MaxInt64: false, 1 << 40: false, liveBytes: true} {
		if debug.SetMemoryLimit(limit); IsExhausted() != want {
			t.Errorf("with a limit of %d bytes: want %t", limit, want)
		}
	}
	runtime.KeepAlive(live)
}

// The expected heap limits match those that the operator sets for containers of the same size.
func TestLimit(t *testing.T) {
	const mib = int64(1) << 20
	for _, tc := range []struct{ total, native, want int64 }{
		{1000 * mib, 0, 850 * mib}, // the memory engine
		{128 * mib, 48 * mib, 60 * mib},
		{512 * mib, 192 * mib, 243 * mib},
		{16384 * mib, 4352 * mib, 9574 * mib},
		{1024 * mib, 176 * mib, 694 * mib}, // RocksDB's defaults
		{256 * mib, 176 * mib, 64 * mib},   // too small: the heap keeps its minimum share
	} {
		if got := HeapLimitBytes(tc.total, tc.native); got != tc.want {
			t.Errorf("of %d MiB with %d of RocksDB the heap gets %d, want %d", tc.total/mib, tc.native/mib, got/mib, tc.want/mib)
		}
	}
}
