package keyindex

import (
	"bytes"
	"encoding/binary"
)

// nodeKeys holds the sorted keys of a B+ tree node. Comparing full keys is slow, because their bytes are
// rarely in the CPU cache. The node therefore stores the length of the keys' common prefix and, for each key,
// the eight bytes after that prefix, called its abbreviated key. Most searches need only those.
type nodeKeys struct {
	keyCount int32
	// commonPrefixLen is the length of a prefix that all keys of the node share. It need not be the longest
	// such prefix.
	commonPrefixLen int32
	// abbreviatedKeys[i] holds the eight bytes at offset commonPrefixLen of the i-th key, big endian and
	// zero-padded. Invariant: the values ascend, and equal values are in key order.
	abbreviatedKeys [fanout]uint64
	keyIDs          [fanout]KeyID
}

// abbreviateKey returns eight bytes of key, starting at the offset skip, as a zero-padded big-endian integer.
func abbreviateKey(key []byte, skip int) uint64 {
	rest := key[skip:]
	if len(rest) >= 8 {
		return binary.BigEndian.Uint64(rest)
	}
	var h uint64
	for i, c := range rest {
		h |= uint64(c) << (56 - 8*i)
	}
	return h
}

// commonPrefixLen returns the length of the common prefix of a and b.
func commonPrefixLen(a, b []byte) int {
	n := min(len(a), len(b))
	i := 0
	for i+8 <= n && binary.LittleEndian.Uint64(a[i:]) == binary.LittleEndian.Uint64(b[i:]) {
		i += 8
	}
	for i < n && a[i] == b[i] {
		i++
	}
	return i
}

// searchNode returns the position of the first key in a node that is >= key, and whether the two are equal.
//
// p optionally refers to a shared key prefix (see key_bytes.go), which speeds up the search. Either that
// prefix must start with the common prefix of the node's keys, or vice versa.
func (t *bPlusTree) searchNode(k *nodeKeys, key []byte, p arenaRef) (int, bool) {
	n := int(k.keyCount)
	if n == 0 {
		return 0, false
	}
	skip := int(k.commonPrefixLen)
	if skip > 0 {
		if c := t.comparePrefix(k, key, p); c < 0 {
			return 0, false
		} else if c > 0 {
			return n, false
		}
	}
	want := abbreviateKey(key, skip)
	lo, hi := 0, n
	for lo < hi {
		mid := int(uint(lo+hi) >> 1)
		if k.abbreviatedKeys[mid] < want {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	// Break ties between equal abbreviated keys by comparing the full keys.
	end := lo
	for end < n && k.abbreviatedKeys[end] == want {
		end++
	}
	for lo < end {
		mid := int(uint(lo+end) >> 1)
		c := t.keyTable.compareKey(k.keyIDs[mid], key)
		if c == 0 {
			return mid, true
		}
		if c < 0 {
			lo = mid + 1
		} else {
			end = mid
		}
	}
	return lo, false
}

// comparePrefix compares the start of key with the common prefix of a node's keys. It reads the common prefix
// from the shared prefix p if p is long enough, because p is more likely to be in the CPU cache than any
// single key.
func (t *bPlusTree) comparePrefix(k *nodeKeys, key []byte, p arenaRef) int {
	skip := int(k.commonPrefixLen)
	if p != 0 {
		if prefix := t.keyTable.sharedPrefixBytes(p); len(prefix) >= skip {
			return bytes.Compare(key[:min(skip, len(key))], prefix[:skip])
		}
	}
	return t.keyTable.comparePrefix(key, k.keyIDs[0], skip)
}

// replaceSlotKey replaces the key at position i of a node with the key id, which must keep the node sorted.
func (t *bPlusTree) replaceSlotKey(k *nodeKeys, i int, id KeyID) {
	if k.keyIDs[i] == id {
		return
	}
	key := t.keyTable.keyBytes(id)
	t.shortenCommonPrefix(k, key, 0)
	k.keyIDs[i] = id
	k.abbreviatedKeys[i] = abbreviateKey(key, int(k.commonPrefixLen))
}

// insertSlot inserts a key at position i of a node that is not full. p optionally refers to a shared key
// prefix; see searchNode.
func (t *bPlusTree) insertSlot(k *nodeKeys, i int, id KeyID, key []byte, p arenaRef) {
	if k.keyCount == 0 {
		k.commonPrefixLen = int32(len(key))
	}
	t.shortenCommonPrefix(k, key, p)
	copy(k.keyIDs[i+1:k.keyCount+1], k.keyIDs[i:k.keyCount])
	copy(k.abbreviatedKeys[i+1:k.keyCount+1], k.abbreviatedKeys[i:k.keyCount])
	k.keyIDs[i] = id
	k.abbreviatedKeys[i] = abbreviateKey(key, int(k.commonPrefixLen))
	k.keyCount++
}

// shortenCommonPrefix shortens the node's common prefix, if necessary, so that key also starts with it.
func (t *bPlusTree) shortenCommonPrefix(k *nodeKeys, key []byte, p arenaRef) {
	if k.keyCount == 0 || k.commonPrefixLen == 0 {
		return
	}
	if t.comparePrefix(k, key, p) == 0 {
		return
	}
	if m := t.keyTable.commonPrefixLen(k.keyIDs[0], key); m < int(k.commonPrefixLen) {
		t.setCommonPrefixLen(k, m)
	}
}

// setCommonPrefixLen sets the length of the common prefix and recomputes the abbreviated keys.
func (t *bPlusTree) setCommonPrefixLen(k *nodeKeys, skip int) {
	k.commonPrefixLen = int32(skip)
	for i := range k.keyCount {
		k.abbreviatedKeys[i] = t.keyTable.abbreviatedKey(k.keyIDs[i], skip)
	}
}

// extendCommonPrefix makes the common prefix as long as possible.
func (t *bPlusTree) extendCommonPrefix(k *nodeKeys) {
	if k.keyCount == 0 {
		return
	}
	// The keys are sorted, so the common prefix of the first and the last is common to all.
	if m := t.computeCommonPrefixLen(k); m != int(k.commonPrefixLen) {
		t.setCommonPrefixLen(k, m)
	}
}

// computeCommonPrefixLen returns the length of the common prefix of the node's first and last key.
func (t *bPlusTree) computeCommonPrefixLen(k *nodeKeys) int {
	return t.keyTable.commonPrefixLen(k.keyIDs[k.keyCount-1], t.keyTable.keyBytes(k.keyIDs[0]))
}

func (k *nodeKeys) removeSlot(i int) {
	copy(k.keyIDs[i:k.keyCount-1], k.keyIDs[i+1:k.keyCount])
	copy(k.abbreviatedKeys[i:k.keyCount-1], k.abbreviatedKeys[i+1:k.keyCount])
	k.keyCount--
}

// moveLastKeysTo moves the keys at position i and above to the empty node r.
func (k *nodeKeys) moveLastKeysTo(i int, r *nodeKeys) {
	r.commonPrefixLen = k.commonPrefixLen
	r.keyCount = int32(copy(r.keyIDs[:], k.keyIDs[i:k.keyCount]))
	copy(r.abbreviatedKeys[:], k.abbreviatedKeys[i:k.keyCount])
	k.keyCount = int32(i)
}

// appendSiblingKeys appends the keys of node r to its left sibling k.
func (t *bPlusTree) appendSiblingKeys(k, r *nodeKeys) {
	copy(k.keyIDs[k.keyCount:], r.keyIDs[:r.keyCount])
	copy(k.abbreviatedKeys[k.keyCount:], r.abbreviatedKeys[:r.keyCount])
	k.keyCount += r.keyCount
	if m := t.computeCommonPrefixLen(k); m != int(k.commonPrefixLen) || m != int(r.commonPrefixLen) {
		t.setCommonPrefixLen(k, m)
	}
}
