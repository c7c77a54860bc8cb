package keyindex

import (
	"bytes"
	"encoding/binary"
)

// Key bytes are stored in the arena. Keys with a common prefix can share one stored copy of it, so that each
// key's block holds only the suffix. Integers are little endian.
//
//	key    = suffix length << 1 | 1 if there is a prefix (uvarint) |
//	         prefix ref 4, if there is one | suffix
//	prefix = reference count (keys and leaves) 4 | length 4 | bytes
//
// Prefixes are created when a full leaf is split, because its keys are likely to have a long common prefix. A
// key inserted into a leaf uses the leaf's prefix if it matches.
const (
	sharedPrefixRefBytes    = 4
	sharedPrefixHeaderBytes = 8
)

// encodedKeySize returns the number of arena bytes needed to store a key with the given suffix length. If
// hasPrefix is set, that includes a reference to the key's shared prefix.
func encodedKeySize(suffixLen int, hasPrefix bool) int {
	n := 1
	for v := suffixLen << 1; v >= 0x80; v >>= 7 {
		n++
	}
	if hasPrefix {
		n += sharedPrefixRefBytes
	}
	return n + suffixLen
}

// storeKeyBytes stores the key bytes of a record that has none yet. If p is nonzero, it refers to a shared
// prefix that key must start with, and only the rest of the key is stored.
func (t *keyTable) storeKeyBytes(r *keyRecord, key []byte, p arenaRef) {
	var shares uint64
	if p != 0 {
		t.retainPrefix(p)
		key = key[len(t.sharedPrefixBytes(p)):]
		shares = 1
	}
	var b []byte
	r.keyRef, b = t.arena.alloc(encodedKeySize(len(key), p != 0))
	n := binary.PutUvarint(b, uint64(len(key))<<1|shares)
	if p != 0 {
		binary.LittleEndian.PutUint32(b[n:], uint32(p))
		n += sharedPrefixRefBytes
	}
	copy(b[n:], key)
	t.accountKey(r, 1)
}

// freeKeyBytes frees the key bytes of a record.
func (t *keyTable) freeKeyBytes(r *keyRecord) {
	t.accountKey(r, -1)
	p, rest := t.prefixRefAndSuffix(r)
	t.arena.free(r.keyRef, encodedKeySize(len(rest), p != 0))
	r.keyRef = 0
	t.releasePrefix(p)
}

// retainPrefix increments the reference count of prefix p, unless p is 0.
func (t *keyTable) retainPrefix(p arenaRef) {
	if p != 0 {
		head := t.arena.blockBytes(p, sharedPrefixHeaderBytes)
		binary.LittleEndian.PutUint32(head, binary.LittleEndian.Uint32(head)+1)
	}
}

// releasePrefix decrements the reference count of prefix p, and frees it at zero.
func (t *keyTable) releasePrefix(p arenaRef) {
	if p == 0 {
		return
	}
	head := t.arena.blockBytes(p, sharedPrefixHeaderBytes)
	n := binary.LittleEndian.Uint32(head) - 1
	binary.LittleEndian.PutUint32(head, n)
	if n == 0 {
		blockBytes := sharedPrefixHeaderBytes + int(binary.LittleEndian.Uint32(head[4:]))
		t.prefixBytes -= int64(blockBytes)
		t.arena.free(p, blockBytes)
	}
}

// prefixRefAndSuffix returns a reference to a key's shared prefix, or 0 if it has none, and the remaining
// bytes of the key.
func (t *keyTable) prefixRefAndSuffix(r *keyRecord) (p arenaRef, rest []byte) {
	b := t.arena.bytesToChunkEnd(r.keyRef)
	v := uint64(b[0])
	n := 1
	if v >= 0x80 {
		v, n = binary.Uvarint(b)
	}
	if v&1 != 0 {
		p = arenaRef(binary.LittleEndian.Uint32(b[n:]))
		n += sharedPrefixRefBytes
	}
	end := n + int(v>>1)
	return p, b[n:end:end]
}

// prefixAndSuffix returns a key's shared prefix, which may be empty, and its suffix. Both are valid until the table
// changes.
func (t *keyTable) prefixAndSuffix(id KeyID) (prefix, rest []byte) {
	p, rest := t.prefixRefAndSuffix(t.record(id))
	if p == 0 {
		return nil, rest
	}
	return t.sharedPrefixBytes(p), rest
}

func (t *keyTable) sharedPrefixBytes(p arenaRef) []byte {
	b := t.arena.bytesToChunkEnd(p)
	return b[sharedPrefixHeaderBytes : sharedPrefixHeaderBytes+int(binary.LittleEndian.Uint32(b[4:]))]
}

// sharedPrefixRef returns a reference to the prefix that a key shares with other keys, or 0 if it has none.
func (t *keyTable) sharedPrefixRef(id KeyID) arenaRef {
	p, _ := t.prefixRefAndSuffix(t.record(id))
	return p
}

// appendKey appends the bytes of the key with the given ID to dst.
func (t *keyTable) appendKey(dst []byte, id KeyID) []byte {
	prefix, rest := t.prefixAndSuffix(id)
	return append(append(dst, prefix...), rest...)
}

// keyBytes returns the bytes of a key, valid until the next call. Only the writer may call it.
func (t *keyTable) keyBytes(id KeyID) []byte {
	t.scratchKeyBuffer = t.appendKey(t.scratchKeyBuffer[:0], id)
	return t.scratchKeyBuffer
}

// keyEquals reports whether the record id has the given key.
func (t *keyTable) keyEquals(id KeyID, key []byte) bool {
	prefix, rest := t.prefixAndSuffix(id)
	n := len(prefix)
	return len(key) == n+len(rest) && bytes.Equal(rest, key[n:]) && bytes.Equal(prefix, key[:n])
}

// compareKey compares the key of the record id with key, like bytes.Compare.
func (t *keyTable) compareKey(id KeyID, key []byte) int {
	prefix, rest := t.prefixAndSuffix(id)
	n := min(len(prefix), len(key))
	if c := bytes.Compare(prefix, key[:n]); c != 0 {
		return c
	}
	return bytes.Compare(rest, key[n:])
}

// comparePrefix compares the first skip bytes of key with those of the stored key id, like bytes.Compare. The
// stored key must be at least skip bytes long.
func (t *keyTable) comparePrefix(key []byte, id KeyID, skip int) int {
	prefix, rest := t.prefixAndSuffix(id)
	if len(prefix) >= skip {
		return bytes.Compare(key[:min(skip, len(key))], prefix[:skip])
	}
	n := min(len(prefix), len(key))
	if c := bytes.Compare(key[:n], prefix); c != 0 {
		return c
	}
	return bytes.Compare(key[n:min(skip, len(key))], rest[:skip-n])
}

// abbreviatedKey returns eight bytes of a stored key, starting at the offset skip, as a zero-padded
// big-endian integer.
func (t *keyTable) abbreviatedKey(id KeyID, skip int) uint64 {
	prefix, rest := t.prefixAndSuffix(id)
	if n := len(prefix); skip >= n {
		return abbreviateKey(rest, skip-n)
	}
	var b [8]byte
	copy(b[copy(b[:], prefix[skip:]):], rest)
	return binary.BigEndian.Uint64(b[:])
}

// commonPrefixLen returns the length of the common prefix of the stored key id and the given key.
func (t *keyTable) commonPrefixLen(id KeyID, key []byte) int {
	prefix, rest := t.prefixAndSuffix(id)
	n := commonPrefixLen(prefix, key)
	if n == len(prefix) {
		n += commonPrefixLen(rest, key[n:])
	}
	return n
}

// sharePrefix makes the given keys share one copy of their common prefix, if that saves memory. skip is the
// length of that prefix.
func (t *keyTable) sharePrefix(ids []KeyID, skip int) {
	if skip <= sharedPrefixRefBytes {
		return
	}
	saved := 0
	for _, id := range ids {
		saved += max(0, t.bytesSavedBySharedPrefix(id, skip))
	}
	if saved < 2*roundUpToSizeClass(sharedPrefixHeaderBytes+skip) {
		return
	}
	p := t.newSharedPrefix(t.keyBytes(ids[0])[:skip])
	for _, id := range ids {
		if t.bytesSavedBySharedPrefix(id, skip) <= 0 {
			continue
		}
		key := t.keyBytes(id)
		r := t.record(id)
		t.freeKeyBytes(r)
		t.storeKeyBytes(r, key, p)
	}
}

// bytesSavedBySharedPrefix returns how much a key's arena block would shrink if the key used a shared prefix
// of length skip.
func (t *keyTable) bytesSavedBySharedPrefix(id KeyID, skip int) int {
	p, rest := t.prefixRefAndSuffix(t.record(id))
	n := len(rest)
	if p != 0 {
		n += len(t.sharedPrefixBytes(p))
	}
	return roundUpToSizeClass(encodedKeySize(len(rest), p != 0)) - roundUpToSizeClass(encodedKeySize(n-skip, true))
}

// newSharedPrefix stores a prefix with a reference count of zero.
func (t *keyTable) newSharedPrefix(prefix []byte) arenaRef {
	p, b := t.arena.alloc(sharedPrefixHeaderBytes + len(prefix))
	t.prefixBytes += int64(len(b))
	binary.LittleEndian.PutUint32(b, 0)
	binary.LittleEndian.PutUint32(b[4:], uint32(len(prefix)))
	copy(b[sharedPrefixHeaderBytes:], prefix)
	return p
}

// sortedKeyBuffer buffers ascending keys whose bytes are not stored in the arena yet.
type sortedKeyBuffer struct {
	ids []KeyID
	// concatenatedKeys holds the concatenated keys, and keyEndOffsets[i] is the end offset of the i-th key.
	concatenatedKeys []byte
	keyEndOffsets    []int
}

func (s *sortedKeyBuffer) add(id KeyID, key []byte) {
	s.ids = append(s.ids, id)
	s.concatenatedKeys = append(s.concatenatedKeys, key...)
	s.keyEndOffsets = append(s.keyEndOffsets, len(s.concatenatedKeys))
}

func (s *sortedKeyBuffer) reset() {
	s.ids = s.ids[:0]
	s.concatenatedKeys = s.concatenatedKeys[:0]
	s.keyEndOffsets = s.keyEndOffsets[:0]
}

func (s *sortedKeyBuffer) key(i int) []byte {
	begin := 0
	if i > 0 {
		begin = s.keyEndOffsets[i-1]
	}
	return s.concatenatedKeys[begin:s.keyEndOffsets[i]]
}

// storeSortedKeys stores the bytes of the buffered keys, sharing their common prefix if that saves memory.
func (t *keyTable) storeSortedKeys(s *sortedKeyBuffer) {
	n := len(s.ids)
	if n == 0 {
		return
	}
	var p arenaRef
	skip := commonPrefixLen(s.key(0), s.key(n-1))
	saving := func(i int) int {
		n := len(s.key(i))
		return roundUpToSizeClass(encodedKeySize(n, false)) - roundUpToSizeClass(encodedKeySize(n-skip, true))
	}
	saved := 0
	for i := range n {
		saved += max(0, saving(i))
	}
	if skip > sharedPrefixRefBytes && saved >= 2*roundUpToSizeClass(sharedPrefixHeaderBytes+skip) {
		p = t.newSharedPrefix(s.key(0)[:skip])
	}
	for i, id := range s.ids {
		keyPrefix := p
		if p != 0 && saving(i) <= 0 {
			keyPrefix = 0
		}
		t.storeKeyBytes(t.record(id), s.key(i), keyPrefix)
	}
}
