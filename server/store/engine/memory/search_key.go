package memory

import (
	"bytes"
	"cmp"
	"encoding/binary"
)

// searchKey is a key with its first 12 bytes cached as integers. Comparisons check the integers first,
// because reading the key's bytes often misses the CPU cache.
type searchKey struct {
	key []byte
	// bytes0To3 and bytes4To11 hold the key's bytes at those offsets as big-endian integers. A shorter key is
	// padded with zeros. In an MVCC revision key, they are the keyspace prefix and the main revision.
	bytes4To11 uint64
	bytes0To3  uint32
}

// separatorKey is the key that separates two adjacent children of an inner B+ tree node.
type separatorKey searchKey

func newSearchKey(key []byte) searchKey {
	if len(key) >= 12 {
		return searchKey{key, binary.BigEndian.Uint64(key[4:]), binary.BigEndian.Uint32(key)}
	}
	var b [12]byte
	copy(b[:], key)
	return searchKey{key, binary.BigEndian.Uint64(b[4:]), binary.BigEndian.Uint32(b[:])}
}

func keyBytes4To11(key []byte) uint64 {
	t := newSearchKey(key)
	return t.bytes4To11
}

// compare compares a separator with a key in byte order.
func (s *separatorKey) compare(key *searchKey) int {
	if s.bytes0To3 != key.bytes0To3 {
		return cmp.Compare(s.bytes0To3, key.bytes0To3)
	}
	if s.bytes4To11 != key.bytes4To11 {
		return cmp.Compare(s.bytes4To11, key.bytes4To11)
	}
	return bytes.Compare(s.key, key.key)
}

// interpolateKeyIndex estimates the index of target among n evenly distributed values from low to high. Each
// value stands for a key, and consists of bytes 4 to 11 of that key. The estimate is only the starting point
// of a search, so it need not be exact.
func interpolateKeyIndex(low, high uint64, n int, target uint64) int {
	switch {
	case target <= low:
		return 0
	case target >= high:
		return n - 1
	}
	return min(int(float64(target-low)*float64(n-1)/float64(high-low)), n-1)
}
