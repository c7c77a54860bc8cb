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
	prefixRefLen    = 4
	prefixHeaderLen = 8
)

// keyBlockLen returns the length of a key's block.
func keyBlockLen(rest int, hasPrefix bool) int {
	n := 1
	for v := rest << 1; v >= 0x80; v >>= 7 {
		n++
	}
	if hasPrefix {
		n += prefixRefLen
	}
	return n + rest
}

// store stores the key bytes of a record that has none yet. If p is nonzero, key must start with that prefix,
// and shares it.
func (t *keyTable) store(r *keyRecord, key []byte, p ref) {
	var shares uint64
	if p != 0 {
		t.retain(p)
		key = key[len(t.prefix(p)):]
		shares = 1
	}
	var b []byte
	r.keyRef, b = t.arena.alloc(keyBlockLen(len(key), p != 0))
	n := binary.PutUvarint(b, uint64(len(key))<<1|shares)
	if p != 0 {
		binary.LittleEndian.PutUint32(b[n:], uint32(p))
		n += prefixRefLen
	}
	copy(b[n:], key)
}

// release frees the key bytes of a record.
func (t *keyTable) release(r *keyRecord) {
	p, rest := t.storedKey(r)
	t.arena.free(r.keyRef, keyBlockLen(len(rest), p != 0))
	r.keyRef = 0
	t.releasePrefix(p)
}

// retain increments the reference count of prefix p, unless p is 0.
func (t *keyTable) retain(p ref) {
	if p != 0 {
		head := t.arena.bytes(p, prefixHeaderLen)
		binary.LittleEndian.PutUint32(head, binary.LittleEndian.Uint32(head)+1)
	}
}

// releasePrefix decrements the reference count of prefix p, and frees it at zero.
func (t *keyTable) releasePrefix(p ref) {
	if p == 0 {
		return
	}
	head := t.arena.bytes(p, prefixHeaderLen)
	n := binary.LittleEndian.Uint32(head) - 1
	binary.LittleEndian.PutUint32(head, n)
	if n == 0 {
		t.arena.free(p, prefixHeaderLen+int(binary.LittleEndian.Uint32(head[4:])))
	}
}

// storedKey returns the ref of a key's shared prefix, or 0, and its suffix.
func (t *keyTable) storedKey(r *keyRecord) (p ref, rest []byte) {
	b := t.arena.from(r.keyRef)
	v, n := uint64(b[0]), 1
	if v >= 0x80 {
		v, n = binary.Uvarint(b)
	}
	if v&1 != 0 {
		p = ref(binary.LittleEndian.Uint32(b[n:]))
		n += prefixRefLen
	}
	end := n + int(v>>1)
	return p, b[n:end:end]
}

// parts returns a key's shared prefix, which may be empty, and its suffix. Both are valid until the table
// changes.
func (t *keyTable) parts(id ID) (prefix, rest []byte) {
	p, rest := t.storedKey(t.record(id))
	if p == 0 {
		return nil, rest
	}
	return t.prefix(p), rest
}

func (t *keyTable) prefix(p ref) []byte {
	b := t.arena.from(p)
	return b[prefixHeaderLen : prefixHeaderLen+int(binary.LittleEndian.Uint32(b[4:]))]
}

// prefixOf returns the ref of a key's shared prefix, or 0.
func (t *keyTable) prefixOf(id ID) ref {
	p, _ := t.storedKey(t.record(id))
	return p
}

// appendKey appends the key of a record.
func (t *keyTable) appendKey(dst []byte, id ID) []byte {
	prefix, rest := t.parts(id)
	return append(append(dst, prefix...), rest...)
}

// key returns the bytes of a key, valid until the next call. Only the writer may call it.
func (t *keyTable) key(id ID) []byte {
	t.scratch = t.appendKey(t.scratch[:0], id)
	return t.scratch
}

// equal reports whether the record id has the given key.
func (t *keyTable) equal(id ID, key []byte) bool {
	prefix, rest := t.parts(id)
	n := len(prefix)
	return len(key) == n+len(rest) && bytes.Equal(rest, key[n:]) && bytes.Equal(prefix, key[:n])
}

// compare compares the key of the record id with key, like bytes.Compare.
func (t *keyTable) compare(id ID, key []byte) int {
	prefix, rest := t.parts(id)
	n := min(len(prefix), len(key))
	if c := bytes.Compare(prefix, key[:n]); c != 0 {
		return c
	}
	return bytes.Compare(rest, key[n:])
}

// comparePrefix compares the first skip bytes of key with those of a record's key, which must be at least
// that long.
func (t *keyTable) comparePrefix(key []byte, id ID, skip int) int {
	prefix, rest := t.parts(id)
	if len(prefix) >= skip {
		return bytes.Compare(key[:min(skip, len(key))], prefix[:skip])
	}
	n := min(len(prefix), len(key))
	if c := bytes.Compare(key[:n], prefix); c != 0 {
		return c
	}
	return bytes.Compare(key[n:min(skip, len(key))], rest[:skip-n])
}

// abbreviatedKey returns the eight bytes at offset skip of a record's key, zero-padded.
func (t *keyTable) abbreviatedKey(id ID, skip int) uint64 {
	prefix, rest := t.parts(id)
	if n := len(prefix); skip >= n {
		return abbreviate(rest, skip-n)
	}
	var b [8]byte
	copy(b[copy(b[:], prefix[skip:]):], rest)
	return binary.BigEndian.Uint64(b[:])
}

// commonPrefixLen returns the length of the common prefix of a record's key and key.
func (t *keyTable) commonPrefixLen(id ID, key []byte) int {
	prefix, rest := t.parts(id)
	n := commonPrefix(prefix, key)
	if n == len(prefix) {
		n += commonPrefix(rest, key[n:])
	}
	return n
}

// sharePrefix stores the first skip bytes, which all the keys must have in common, as one shared prefix if
// that saves memory.
func (t *keyTable) sharePrefix(ids []ID, skip int) {
	if skip <= prefixRefLen {
		return
	}
	saved := 0
	for _, id := range ids {
		saved += max(0, t.savedBytes(id, skip))
	}
	if saved < 2*blockLen(prefixHeaderLen+skip) {
		return
	}
	p := t.newPrefix(t.key(ids[0])[:skip])
	for _, id := range ids {
		if t.savedBytes(id, skip) <= 0 {
			continue
		}
		key, r := t.key(id), t.record(id)
		t.release(r)
		t.store(r, key, p)
	}
}

// savedBytes returns how much a key's block would shrink with a shared prefix of skip bytes.
func (t *keyTable) savedBytes(id ID, skip int) int {
	p, rest := t.storedKey(t.record(id))
	n := len(rest)
	if p != 0 {
		n += len(t.prefix(p))
	}
	return blockLen(keyBlockLen(len(rest), p != 0)) - blockLen(keyBlockLen(n-skip, true))
}

// newPrefix stores a prefix with a reference count of zero.
func (t *keyTable) newPrefix(prefix []byte) ref {
	p, b := t.arena.alloc(prefixHeaderLen + len(prefix))
	binary.LittleEndian.PutUint32(b, 0)
	binary.LittleEndian.PutUint32(b[4:], uint32(len(prefix)))
	copy(b[prefixHeaderLen:], prefix)
	return p
}

// sortedKeys buffers ascending keys whose bytes are not stored in the arena yet.
type sortedKeys struct {
	ids []ID
	// bytes holds the concatenated keys, and keyEndOffsets[i] is the end offset of the i-th key.
	bytes []byte
	ends  []int
}

func (s *sortedKeys) add(id ID, key []byte) {
	s.ids = append(s.ids, id)
	s.bytes = append(s.bytes, key...)
	s.ends = append(s.ends, len(s.bytes))
}

func (s *sortedKeys) reset() { s.ids, s.bytes, s.ends = s.ids[:0], s.bytes[:0], s.ends[:0] }

func (s *sortedKeys) key(i int) []byte {
	begin := 0
	if i > 0 {
		begin = s.ends[i-1]
	}
	return s.bytes[begin:s.ends[i]]
}

// storeSorted stores the bytes of the buffered keys, sharing their common prefix if that saves memory.
func (t *keyTable) storeSorted(s *sortedKeys) {
	n := len(s.ids)
	if n == 0 {
		return
	}
	var p ref
	skip := commonPrefix(s.key(0), s.key(n-1))
	saving := func(i int) int {
		n := len(s.key(i))
		return blockLen(keyBlockLen(n, false)) - blockLen(keyBlockLen(n-skip, true))
	}
	saved := 0
	for i := range n {
		saved += max(0, saving(i))
	}
	if skip > prefixRefLen && saved >= 2*blockLen(prefixHeaderLen+skip) {
		p = t.newPrefix(s.key(0)[:skip])
	}
	for i, id := range s.ids {
		keyPrefix := p
		if p != 0 && saving(i) <= 0 {
			keyPrefix = 0
		}
		t.store(t.record(id), s.key(i), keyPrefix)
	}
}
