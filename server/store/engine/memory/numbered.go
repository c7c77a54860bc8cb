package memory

import "encoding/binary"

// The keys of Revisions are numbers that count up, so the heap can store them in a short
// form. A key is numbered if it has this form:
//
//	+----------+---------+---------+---------+--------------+
//	|prefix (4)| main (8)| '_' (1) | sub (8) | nothing, 't' |
//	+----------+---------+---------+---------+--------------+
//
// Integers are big endian, and sub is below 2^32.
const (
	numberedLen    = 4 + 8 + 1 + 8
	maxNumberedLen = numberedLen + 1

	separator = '_'
	lastByte  = 't'
)

// keyBuffer has room for a key that the heap stores in the short form.
type keyBuffer [maxNumberedLen]byte

// numbered is a decoded key of this form.
type numbered struct {
	main   uint64
	prefix uint32
	// sub is twice the key's sub, plus one if the key ends with 't'. It is mostly 0.
	sub uint64
}

// parseNumbered decodes a key; ok tells whether it is numbered.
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

// key writes the key to buf.
func (n numbered) key(buf *keyBuffer) []byte {
	binary.BigEndian.PutUint32(buf[:], n.prefix)
	binary.BigEndian.PutUint64(buf[4:], n.main)
	buf[12] = separator
	binary.BigEndian.PutUint64(buf[13:], n.sub>>1)
	buf[numberedLen] = lastByte
	return buf[:numberedLen+n.sub&1]
}
