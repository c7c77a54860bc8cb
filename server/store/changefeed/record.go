package changefeed

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
)

// A Replayer sorts rows as records of this format, which exists only in temporary files:
//
//	key:   | generation (4 bytes, big-endian) | key |
//	value: | row length | revision | lease TTL | offset of the key in the row | row without the key |
//
// The numbers in the value are uvarints. A tombstone has an empty value. If only sizes are needed, a hash
// replaces the key and the value ends after the row length, so that verifying an archive needs little disk
// space and writes no decrypted data.
const (
	generationIDBytes = 4
	keyHashBytes      = 16
)

func appendRecordKey(b []byte, generation uint32, key []byte, sizesOnly bool) []byte {
	b = binary.BigEndian.AppendUint32(b, generation)
	if sizesOnly {
		hash := sha256.Sum256(key)
		return append(b, hash[:keyHashBytes]...)
	}
	return append(b, key...)
}

// appendRecordValue encodes row as the value of a sort record and appends it to b. To save space, it omits
// the bytes of key, which must occur in row.
func appendRecordValue(b []byte, rev, ttlSeconds int64, row, key []byte, sizesOnly bool) []byte {
	if b = binary.AppendUvarint(b, uint64(len(row))); sizesOnly {
		return b
	}
	before, after, _ := bytes.Cut(row, key)
	for _, n := range [...]int64{rev, ttlSeconds, int64(len(before))} {
		b = binary.AppendUvarint(b, uint64(n))
	}
	return append(append(b, before...), after...)
}

func decodeGenerationID(key []byte) uint32 { return binary.BigEndian.Uint32(key) }

func decodeRowSize(value []byte) int64 { return consumeUvarint(&value) }

// decodeRecord reassembles the original row from a sort record's key and value, and appends it to b. It also
// returns the row's revision and lease TTL.
func decodeRecord(b, key, value []byte) (rev, ttlSeconds int64, row []byte) {
	consumeUvarint(&value) // skip the row length
	rev = consumeUvarint(&value)
	ttlSeconds = consumeUvarint(&value)
	keyOffset := consumeUvarint(&value)
	return rev, ttlSeconds, append(append(append(b, value[:keyOffset]...), key[generationIDBytes:]...), value[keyOffset:]...)
}

func consumeUvarint(b *[]byte) int64 {
	v, n := binary.Uvarint(*b)
	*b = (*b)[n:]
	return int64(v)
}
