package keyindex

import (
	"bytes"
	"encoding/binary"
	"math"
)

// checkpointEntry is a key with its revisions, as stored in a checkpoint.
type checkpointEntry struct {
	key       []byte
	newestRev Revision
	// createRev, version and lease are set only if the key is not deleted.
	createRev, version, lease int64
	// olderRevs holds the key's revisions before newestRev, newest first.
	olderRevs []Revision
}

// appendTo appends the encoded entry to b. last is the previous key, for prefix compression, or nil at the
// start of a checkpoint block.
func (k *checkpointEntry) appendTo(b, last []byte) []byte {
	b = k.appendWithoutOlderRevs(b, last, len(k.olderRevs))
	newer := k.newestRev.Main
	for _, at := range k.olderRevs {
		b = appendOlderRevision(b, newer, at)
		newer = at.Main
	}
	return b
}

// appendWithoutOlderRevs appends the encoded entry to b, except for the list of older revisions at its end.
// older is the length of that list.
func (k *checkpointEntry) appendWithoutOlderRevs(b, last []byte, older int) []byte {
	shared := commonPrefixLen(last, k.key)
	b = binary.AppendUvarint(b, uint64(shared))
	b = binary.AppendUvarint(b, uint64(len(k.key)-shared))
	b = append(b, k.key[shared:]...)
	b = append(b, k.encodeFlags(older))
	b = binary.AppendUvarint(b, uint64(k.newestRev.Main))
	if k.newestRev.Sub != 0 {
		b = binary.AppendUvarint(b, uint64(k.newestRev.Sub))
	}
	if !k.newestRev.Tombstone {
		b = binary.AppendUvarint(b, uint64(k.newestRev.Main-k.createRev))
		b = binary.AppendUvarint(b, uint64(k.version))
		b = binary.AppendUvarint(b, uint64(k.newestRev.RowBytes))
	}
	if k.lease != 0 {
		b = binary.AppendUvarint(b, uint64(k.lease))
	}
	if older > 0 {
		b = binary.AppendUvarint(b, uint64(older))
	}
	return b
}

// appendOlderRevision appends the encoding of one of a key's older revisions to b. The main revision is
// delta-encoded against newer, the key's next newer main revision.
func appendOlderRevision(b []byte, newer int64, at Revision) []byte {
	b = binary.AppendUvarint(b, uint64(newer-at.Main))
	sub := uint64(at.Sub) << 1
	if at.Tombstone {
		return binary.AppendUvarint(b, sub|1)
	}
	return binary.AppendUvarint(binary.AppendUvarint(b, sub), uint64(at.RowBytes))
}

func (k *checkpointEntry) encodeFlags(older int) (flags byte) {
	if k.newestRev.Tombstone {
		flags |= entryFlagTombstone
	}
	if k.newestRev.Sub != 0 {
		flags |= entryFlagHasSubRev
	}
	if k.lease != 0 {
		flags |= entryFlagHasLease
	}
	if older > 0 {
		flags |= entryFlagHasOlderRevs
	}
	return flags
}

// checkpointEntryDecoder decodes key entries. It sets failed on the first error, after which its results are
// meaningless.
type checkpointEntryDecoder struct {
	remaining []byte
	failed    bool
}

// readEntry decodes the next entry into k. Unless first is set, k must hold the previous entry, and the new key
// must be greater.
func (d *checkpointEntryDecoder) readEntry(k *checkpointEntry, first bool) {
	shared := d.readLength(len(k.key))
	rest := d.readN(d.readLength(len(d.remaining)))
	if !d.failed && !first && bytes.Compare(k.key[shared:], rest) >= 0 {
		d.failed = true
	}
	k.key = append(k.key[:shared], rest...)
	flags := d.readByte()
	k.newestRev = Revision{Main: d.readInt64(), Tombstone: flags&entryFlagTombstone != 0}
	k.createRev = 0
	k.version = 0
	k.lease = 0
	k.olderRevs = k.olderRevs[:0]
	if flags&entryFlagHasSubRev != 0 {
		k.newestRev.Sub = d.readSubRev()
	}
	if !k.newestRev.Tombstone {
		k.createRev = k.newestRev.Main - int64(d.readUvarint())
		k.version = int64(d.readUvarint())
		k.newestRev.RowBytes = uint32(d.readLength(math.MaxInt32))
	}
	if flags&entryFlagHasLease != 0 {
		k.lease = int64(d.readUvarint())
	}
	if flags&entryFlagHasOlderRevs != 0 {
		d.readOlderRevisions(k)
	}
}

// readOlderRevisions decodes the list of a key's older revisions into k.olderRevs.
func (d *checkpointEntryDecoder) readOlderRevisions(k *checkpointEntry) {
	newer := k.newestRev
	for n := d.readLength(len(d.remaining)); n > 0 && !d.failed; n-- {
		back := d.readInt64()
		sub := d.readInt64()
		at := Revision{Main: newer.Main - back, Sub: uint32(sub >> 1), Tombstone: sub&1 != 0}
		if !at.Tombstone {
			at.RowBytes = uint32(d.readLength(math.MaxInt32))
		}
		d.failed = d.failed || at.Main < 0 || sub>>1 > MaxSubRevision || !at.Before(newer)
		k.olderRevs = append(k.olderRevs, at)
		newer = at
	}
}

func (d *checkpointEntryDecoder) readUvarint() uint64 {
	if len(d.remaining) > 0 && d.remaining[0] < 0x80 {
		v := d.remaining[0]
		d.remaining = d.remaining[1:]
		return uint64(v)
	}
	v, n := binary.Uvarint(d.remaining)
	if n <= 0 {
		d.failed = true
		d.remaining = nil
		return 0
	}
	d.remaining = d.remaining[n:]
	return v
}

// readInt64 reads a uvarint that must fit into an int64.
func (d *checkpointEntryDecoder) readInt64() int64 {
	v := d.readUvarint()
	d.failed = d.failed || v > math.MaxInt64
	return int64(v)
}

func (d *checkpointEntryDecoder) readSubRev() uint32 {
	v := d.readUvarint()
	d.failed = d.failed || v > MaxSubRevision
	return uint32(v)
}

// readLength reads a length and fails if it exceeds limit. To read a list's length, pass the number of
// remaining bytes as limit, because each element takes at least one byte.
func (d *checkpointEntryDecoder) readLength(limit int) int {
	v := d.readUvarint()
	if v > uint64(limit) {
		d.failed = true
		return 0
	}
	return int(v)
}

func (d *checkpointEntryDecoder) readByte() byte {
	if len(d.remaining) == 0 {
		d.failed = true
		return 0
	}
	v := d.remaining[0]
	d.remaining = d.remaining[1:]
	return v
}

func (d *checkpointEntryDecoder) readN(n int) []byte {
	if n > len(d.remaining) {
		d.failed = true
		return nil
	}
	v := d.remaining[:n]
	d.remaining = d.remaining[n:]
	return v
}
