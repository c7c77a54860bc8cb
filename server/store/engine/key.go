package engine

import (
	"encoding/binary"
	"math"
)

// prefixBytes is the length of a Prefix in a key.
const prefixBytes = 4

// Prefixes from FirstKeyspace on belong to keyspaces. The lower ones are IDs of Raft groups, and
// belong to the group's own rows and to its default keyspace. LocalRows is for rows that each
// member writes for itself.
const (
	FirstKeyspace Prefix = 1 << 16
	LocalRows     Prefix = math.MaxUint32
)

// Append appends the prefix to dst.
func (p Prefix) Append(dst []byte) []byte {
	return binary.BigEndian.AppendUint32(dst, uint32(p))
}

// Key returns the prefix followed by the parts, in new memory.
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

// PrefixEnd returns the smallest key that is greater than every key with the prefix, or nil
// if there is none. So prefix and PrefixEnd(prefix) are the bounds for a Scan of all keys
// with the prefix.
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
