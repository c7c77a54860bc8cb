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

	subRevisionSeparator = '_'
	tombstoneSuffix      = 't'
)

// revisionKeyBuffer is scratch space into which a compactly stored MVCC revision key is expanded.
type revisionKeyBuffer [maxRevisionKeyLen]byte

// revisionKey is the parsed form of a key in engine.RevisionsSpace: a keyspace prefix and an MVCC revision.
type revisionKey struct {
	mainRevision uint64
	prefix       uint32
	// subRevisionAndTombstone holds the sub-revision shifted left by one bit. The lowest bit is set for a
	// tombstone.
	subRevisionAndTombstone uint64
}

// parseRevisionKey parses a key of engine.RevisionsSpace. ok is false if key does not have the format of an
// MVCC revision key.
func parseRevisionKey(key []byte) (n revisionKey, ok bool) {
	isTombstone := len(key) == maxRevisionKeyLen && key[revisionKeyLen] == tombstoneSuffix
	validLength := len(key) == revisionKeyLen || isTombstone
	if !validLength || key[12] != subRevisionSeparator {
		return revisionKey{}, false
	}
	sub := binary.BigEndian.Uint64(key[13:])
	n = revisionKey{
		mainRevision: binary.BigEndian.Uint64(key[4:]), prefix: binary.BigEndian.Uint32(key),
		subRevisionAndTombstone: sub<<1 | uint64(len(key)-revisionKeyLen),
	}
	return n, sub < 1<<32
}

// encode writes the full byte form of the revision key to buf and returns the used part of buf.
func (n revisionKey) encode(buf *revisionKeyBuffer) []byte {
	binary.BigEndian.PutUint32(buf[:], n.prefix)
	binary.BigEndian.PutUint64(buf[4:], n.mainRevision)
	buf[12] = subRevisionSeparator
	binary.BigEndian.PutUint64(buf[13:], n.subRevisionAndTombstone>>1)
	buf[revisionKeyLen] = tombstoneSuffix
	return buf[:revisionKeyLen+n.subRevisionAndTombstone&1]
}
