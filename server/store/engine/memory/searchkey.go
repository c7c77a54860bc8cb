package memory

import (
	"bytes"
	"cmp"
	"encoding/binary"
)

// searchKey is a key with its first bytes as numbers. These are compared first, since the
// bytes behind a pointer are often not in the processor's cache.
type searchKey struct {
	key []byte
	// prefix has the bytes 0 to 3 of the key and head the bytes 4 to 11, big endian. A
	// shorter key is filled up with zeros.
	head   uint64
	prefix uint32
}

// sep is a key that separates two children of a node.
type sep searchKey

func newSearchKey(key []byte) searchKey {
	if len(key) >= 12 {
		return searchKey{key, binary.BigEndian.Uint64(key[4:]), binary.BigEndian.Uint32(key)}
	}
	var b [12]byte
	copy(b[:], key)
	return searchKey{key, binary.BigEndian.Uint64(b[4:]), binary.BigEndian.Uint32(b[:])}
}

func head(key []byte) uint64 {
	t := newSearchKey(key)
	return t.head
}

// compare orders a separator and a key as their bytes are ordered.
func (s *sep) compare(key *searchKey) int {
	if s.prefix != key.prefix {
		return cmp.Compare(s.prefix, key.prefix)
	}
	if s.head != key.head {
		return cmp.Compare(s.head, key.head)
	}
	return bytes.Compare(s.key, key.key)
}

// guess estimates the index of a key among n keys from its head, as if their heads were
// spread evenly from low to high. A search begins there, so the guess need not be right.
func guess(low, high uint64, n int, head uint64) int {
	switch {
	case head <= low:
		return 0
	case head >= high:
		return n - 1
	}
	return min(int(float64(head-low)*float64(n-1)/float64(high-low)), n-1)
}
