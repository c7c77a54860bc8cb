package goheap

import "runtime/metrics"

const (
	// nativeOverheadPercent is the share of a container's memory that is given to neither the Go heap nor
	// RocksDB's caches. It covers C stacks, RocksDB iterators and malloc overhead.
	nativeOverheadPercent = 15
	// minGoHeapPercent is the share of a container's memory that the Go heap always gets, however large RocksDB's
	// caches are.
	minGoHeapPercent = 25
)

// HeapLimitBytes returns the Go heap limit for a container with totalBytes of memory, rounded down to whole MiB.
// nativeBytes is the memory that RocksDB uses.
func HeapLimitBytes(totalBytes, nativeBytes int64) int64 {
	percent := func(p int64) int64 { return totalBytes/100*p + totalBytes%100*p/100 }
	return max(percent(100-nativeOverheadPercent)-nativeBytes, percent(minGoHeapPercent)) &^ (1<<20 - 1)
}

// IsExhausted reports whether the live heap, as of the last garbage collection, leaves the collector less than
// its usual headroom below the heap limit. It returns false if there is no limit.
func IsExhausted() bool {
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/gomemlimit:bytes"}}
	metrics.Read(samples)
	live := samples[0].Value.Uint64()
	limit := samples[1].Value.Uint64()
	return live > limit-limit/heapLimitHeadroomDivisor
}
