package engine

import (
	"encoding/binary"
	"math"
)

// keyPrefixBytes is the length of a KeyPrefix in a key.
const prefixBytes = 4

// Prefixes from FirstKeyspace upward belong to keyspaces. Lower prefixes are Raft group IDs, and hold the
// group's own rows and its default keyspace. LocalRows is for rows that are not replicated.
const (
	FirstKeyspace Prefix = 1 << 16
	LocalRows     Prefix = math.MaxUint32
)

// Append appends the prefix to dst.
func (p Prefix) Append(dst []byte) []byte {
	return binary.BigEndian.AppendUint32(dst, uint32(p))
}

// Key returns a newly allocated key that consists of the prefix followed by the parts.
func (p Prefix) Key(parts ...[]byte) []byte {
	n := prefixBytes
	for _, part := range parts {
		n += len(part)
	}
	key := p.Append(make([]byte, 0, n))
	for _, part := range parts {
		key = append(key, part...)
	}
	return key
}

// PrefixEnd returns the smallest key that is greater than every key with the prefix, or nil if there is none.
// Scanning [prefix, PrefixEnd(prefix)) visits all keys with the prefix.
func PrefixEnd(prefix []byte) []byte {
	for i := len(prefix) - 1; i >= 0; i-- {
		if prefix[i] != 0xff {
			end := append(make([]byte, 0, i+1), prefix[:i+1]...)
			end[i]++
			return end
		}
	}
	return nil
}
