package keyindex

import (
	"bytes"
	"encoding/binary"
	"math"
)

// keyEntry is a key with its revisions, as stored in a checkpoint.
type keyEntry struct {
	key    []byte
	newest Revision
	// createRev, version and lease are set for a live key.
	created, version, lease int64
	// older holds the other revisions, in descending order.
	older []Revision
}

// appendTo appends the encoded entry. last is the previous key, or nil at the start of a block.
func (k *keyEntry) appendTo(b, last []byte) []byte {
	b = k.appendNewest(b, last, len(k.older))
	newer := k.newest.Main
	for _, at := range k.older {
		b = appendOlder(b, newer, at)
		newer = at.Main
	}
	return b
}

// appendNewest appends the entry without its older revisions, whose number is older.
func (k *keyEntry) appendNewest(b, last []byte, older int) []byte {
	shared := commonPrefix(last, k.key)
	b = binary.AppendUvarint(b, uint64(shared))
	b = binary.AppendUvarint(b, uint64(len(k.key)-shared))
	b = append(b, k.key[shared:]...)
	b = append(b, k.flags(older))
	b = binary.AppendUvarint(b, uint64(k.newest.Main))
	if k.newest.Sub != 0 {
		b = binary.AppendUvarint(b, uint64(k.newest.Sub))
	}
	if !k.newest.Tombstone {
		b = binary.AppendUvarint(b, uint64(k.newest.Main-k.created))
		b = binary.AppendUvarint(b, uint64(k.version))
	}
	if k.lease != 0 {
		b = binary.AppendUvarint(b, uint64(k.lease))
	}
	if older > 0 {
		b = binary.AppendUvarint(b, uint64(older))
	}
	return b
}

// appendOlder appends an older revision, delta-encoded against the next newer main revision.
func appendOlder(b []byte, newer int64, at Revision) []byte {
	b = binary.AppendUvarint(b, uint64(newer-at.Main))
	sub := uint64(at.Sub) << 1
	if at.Tombstone {
		sub |= 1
	}
	return binary.AppendUvarint(b, sub)
}

func (k *keyEntry) flags(older int) (flags byte) {
	if k.newest.Tombstone {
		flags |= flagTombstone
	}
	if k.newest.Sub != 0 {
		flags |= flagSub
	}
	if k.lease != 0 {
		flags |= flagLease
	}
	if older > 0 {
		flags |= flagOlder
	}
	return flags
}

// entryDecoder decodes key entries. It sets failed on the first error, after which its results are
// meaningless.
type entryDecoder struct {
	rest   []byte
	failed bool
}

// next decodes the next entry into k. Unless first is set, k must hold the previous entry, and the new key
// must be greater.
func (d *entryDecoder) next(k *keyEntry, first bool) {
	shared := d.length(len(k.key))
	rest := d.take(d.length(len(d.rest)))
	d.failed = d.failed || !first && bytes.Compare(k.key[shared:], rest) >= 0
	k.key = append(k.key[:shared], rest...)
	flags := d.byte()
	k.newest = Revision{Main: d.int(), Tombstone: flags&flagTombstone != 0}
	k.created, k.version, k.lease, k.older = 0, 0, 0, k.older[:0]
	if flags&flagSub != 0 {
		k.newest.Sub = d.sub()
	}
	if !k.newest.Tombstone {
		k.created, k.version = k.newest.Main-int64(d.uvarint()), int64(d.uvarint())
	}
	if flags&flagLease != 0 {
		k.lease = int64(d.uvarint())
	}
	if flags&flagOlder != 0 {
		d.older(k)
	}
}

// older reads the revisions before the newest.
func (d *entryDecoder) older(k *keyEntry) {
	newer := k.newest
	for n := d.length(len(d.rest)); n > 0 && !d.failed; n-- {
		back, sub := d.int(), d.int()
		at := Revision{Main: newer.Main - back, Sub: uint32(sub >> 1), Tombstone: sub&1 != 0}
		d.failed = d.failed || at.Main < 0 || sub>>1 > MaxSub || !at.Before(newer)
		k.older = append(k.older, at)
		newer = at
	}
}

func (d *entryDecoder) uvarint() uint64 {
	if len(d.rest) > 0 && d.rest[0] < 0x80 {
		v := d.rest[0]
		d.rest = d.rest[1:]
		return uint64(v)
	}
	v, n := binary.Uvarint(d.rest)
	if n <= 0 {
		d.failed, d.rest = true, nil
		return 0
	}
	d.rest = d.rest[n:]
	return v
}

// int reads a uvarint that must fit into an int64.
func (d *entryDecoder) int() int64 {
	v := d.uvarint()
	d.failed = d.failed || v > math.MaxInt64
	return int64(v)
}

func (d *entryDecoder) sub() uint32 {
	v := d.uvarint()
	d.failed = d.failed || v > MaxSub
	return uint32(v)
}

// length reads a length that must not exceed limit. For a list, limit is the number of remaining bytes,
// because each element takes at least one.
func (d *entryDecoder) length(limit int) int {
	v := d.uvarint()
	if v > uint64(limit) {
		d.failed = true
		return 0
	}
	return int(v)
}

func (d *entryDecoder) byte() byte {
	if len(d.rest) == 0 {
		d.failed = true
		return 0
	}
	v := d.rest[0]
	d.rest = d.rest[1:]
	return v
}

func (d *entryDecoder) take(n int) []byte {
	if n > len(d.rest) {
		d.failed = true
		return nil
	}
	v := d.rest[:n]
	d.rest = d.rest[n:]
	return v
}
