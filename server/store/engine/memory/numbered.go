package memory

import "encoding/binary"

// The keys in Revisions contain increasing revision numbers, so the arena can store them in a compact
// encoding. A revision key has this form:
//
//	+----------+---------+---------+---------+--------------+
//	|prefix (4)| main (8)| '_' (1) | sub (8) | nothing, 't' |
//	+----------+---------+---------+---------+--------------+
//
// Integers are big endian, and sub is less than 2^32.
const (
	numberedLen    = 4 + 8 + 1 + 8
	maxNumberedLen = numberedLen + 1

	separator = '_'
	lastByte  = 't'
)

// keyBuffer holds a revision key decoded from the compact encoding.
type keyBuffer [maxNumberedLen]byte

// revisionKey is a parsed revision key.
type numbered struct {
	main   uint64
	prefix uint32
	// sub is twice the key's sub-revision, plus one for a tombstone (suffix 't'). It is usually 0.
	sub uint64
}

// parseRevisionKey parses key. ok reports whether it is a revision key.
func parseNumbered(key []byte) (n numbered, ok bool) {
	if len(key) != numberedLen && (len(key) != maxNumberedLen || key[numberedLen] != lastByte) || key[12] != separator {
		return numbered{}, false
	}
	sub := binary.BigEndian.Uint64(key[13:])
	n = numbered{
		main: binary.BigEndian.Uint64(key[4:]), prefix: binary.BigEndian.Uint32(key),
		sub: sub<<1 | uint64(len(key)-numberedLen),
	}
	return n, sub < 1<<32
}

// key encodes the key into buf.
func (n numbered) key(buf *keyBuffer) []byte {
	binary.BigEndian.PutUint32(buf[:], n.prefix)
	binary.BigEndian.PutUint64(buf[4:], n.main)
	buf[12] = separator
	binary.BigEndian.PutUint64(buf[13:], n.sub>>1)
	buf[numberedLen] = lastByte
	return buf[:numberedLen+n.sub&1]
}
