package memory

import "encoding/binary"

// The keys in RevisionsSpace contain increasing revision numbers, so the arena can store them in a compact
// encoding. A revision key has this form:
//
//	+----------+---------+---------+---------+--------------+
//	|prefix (4)| main (8)| '_' (1) | sub (8) | nothing, 't' |
//	+----------+---------+---------+---------+--------------+
//
// Integers are big endian, and sub is less than 2^32.
const (
	revisionKeyLen    = 4 + 8 + 1 + 8
	maxRevisionKeyLen = revisionKeyLen + 1

	separator       = '_'
	tombstoneSuffix = 't'
)

// keyBuffer holds a revision key decoded from the compact encoding.
type keyBuffer [maxRevisionKeyLen]byte

// revisionKey is a parsed revision key.
type revisionKey struct {
	main   uint64
	prefix uint32
	// sub is twice the key's sub-revision, plus one for a tombstone (suffix 't'). It is usually 0.
	sub uint64
}

// parseRevisionKey parses key. ok reports whether it is a revision key.
func parseRevisionKey(key []byte) (n revisionKey, ok bool) {
	if len(key) != revisionKeyLen && (len(key) != maxRevisionKeyLen || key[revisionKeyLen] != tombstoneSuffix) || key[12] != separator {
		return revisionKey{}, false
	}
	sub := binary.BigEndian.Uint64(key[13:])
	n = revisionKey{
		main: binary.BigEndian.Uint64(key[4:]), prefix: binary.BigEndian.Uint32(key),
		sub: sub<<1 | uint64(len(key)-revisionKeyLen),
	}
	return n, sub < 1<<32
}

// key encodes the key into buf.
func (n revisionKey) key(buf *keyBuffer) []byte {
	binary.BigEndian.PutUint32(buf[:], n.prefix)
	binary.BigEndian.PutUint64(buf[4:], n.main)
	buf[12] = separator
	binary.BigEndian.PutUint64(buf[13:], n.sub>>1)
	buf[revisionKeyLen] = tombstoneSuffix
	return buf[:revisionKeyLen+n.sub&1]
}
