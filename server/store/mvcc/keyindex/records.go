package keyindex

import (
	"encoding/binary"
	"math/bits"
)

// Most keys are put only once, and need only their record. Any other key also has a history block in the
// arena (keyRecord.historyRef), little endian:
//
//	created 8 | version 8 | number of older revisions 4 | older revisions
//	older revision = main 8 | sub and tombstoneBit 4
//
// Older revisions are in ascending order. The block has capacity for olderCap of them.
const (
	historyHeaderLen = 20
	olderCountOffset = 16
	olderLen         = 12

	// tombstoneBit marks a tombstone in a stored sub revision.
	tombstoneBit = 1 << 31
)

// keyRecord is the fixed-size, pointer-free index entry of a key.
type keyRecord struct {
	// main is the main part of the key's latest revision, which may be staged.
	main int64
	// sub is the sub part of that revision, combined with tombstoneBit.
	sub uint32
	// keyRef is the arena block with the key's bytes.
	keyRef ref
	// next is the link to the next key in the same bucket of the hash table.
	next uint32
	// history is the arena block with the older revisions, the create revision and the version. It is 0 if
	// the latest revision created the key and there are no older revisions.
	history ref
}

func (r *keyRecord) newest() Revision {
	return Revision{Main: r.main, Sub: r.sub &^ tombstoneBit, Tombstone: r.sub&tombstoneBit != 0}
}

func (r *keyRecord) live() bool { return r.sub&tombstoneBit == 0 }

func (r *keyRecord) setNewest(at Revision) { r.main, r.sub = at.Main, at.storedSub() }

// storedSub returns the sub revision combined with tombstoneBit.
func (a Revision) storedSub() uint32 {
	if a.Tombstone {
		return a.Sub | tombstoneBit
	}
	return a.Sub
}

// keyTable stores the records, their keys and their older revisions.
type keyTable struct {
	records slab[keyRecord, [256]keyRecord]
	arena   arena
	// scratch is the buffer of keyBytes.
	scratch []byte
}

func (t *keyTable) record(id ID) *keyRecord { return t.records.at(uint32(id)) }

// newRecord creates a record with one revision. The caller must store its key bytes.
func (t *keyTable) newRecord(first Revision) ID {
	id := ID(t.records.add())
	t.record(id).setNewest(first)
	return id
}

// remove frees a record with its key and its history.
func (t *keyTable) remove(id ID) {
	r := t.record(id)
	t.release(r)
	t.freeHistory(r)
	t.records.drop(uint32(id))
}

// generation returns the create revision and the version of a key. They are meaningless for a deleted key.
func (t *keyTable) generation(r *keyRecord) (created, version int64) {
	if r.history == 0 {
		return r.main, 1
	}
	b := t.arena.bytes(r.history, historyHeaderLen)
	return int64(binary.LittleEndian.Uint64(b)), int64(binary.LittleEndian.Uint64(b[8:]))
}

// setGeneration sets the create revision and the version of a live key.
func (t *keyTable) setGeneration(r *keyRecord, created, version int64) {
	if r.history == 0 {
		if created == r.main && version == 1 {
			return
		}
		t.setOlderCount(r, 0, 0)
	}
	putGeneration(t.arena.bytes(r.history, historyHeaderLen), created, version)
}

func putGeneration(b []byte, created, version int64) {
	binary.LittleEndian.PutUint64(b, uint64(created))
	binary.LittleEndian.PutUint64(b[8:], uint64(version))
}

// push appends a new latest revision to a key, and sets its create revision and version.
func (t *keyTable) push(r *keyRecord, at Revision, created, version int64) {
	n := t.olderCount(r)
	b := t.setOlderCount(r, n+1, 0)
	putOlder(b[historyHeaderLen+n*olderLen:], r.newest())
	putGeneration(b, created, version)
	r.setNewest(at)
}

func putOlder(b []byte, at Revision) {
	binary.LittleEndian.PutUint64(b, uint64(at.Main))
	binary.LittleEndian.PutUint32(b[8:], at.storedSub())
}

// trim removes the n oldest revisions. It requires n <= olderCount(r), so the latest revision stays.
func (t *keyTable) trim(r *keyRecord, n int) {
	if n == 0 {
		return
	}
	left := t.olderCount(r) - n
	created, version := t.generation(r)
	if left == 0 && (!r.live() || created == r.main && version == 1) {
		t.freeHistory(r)
		return
	}
	t.setOlderCount(r, left, n)
}

// setOlderCount drops the skip oldest revisions, resizes the list of older revisions to n, and returns the
// history block.
func (t *keyTable) setOlderCount(r *keyRecord, n, skip int) []byte {
	oldBlock := t.historyBytes(r)
	if oldBlock != nil && len(oldBlock) == historySize(n) {
		if skip > 0 {
			copy(oldBlock[historyHeaderLen:], oldBlock[historyHeaderLen+skip*olderLen:])
		}
		binary.LittleEndian.PutUint32(oldBlock[olderCountOffset:], uint32(n))
		return oldBlock
	}
	created, version := t.generation(r)
	oldRef := r.history
	newRef, b := t.arena.alloc(historySize(n))
	putGeneration(b, created, version)
	binary.LittleEndian.PutUint32(b[olderCountOffset:], uint32(n))
	if oldBlock != nil {
		copy(b[historyHeaderLen:], oldBlock[historyHeaderLen+skip*olderLen:])
		t.arena.free(oldRef, len(oldBlock))
	}
	r.history = newRef
	return b
}

func (t *keyTable) freeHistory(r *keyRecord) {
	if r.history != 0 {
		t.arena.free(r.history, len(t.historyBytes(r)))
		r.history = 0
	}
}

// setOlder sets the older revisions, given newest first, of a record that has none.
func (t *keyTable) setOlder(r *keyRecord, older []Revision) {
	if len(older) == 0 {
		return
	}
	b := t.setOlderCount(r, len(older), 0)[historyHeaderLen:]
	for i, at := range older {
		putOlder(b[(len(older)-1-i)*olderLen:], at)
	}
}

// olderCap returns the capacity for n older revisions: n rounded up to a power of two.
func olderCap(n int) int {
	if n == 0 {
		return 0
	}
	return 1 << bits.Len(uint(n-1))
}

func historySize(n int) int { return historyHeaderLen + olderCap(n)*olderLen }

// historyBytes returns the history block, or nil if the record has none.
func (t *keyTable) historyBytes(r *keyRecord) []byte {
	if r.history == 0 {
		return nil
	}
	return t.arena.bytes(r.history, historySize(t.olderCount(r)))
}

// older returns the encoded older revisions, including spare capacity.
func (t *keyTable) older(r *keyRecord) []byte {
	if r.history == 0 {
		return nil
	}
	return t.historyBytes(r)[historyHeaderLen:]
}

// olderCount returns the number of revisions before the latest.
func (t *keyTable) olderCount(r *keyRecord) int {
	if r.history == 0 {
		return 0
	}
	return int(binary.LittleEndian.Uint32(t.arena.bytes(r.history, historyHeaderLen)[olderCountOffset:]))
}

// revisions returns the number of revisions of a key.
func (t *keyTable) revisions(r *keyRecord) int { return t.olderCount(r) + 1 }

// revision returns the i-th revision, counted from the oldest.
func (t *keyTable) revision(r *keyRecord, i int) Revision {
	if i == t.olderCount(r) {
		return r.newest()
	}
	return olderAt(t.older(r), i)
}

// olderAt decodes the i-th of the encoded older revisions.
func olderAt(older []byte, i int) Revision {
	b := older[i*olderLen:]
	sub := binary.LittleEndian.Uint32(b[8:])
	return Revision{
		Main:      int64(binary.LittleEndian.Uint64(b)),
		Sub:       sub &^ tombstoneBit,
		Tombstone: sub&tombstoneBit != 0,
	}
}

// countUpTo returns the number of revisions whose main revision is at most rev.
func (t *keyTable) countUpTo(r *keyRecord, rev int64) int {
	n := t.olderCount(r)
	if r.main <= rev {
		return n + 1
	}
	b := t.older(r)
	lo, hi := 0, n
	for lo < hi {
		mid := int(uint(lo+hi) >> 1)
		if int64(binary.LittleEndian.Uint64(b[mid*olderLen:])) <= rev {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	return lo
}

// revisionBefore returns the last revision of a key before next, and whether it is a put.
func (t *keyTable) revisionBefore(r *keyRecord, next Revision) (Revision, bool) {
	for i := t.countUpTo(r, next.Main) - 1; i >= 0; i-- {
		if at := t.revision(r, i); at.Before(next) {
			return at, !at.Tombstone
		}
	}
	return Revision{}, false
}
