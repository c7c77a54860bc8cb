package keyindex

import (
	"bytes"
	"encoding/binary"
)

// nodeKeys are the keys of a node of the tree, in order. A search rarely has to
// read the keys themselves, which are seldom in the processor's cache: nodeKeys
// keeps the length of their common prefix, and the eight bytes of each key behind it.
type nodeKeys struct {
	n int32
	// skip is the length of a prefix that all the keys share. They may share more.
	skip int32
	// heads[i] are the bytes of the i-th key after skip, big endian and filled
	// up with zeros. Invariant: ascending, equal ones in the order of the keys.
	heads [fanout]uint64
	ids   [fanout]ID
}

// head is the eight bytes of a key after skip, filled up with zeros.
func head(key []byte, skip int) uint64 {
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

// commonPrefix is how many bytes two keys have in common at their beginning.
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

// search returns the first slot whose key is >= key, and whether it is that key. p
// is 0 or a stored prefix (keybytes.go) that begins like the common prefix.
func (t *tree) search(k *nodeKeys, key []byte, p ref) (int, bool) {
	n := int(k.n)
	if n == 0 {
		return 0, false
	}
	skip := int(k.skip)
	if skip > 0 {
		if c := t.compareSkip(k, key, p); c < 0 {
			return 0, false
		} else if c > 0 {
			return n, false
		}
	}
	want := head(key, skip)
	lo, hi := 0, n
	for lo < hi {
		mid := int(uint(lo+hi) >> 1)
		if k.heads[mid] < want {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	// If heads are equal, the keys themselves decide.
	end := lo
	for end < n && k.heads[end] == want {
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

// compareSkip compares the beginning of a key with the common prefix. It reads the
// prefix from p where it can, since p is more often in the processor's cache than any
// key.
func (t *tree) compareSkip(k *nodeKeys, key []byte, p ref) int {
	skip := int(k.skip)
	if p != 0 {
		if prefix := t.keys.prefix(p); len(prefix) >= skip {
			return bytes.Compare(key[:min(skip, len(key))], prefix[:skip])
		}
	}
	return t.keys.compareSkip(key, k.ids[0], skip)
}

// set replaces the key at slot i, which keeps its place in the order.
func (t *tree) set(k *nodeKeys, i int, id ID) {
	if k.ids[i] == id {
		return
	}
	key := t.keys.key(id)
	t.shortenSkip(k, key, 0)
	k.ids[i], k.heads[i] = id, head(key, int(k.skip))
}

// insertSlot adds a key at slot i. There is room for it. p is as for search.
func (t *tree) insertSlot(k *nodeKeys, i int, id ID, key []byte, p ref) {
	if k.n == 0 {
		k.skip = int32(len(key))
	}
	t.shortenSkip(k, key, p)
	copy(k.ids[i+1:k.n+1], k.ids[i:k.n])
	copy(k.heads[i+1:k.n+1], k.heads[i:k.n])
	k.ids[i], k.heads[i] = id, head(key, int(k.skip))
	k.n++
}

// shortenSkip shortens the common prefix so that key has it too.
func (t *tree) shortenSkip(k *nodeKeys, key []byte, p ref) {
	if k.n == 0 || k.skip == 0 {
		return
	}
	if t.compareSkip(k, key, p) == 0 {
		return
	}
	if m := t.keys.common(k.ids[0], key); m < int(k.skip) {
		t.setSkip(k, m)
	}
}

// setSkip sets the length of the common prefix.
func (t *tree) setSkip(k *nodeKeys, skip int) {
	k.skip = int32(skip)
	for i := range k.n {
		k.heads[i] = t.keys.head(k.ids[i], skip)
	}
}

// lengthenSkip makes the common prefix as long as possible.
func (t *tree) lengthenSkip(k *nodeKeys) {
	if k.n == 0 {
		return
	}
	// The keys are sorted, so all of them share what the first and the last share.
	if m := t.commonLen(k); m != int(k.skip) {
		t.setSkip(k, m)
	}
}

// commonLen is how many bytes the first and the last key have in common.
func (t *tree) commonLen(k *nodeKeys) int {
	return t.keys.common(k.ids[k.n-1], t.keys.key(k.ids[0]))
}

func (k *nodeKeys) removeSlot(i int) {
	copy(k.ids[i:k.n-1], k.ids[i+1:k.n])
	copy(k.heads[i:k.n-1], k.heads[i+1:k.n])
	k.n--
}

// moveTail moves the slots from i on to r, which is empty.
func (k *nodeKeys) moveTail(i int, r *nodeKeys) {
	r.skip = k.skip
	r.n = int32(copy(r.ids[:], k.ids[i:k.n]))
	copy(r.heads[:], k.heads[i:k.n])
	k.n = int32(i)
}

// join appends the slots of the right neighbour.
func (t *tree) join(k, r *nodeKeys) {
	copy(k.ids[k.n:], r.ids[:r.n])
	copy(k.heads[k.n:], r.heads[:r.n])
	k.n += r.n
	if m := t.commonLen(k); m != int(k.skip) || m != int(r.skip) {
		t.setSkip(k, m)
	}
}
