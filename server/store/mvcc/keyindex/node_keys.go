package keyindex

import (
	"bytes"
	"encoding/binary"
)

// nodeKeys holds the sorted keys of a tree node. The key bytes are rarely in the CPU cache, so the node
// stores the length of the keys' common prefix and, for each key, an abbreviated key: the next eight bytes.
// Most searches need only those.
type nodeKeys struct {
	n int32
	// skip is the length of a prefix common to all keys. It need not be the longest one.
	skip int32
	// abbreviatedKeys[i] holds the eight bytes at offset commonPrefixLen of the i-th key, big endian and
	// zero-padded. Invariant: the values ascend, and equal values are in key order.
	abbreviated [fanout]uint64
	ids         [fanout]ID
}

// abbreviate returns the eight bytes at offset skip of key, big endian and zero-padded.
func abbreviate(key []byte, skip int) uint64 {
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

// commonPrefix returns the length of the common prefix of a and b.
func commonPrefix(a, b []byte) int {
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

// searchNode returns the first slot whose key is >= key, and whether it equals key. p is 0 or a shared prefix
// (see key_bytes.go) that agrees with the node's common prefix as far as both extend.
func (t *tree) search(k *nodeKeys, key []byte, p ref) (int, bool) {
	n := int(k.n)
	if n == 0 {
		return 0, false
	}
	skip := int(k.skip)
	if skip > 0 {
		if c := t.comparePrefix(k, key, p); c < 0 {
			return 0, false
		} else if c > 0 {
			return n, false
		}
	}
	want := abbreviate(key, skip)
	lo, hi := 0, n
	for lo < hi {
		mid := int(uint(lo+hi) >> 1)
		if k.abbreviated[mid] < want {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	// Break ties between equal abbreviated keys by comparing the full keys.
	end := lo
	for end < n && k.abbreviated[end] == want {
		end++
	}
	for lo < end {
		mid := int(uint(lo+end) >> 1)
		c := t.keys.compare(k.ids[mid], key)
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

// comparePrefix compares the start of key with the node's common prefix. It reads the prefix from p if
// possible, because p is more likely to be in the CPU cache than any key.
func (t *tree) comparePrefix(k *nodeKeys, key []byte, p ref) int {
	skip := int(k.skip)
	if p != 0 {
		if prefix := t.keys.prefix(p); len(prefix) >= skip {
			return bytes.Compare(key[:min(skip, len(key))], prefix[:skip])
		}
	}
	return t.keys.comparePrefix(key, k.ids[0], skip)
}

// set replaces the key at slot i with one that sorts into the same slot.
func (t *tree) set(k *nodeKeys, i int, id ID) {
	if k.ids[i] == id {
		return
	}
	key := t.keys.key(id)
	t.shortenSkip(k, key, 0)
	k.ids[i], k.abbreviated[i] = id, abbreviate(key, int(k.skip))
}

// insertSlot inserts a key at slot i of a node that is not full. See searchNode for p.
func (t *tree) insertSlot(k *nodeKeys, i int, id ID, key []byte, p ref) {
	if k.n == 0 {
		k.skip = int32(len(key))
	}
	t.shortenSkip(k, key, p)
	copy(k.ids[i+1:k.n+1], k.ids[i:k.n])
	copy(k.abbreviated[i+1:k.n+1], k.abbreviated[i:k.n])
	k.ids[i], k.abbreviated[i] = id, abbreviate(key, int(k.skip))
	k.n++
}

// shortenSkip shortens the node's common prefix until key has it too.
func (t *tree) shortenSkip(k *nodeKeys, key []byte, p ref) {
	if k.n == 0 || k.skip == 0 {
		return
	}
	if t.comparePrefix(k, key, p) == 0 {
		return
	}
	if m := t.keys.commonPrefixLen(k.ids[0], key); m < int(k.skip) {
		t.setSkip(k, m)
	}
}

// setSkip sets the length of the common prefix and recomputes the abbreviated keys.
func (t *tree) setSkip(k *nodeKeys, skip int) {
	k.skip = int32(skip)
	for i := range k.n {
		k.abbreviated[i] = t.keys.abbreviatedKey(k.ids[i], skip)
	}
}

// lengthenSkip makes the common prefix as long as possible.
func (t *tree) lengthenSkip(k *nodeKeys) {
	if k.n == 0 {
		return
	}
	// The keys are sorted, so the common prefix of the first and the last is common to all.
	if m := t.commonLen(k); m != int(k.skip) {
		t.setSkip(k, m)
	}
}

// commonLen returns the length of the common prefix of the node's first and last key.
func (t *tree) commonLen(k *nodeKeys) int {
	return t.keys.commonPrefixLen(k.ids[k.n-1], t.keys.key(k.ids[0]))
}

func (k *nodeKeys) removeSlot(i int) {
	copy(k.ids[i:k.n-1], k.ids[i+1:k.n])
	copy(k.abbreviated[i:k.n-1], k.abbreviated[i+1:k.n])
	k.n--
}

// moveTail moves the slots from i on to the empty node r.
func (k *nodeKeys) moveTail(i int, r *nodeKeys) {
	r.skip = k.skip
	r.n = int32(copy(r.ids[:], k.ids[i:k.n]))
	copy(r.abbreviated[:], k.abbreviated[i:k.n])
	k.n = int32(i)
}

// join appends the slots of the right sibling r to k.
func (t *tree) join(k, r *nodeKeys) {
	copy(k.ids[k.n:], r.ids[:r.n])
	copy(k.abbreviated[k.n:], r.abbreviated[:r.n])
	k.n += r.n
	if m := t.commonLen(k); m != int(k.skip) || m != int(r.skip) {
		t.setSkip(k, m)
	}
}
