//go:build rocksdb

package rocksdb

import (
	"cmp"
	"slices"
)

// tableSize is the size of the rows in SST files, before and after compression.
type tableSize struct{ rawBytes, storedBytes int64 }

// compressionRatio is less than 1 if the rows compress.
func (t tableSize) compressionRatio() float64 {
	return float64(t.storedBytes) / float64(max(t.rawBytes, 1))
}

// compressionEstimate estimates the disk space that the live rows occupy in a set of SST files. The files also hold
// deleted rows, and RocksDB cannot tell which ones. The estimate assumes that the live rows are in the files that
// compress worst. An average over all files would let deleted rows that compressed well hide any amount of
// incompressible data from the quota.
//
// Element i is the total size of the i+1 files that compress worst.
type compressionEstimate []tableSize

// newCompressionEstimate takes ownership of tables.
func newCompressionEstimate(tables []tableSize) compressionEstimate {
	slices.SortFunc(tables, func(a, b tableSize) int { return cmp.Compare(b.compressionRatio(), a.compressionRatio()) })
	for i := 1; i < len(tables); i++ {
		tables[i].rawBytes += tables[i-1].rawBytes
		tables[i].storedBytes += tables[i-1].storedBytes
	}
	return tables
}

// savedBytes returns how much smaller all files are than their rows.
func (c compressionEstimate) savedBytes() int64 {
	if len(c) == 0 {
		return 0
	}
	return c[len(c)-1].rawBytes - c[len(c)-1].storedBytes
}

// storedBytes returns the disk space for rawBytes of live rows. Rows beyond those in the files count in full.
func (c compressionEstimate) storedBytes(rawBytes int64) int64 {
	i, _ := slices.BinarySearchFunc(c, rawBytes, func(t tableSize, n int64) int { return cmp.Compare(t.rawBytes, n) })
	var whole tableSize
	if i > 0 {
		whole = c[i-1]
	}
	ratio := 1.0
	if i < len(c) {
		ratio = tableSize{c[i].rawBytes - whole.rawBytes, c[i].storedBytes - whole.storedBytes}.compressionRatio()
	}
	return whole.storedBytes + int64(float64(rawBytes-whole.rawBytes)*ratio)
}
