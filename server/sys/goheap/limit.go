package goheap

const (
	// reservePercent is the part of a container's memory that is in no budget. It is for
	// C stacks, RocksDB's iterators and what C's allocator wastes.
	reservePercent = 15
	// leastGoPercent is the part of a container's memory that the Go heap always gets,
	// however large RocksDB's caches are.
	leastGoPercent = 25
)

// Limit is the part of a container's memory for the Go heap, in whole MiB. nativeBytes is
// the part that RocksDB uses.
func Limit(totalBytes, nativeBytes int64) int64 {
	percent := func(p int64) int64 { return totalBytes/100*p + totalBytes%100*p/100 }
	return max(percent(100-reservePercent)-nativeBytes, percent(leastGoPercent)) &^ (1<<20 - 1)
}
